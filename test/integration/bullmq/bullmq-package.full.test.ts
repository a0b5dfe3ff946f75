/** Tests the BullMQ backend of both packages, installed from their tarballs outside the checkout. */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { ChildProgram } from '../../support/processes/program.js';

const ROOT = projectRoot();
const PACKAGES = ['concord', 'concord-client'];
/** Makes `require` load the CommonJS build, as Jest does. */
const WITHOUT_REQUIRE_OF_MODULES = process.features.require_module ? ['--no-experimental-require-module'] : [];
const EXAMPLE_OUTPUT = 'Hello, Ada (attempt 1)\nHello, Grace (attempt 2)\nHello, Linus (attempt 1)\n';

const typedUsage = (name: string) => `
  import { FlowProducer, Queue, QueueEvents, setDefaultBackendFactory, Worker } from 'bullmq';
  import type { Cluster } from '${name}';
  import { createBullMQBackend } from '${name}/bullmq';
  export function use(cluster: Cluster) {
    setDefaultBackendFactory(createBullMQBackend(cluster));
    const factory = createBullMQBackend(cluster, { timeout_ms: 1 });
    const options = { connection: {} };
    new Queue('jobs', options, factory);
    new Worker('jobs', async () => {}, options, factory);
    new QueueEvents('jobs', options, factory);
    new FlowProducer(options, factory);
    // @ts-expect-error: a queue name is a string
    factory(1, options);
  }`;

/** Rewrites the imports of an ES module as calls of `require`. */
const toCommonJs = (source: string) =>
  `(async () => {\n${source.replace(/^import (.*) from (.*);$/gm, 'const $1 = require($2);')}})();`;

describe('the BullMQ backend in the installed packages', function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let directory = '';

  before(async () => {
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'concord-bullmq-')));
    // Pack a copy without scripts, because `npm pack` in the repository would rebuild dist/.
    const { scripts: _, ...manifest } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
    for (const path of ['dist/cjs', 'dist/protocol', 'dist/types', 'configs/bullmq'])
      cpSync(join(ROOT, path), join(directory, 'concord', path), { recursive: true });
    writeFile('concord/package.json', JSON.stringify(manifest));
    execFileSync(process.execPath, ['.ci/packages.mjs', join(directory, 'concord-client')], { cwd: ROOT });
    const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: directory, stdio: 'pipe' });
    run('npm', 'pack', '--offline', '--no-update-notifier', ...PACKAGES.map((name) => `./${name}`));
    for (const name of PACKAGES) {
      mkdirSync(join(directory, 'node_modules', name), { recursive: true });
      run('tar', '-xzf', `${name}-${manifest.version}.tgz`, '--strip-components=1', '-C', `node_modules/${name}`);
    }
    link('msgpack-lite');
    cluster = await startTestCluster({ nodes: 1 });
  });

  afterEach(() => rmSync(join(directory, 'node_modules', 'bullmq'), { force: true }));

  after(async () => {
    await cluster?.close();
    rmSync(directory, { recursive: true, force: true });
  });

  /** Links the checkout's package `source` as `name`, in place of `npm install`. */
  function link(name: string, source = name): void {
    symlinkSync(join(ROOT, 'node_modules', source), join(directory, 'node_modules', name));
  }

  function writeFile(name: string, text: string): string {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  }

  /** Runs an ES module with `import`, and again with `require`. Each run must print `output` and no error. */
  async function expectOutput(source: string, output: string): Promise<void> {
    for (const args of [
      [writeFile('app.mjs', source)],
      [...WITHOUT_REQUIRE_OF_MODULES, writeFile('app.cjs', toCommonJs(source))],
    ]) {
      const program = new ChildProgram(...args, cluster.addresses.join());
      expect([await program.ended, program.stdout, program.stderr], args.at(-1)).to.deep.equal([0, output, '']);
    }
  }

  for (const name of PACKAGES) {
    it(`runs the example on ${name}, with import and require`, async () => {
      link('bullmq');
      const example = readFileSync(join(directory, 'node_modules/concord/configs/bullmq/app.mjs'), 'utf8');
      await expectOutput(example.replaceAll("from 'concord", `from '${name}`), EXAMPLE_OUTPUT);
    });

    it(`throws the ConcordError class that ${name} exports`, async () => {
      link('bullmq');
      const source = `import { ConcordError } from '${name}';\nimport { createBullMQBackend } from '${name}/bullmq';
        try { createBullMQBackend(); } catch (error) { console.log(error.constructor === ConcordError, error.code); }`;
      await expectOutput(source, 'true INVALID\n');
    });

    it(`loads ${name} and its stores if bullmq is not installed`, async () => {
      const source = `import { connect } from '${name}';\nimport { ConcordKeyvStore } from '${name}/keyv';
import { ConcordRateLimitStore } from '${name}/express-rate-limit';
        console.log(await import('bullmq').catch((error) => error.code));`;
      await expectOutput(source, 'ERR_MODULE_NOT_FOUND\n');
    });
  }

  it('has no second copy of the codec or the error class in its CommonJS bundle', () => {
    const bundle = readFileSync(join(directory, 'node_modules/concord/dist/cjs/adapters/bullmq.js'), 'utf8');
    const modules = bundle.match(/^\/\/ dist\/.*\.js$/gm) ?? [];
    expect(modules).not.to.deep.equal([]);
    expect(modules.filter((path) => !path.includes('/adapters/'))).to.deep.equal([]);
  });

  for (const version of ['bullmq', 'bullmq-oldest'])
    it(`has types that ${version} accepts, with bundler and node16 module resolution`, () => {
      link('bullmq', version);
      const files = PACKAGES.flatMap((name) =>
        ['mts', 'cts'].map((extension) => writeFile(`${name}.${extension}`, typedUsage(name))),
      );
      const compiler = [join(ROOT, 'node_modules/typescript/bin/tsc'), '--noEmit', '--strict', '--target', 'es2023'];
      const types = ['--skipLibCheck', '--types', 'node', '--typeRoots', join(ROOT, 'node_modules/@types')];
      for (const flags of [
        ['--module', 'esnext', '--moduleResolution', 'bundler'],
        ['--module', 'node16'],
      ]) {
        const { status, stdout } = spawnSync(process.execPath, [...compiler, ...types, ...flags, ...files], {
          cwd: directory,
          encoding: 'utf8',
        });
        expect([status, stdout], flags.join(' ')).to.deep.equal([0, '']);
      }
    });
});
