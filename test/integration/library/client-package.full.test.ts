/** Tests the standalone `concord-client` package in an otherwise empty directory. */
import { execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { build } from 'esbuild';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { ChildProgram } from '../../support/processes/program.js';

/** Makes `require` reject ES modules, as Jest does. */
const WITHOUT_REQUIRE_OF_MODULES = process.features.require_module ? ['--no-experimental-require-module'] : [];

/** Uses result types and the worker's handle, and the forms with one type parameter that release 0.2.0 accepted. */
const TYPED_RESULTS = `
  import type { AckOptions, Cluster, Handler, JobEvent, JobStatus, Message, Task, WorkOptions, WorkProgress } from 'concord-client';
  export async function released(cluster: Cluster, handler: Handler<string>, options: WorkOptions<string>, ack: AckOptions) {
    const jobs = cluster.queue<string>('jobs');
    const working: Promise<WorkProgress>[] = [jobs.work(handler, options), jobs.work((job, task: Task<string>) => (job ? 1 : task.nack()))];
    const [message]: Message<string>[] = await jobs.consume();
    await message.ack(ack);
    await jobs.listen((event: JobEvent) => event.kind);
    const report: JobStatus | undefined = await jobs.result(1);
    const wrapper: Pick<Cluster, 'queue'> = { queue: <Job,>(name?: string): Queue<Job> => cluster.queue<Job>('test-' + name) };
    return [(await Promise.all(working))[0].done, report, wrapper];
  }
  export async function typed(cluster: Cluster, options: WorkOptions<string>) {
    const jobs = cluster.queue<string, number>('jobs');
    const inferred: Queue<string, number> = cluster.queue('jobs');
    const untyped: Queue<string> = jobs;
    const worker = jobs.work(async (job) => job.length, options);
    worker.concurrency = (await worker.close({ drain_ms: 0 })).done;
    // @ts-expect-error: a result is a number
    jobs.work(async (job) => job);
    // @ts-expect-error: a handler must return a result
    jobs.work(() => {});
    // @ts-expect-error: a result is a number
    jobs.work((job, task) => task.ack({ result: job }).then(() => 1));
    // @ts-expect-error: a result is a number
    await (await jobs.consume())[0].ack({ result: 'one' });
    const status = await jobs.result(1);
    if (status?.kind === 'completed') status.value.toFixed();
    // @ts-expect-error: progress is not a result
    if (status?.kind === 'progress') status.value.toFixed();
    await jobs.listen((event) => event.kind === 'completed' && event.value.toFixed());
    for await (const event of jobs.events()) if (event.kind === 'completed') event.value.toFixed();
    return [inferred, untyped];
  }`;

/** The libraries that the adapters work with, and their types. */
const ADAPTED_LIBRARIES = [
  'keyv',
  'keyv-oldest',
  'express-session',
  'express-rate-limit',
  '@types/express-session',
  '@bull-board',
];

/** Passes each adapter of the package `name` to its library. */
const typedAdapters = (name: string) => `
  import type { Cluster } from '${name}';
  import { ConcordBoardAdapter } from '${name}/bull-board';
  import { ConcordRateLimitStore } from '${name}/express-rate-limit';
  import { ConcordSessionStore } from '${name}/express-session';
  import { ConcordKeyvStore } from '${name}/keyv';
  import type { BaseAdapter } from '@bull-board/api/baseAdapter';
  import type { Store as LimiterStore } from 'express-rate-limit';
  import type { Store as SessionStore } from 'express-session';
  import type { KeyvBridgeStore } from 'keyv';
  import type { KeyvStoreAdapter } from 'keyv-oldest';
  export const createStores = (cluster: Cluster): [KeyvBridgeStore & KeyvStoreAdapter, SessionStore, LimiterStore] => [
    new ConcordKeyvStore(cluster, { durability: 'quorum' }),
    new ConcordSessionStore(cluster, { expire_ms: 1 }),
    // @ts-expect-error: a prefix is a string
    new ConcordRateLimitStore(cluster, { prefix: 1 }),
  ];
  export const createBoardAdapters = (cluster: Cluster): BaseAdapter[] => [
    new ConcordBoardAdapter(cluster, 'jobs', { readOnlyMode: true }),
    // @ts-expect-error: the option is readOnlyMode
    new ConcordBoardAdapter(cluster, 'jobs', { readOnly: true }),
  ];`;

describe('the concord-client package', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const root = projectRoot();
  let directory = '';

  before(async () => {
    cluster = await startTestCluster({ nodes: 1 });
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'concord-client-')));
    const packages = join(directory, 'node_modules');
    mkdirSync(packages);
    execFileSync(process.execPath, ['.ci/packages.mjs', join(packages, 'concord-client')], { cwd: root });
    copyPackage('msgpack-lite', packages);
  });

  after(async () => {
    await cluster?.close();
    rmSync(directory, { recursive: true, force: true });
  });

  /** Copies a package and its dependencies from this checkout, in place of `npm install`. */
  function copyPackage(name: string, packages: string): void {
    const from = join(root, 'node_modules', name);
    cpSync(from, join(packages, name), { recursive: true });
    const { dependencies = {} } = JSON.parse(readFileSync(join(from, 'package.json'), 'utf8'));
    for (const dependency of Object.keys(dependencies)) copyPackage(dependency, packages);
  }

  /** Makes `concord` and the adapted libraries available. The tests of the package alone must run before this. */
  function linkPackages(): void {
    const packages = join(directory, 'node_modules');
    if (existsSync(join(packages, 'concord'))) return;
    symlinkSync(root, join(packages, 'concord'));
    mkdirSync(join(packages, '@types'));
    for (const name of ADAPTED_LIBRARIES) symlinkSync(join(root, 'node_modules', name), join(packages, name));
  }

  const writeFile = (name: string, text: string) => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const usageScript = () => `
    (async () => {
      const cluster = await connect({ nodes: ${JSON.stringify(cluster.addresses)}, timeout_ms: 30_000 });
      const id = await cluster.queue('small').enqueue({ a: 1 });
      console.log(id > 0, (await cluster.queue('small').dequeue()).body.a);
      await cluster.close();
    })();`;

  it('has the declarations as the compiler wrote them, with all doc comments', () => {
    const types = join(directory, 'node_modules/concord-client/types');
    const files = readdirSync(types, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.d.ts'));
    const read = (...path: string[]) => readFileSync(join(...path), 'utf8');
    expect(files.filter((file) => read(types, file) !== read(root, 'dist/protocol', file))).to.deep.equal([]);
    const commentsOf = (text: string) => text.replace(/^ +/gm, '').match(/(?<=\n)\/\*\*.*?\*\//gs) ?? [];
    const comments = commentsOf(read(root, 'protocol/client/queues/types.ts'));
    expect(comments).not.to.deep.equal([]);
    expect(commentsOf(read(types, 'client/queues/types.d.ts'))).to.include.members(comments);
  });

  it('is committed to its own Git branch, from which npm can install it', async () => {
    const repository = join(directory, 'repository');
    const built = join(repository, 'dist', 'concord-client');
    mkdirSync(built, { recursive: true });
    // The user's configuration could sign commits or run hooks.
    const env = { ...process.env, GIT_CONFIG_GLOBAL: '/dev/null' };
    const git = (...args: string[]) => execFileSync('git', args, { cwd: repository, env, encoding: 'utf8' }).trim();
    git('init', '--quiet');
    writeFileSync(join(repository, '.gitignore'), 'dist\n');
    git('add', '.');
    git('-c', 'user.name=ada', '-c', 'user.email=ada@localhost', 'commit', '--quiet', '-m', 'Begin');
    const { commitTo } = await import(pathToFileURL(join(root, '.ci', 'branch.mjs')).href);
    const commitBuild = (text: string) => {
      writeFileSync(join(built, 'index.js'), text);
      commitTo('concord-client', built, 'Build');
      return git('log', '--format=%an', 'concord-client').split('\n').length;
    };
    expect([commitBuild('one'), commitBuild('one'), commitBuild('two')], 'no commit without a change').to.deep.equal([
      1, 1, 2,
    ]);
    expect(git('ls-tree', '-r', '--name-only', 'concord-client')).to.equal('index.js');
    expect(git('status', '--short')).to.equal('');
  });

  it('works with import, with require, and inside an ES module bundle', async () => {
    const module = writeFile('module.mjs', `import { connect } from 'concord-client';${usageScript()}`);
    const common = writeFile('common.cjs', `const { connect } = require('concord-client');${usageScript()}`);
    const bundle = join(directory, 'bundle.mjs');
    await build({ entryPoints: [module], outfile: bundle, bundle: true, platform: 'node', format: 'esm' });
    rmSync(join(directory, 'node_modules', 'msgpack-lite', 'package.json'), { force: false });
    const bundled = new ChildProgram(bundle);
    expect([await bundled.ended, bundled.stdout, bundled.stderr]).to.deep.equal([0, 'true 1\n', '']);
    copyPackage('msgpack-lite', join(directory, 'node_modules'));
    const withoutRequireOfModules = new ChildProgram(...WITHOUT_REQUIRE_OF_MODULES, common);
    for (const program of [new ChildProgram(module), new ChildProgram(common), withoutRequireOfModules]) {
      const code = await program.ended;
      expect([code, program.lines], program.stderr).to.deep.equal([0, ['true 1']]);
    }
  });

  it('prints an uncaught error briefly, with its code and the line of the caller', async () => {
    const program = new ChildProgram(
      writeFile(
        'uncaught.mjs',
        `import { connect } from 'concord-client';
         const cluster = await connect({ nodes: ${JSON.stringify(cluster.addresses)}, timeout_ms: 30_000 });
         await cluster.queue('empty').remove(7);`,
      ),
    );
    expect(await program.ended).to.equal(1);
    expect(program.stderr).to.contain("code: 'NOT_FOUND'").and.to.contain('uncaught.mjs:3:');
    expect(program.stderr.length).to.be.below(2000);
  });

  it('keeps the names of classes, methods, private methods and functions in a stack trace', async () => {
    const program = new ChildProgram(
      writeFile(
        'stack.mjs',
        `import { connect } from 'concord-client';
         const cluster = await connect({ nodes: ${JSON.stringify(cluster.addresses)}, timeout_ms: 30_000 });
         await cluster.cache().set('', 1).catch((error) => console.log(error.stack));
         await cluster.close();`,
      ),
    );
    expect(await program.ended, program.stderr).to.equal(0);
    expect(program.stdout).to.match(/at checkName .*\n +at .*#write .*\n +at RemoteCache\.set /);
  });

  it('has stack frames that point to single statements with readable names', async () => {
    const program = new ChildProgram(
      writeFile(
        'frame.cjs',
        `const { ConcordKeyvStore } = require('concord-client/keyv');
         try { new ConcordKeyvStore(); } catch (error) { console.log(error.stack); }`,
      ),
    );
    expect(await program.ended, program.stderr).to.equal(0);
    const lines = [...program.stdout.matchAll(/\((.*\/concord-client\/.*):(\d+):\d+\)/g)].map(([, file = '', line]) =>
      readFileSync(file, 'utf8').split('\n')[Number(line) - 1]?.trim().replaceAll('"', "'"),
    );
    // The bundler numbers a name that several modules use.
    expect(lines[0]).to.match(/^throw new ConcordError\('INVALID', message\d*\);$/);
    expect(lines.at(-1)).to.match(/^this\.#allNamespaces = .*OPTIONS\.check\(options\)/);
  });

  it('loads the Keyv and rate limit stores without any other package', async () => {
    const program = new ChildProgram(
      writeFile('alone.cjs', "require('concord-client/keyv'); require('concord-client/express-rate-limit');"),
    );
    expect(await program.ended, program.stderr).to.equal(0);
  });

  it('shares its ConcordError class with the CommonJS test cluster of the concord package', async () => {
    linkPackages();
    const program = new ChildProgram(
      ...WITHOUT_REQUIRE_OF_MODULES,
      writeFile(
        'both.cjs',
        `require('concord/testing').startTestCluster({ nodes: 1 }).then(async (nodes) => {
           const error = await (await nodes.connect({ timeout_ms: 30_000 })).queue().remove(7).catch((thrown) => thrown);
           console.log(error.code, ['concord', 'concord-client'].map((name) => error instanceof require(name).ConcordError).join());
           await nodes.close();
         });`,
      ),
    );
    expect([await program.ended, program.lines], program.stderr).to.deep.equal([0, ['NOT_FOUND true,true']]);
  });

  it('exports adapters that use its own copy of the library, with import and require, as concord does', async () => {
    linkPackages();
    const script = (load: string) => `
      (async () => {
        for (const name of ['concord-client', 'concord']) {
          const { connect, ConcordError } = await ${load}(name);
          const { ConcordKeyvStore } = await ${load}(name + '/keyv');
          const { ConcordSessionStore } = await ${load}(name + '/express-session');
          const { ConcordRateLimitStore } = await ${load}(name + '/express-rate-limit');
          const cluster = await connect({ nodes: ${JSON.stringify(cluster.addresses)}, timeout_ms: 30_000 });
          const stores = [ConcordKeyvStore, ConcordSessionStore, ConcordRateLimitStore];
          const [keyv, sessions, counters] = stores.map((Store) => new Store(cluster));
          const id = 'x'.repeat(300);
          await keyv.set(id, 'value');
          counters.init({ windowMs: 600_000 });
          await counters.resetKey(id);
          const error = await (async () => new ConcordKeyvStore())().catch((thrown) => thrown);
          const count = await new Promise((resolve) => sessions.length((_, length) => resolve(length)));
          console.log(await keyv.get(id), count, (await counters.increment(id)).totalHits, error instanceof ConcordError);
          await cluster.close();
        }
      })();`;
    for (const args of [
      [writeFile('adapters.mjs', script('import'))],
      [...WITHOUT_REQUIRE_OF_MODULES, writeFile('adapters.cjs', script('require'))],
    ]) {
      const program = new ChildProgram(...args);
      expect([await program.ended, program.stdout], program.stderr).to.deep.equal([0, 'value 0 1 true\n'.repeat(2)]);
    }
  });

  it('exports the Bull Board adapter with import and require, as concord does', async () => {
    linkPackages();
    const script = (load: string) => `
      (async () => {
        for (const name of ['concord-client', 'concord']) {
          const { connect, ConcordError } = await ${load}(name);
          const { ConcordBoardAdapter } = await ${load}(name + '/bull-board');
          const cluster = await connect({ nodes: ${JSON.stringify(cluster.addresses)}, timeout_ms: 30_000 });
          const adapter = new ConcordBoardAdapter(cluster, 'board');
          const job = await adapter.addJob('send', Buffer.from([1]), {});
          const error = await job.updateData({}).catch((thrown) => thrown);
          console.log(await job.getState(), job.toJSON().data, error instanceof ConcordError);
          await cluster.close();
        }
      })();`;
    for (const args of [
      [writeFile('board.mjs', script('import'))],
      [...WITHOUT_REQUIRE_OF_MODULES, writeFile('board.cjs', script('require'))],
    ]) {
      const program = new ChildProgram(...args);
      const expected = 'waiting <Buffer 01> true\n'.repeat(2);
      expect([await program.ended, program.stdout], program.stderr).to.deep.equal([0, expected]);
    }
  });

  it('has types that resolve with both bundler and node16 module resolution', () => {
    writeFile('package.json', '{ "type": "module" }');
    writeFile(
      'typed.ts',
      `import { connect, type Queue } from 'concord-client';
       export async function use() {
         const jobs: Queue<{ file: string }> = (await connect({ nodes: ['127.0.0.1:7101'] })).queue<{ file: string }>('jobs');
         for (const { body, reason, stack } of await jobs.dead()) console.log(body.file, reason, stack);
         // @ts-expect-error: a job has a file
         await jobs.enqueue({ name: 'a' });
       }
       ${TYPED_RESULTS}`,
    );
    cpSync(join(directory, 'typed.ts'), join(directory, 'typed.cts'));
    checkTypes(['typed.ts', 'typed.cts']);
  });

  it('has adapter types that the adapted libraries accept, as concord does', () => {
    linkPackages();
    checkTypes(
      ['concord-client', 'concord'].flatMap((name) =>
        ['mts', 'cts'].map((extension) => writeFile(`${name}-adapters.${extension}`, typedAdapters(name))),
      ),
    );
  });

  function checkTypes(files: readonly string[]): void {
    const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
    const args = ['--noEmit', '--strict', '--target', 'es2023', '--typeRoots', join(root, 'node_modules', '@types')];
    for (const [module, resolution] of [
      ['esnext', 'bundler'],
      ['node16', 'node16'],
    ] as const) {
      const moduleFlags = ['--module', module, '--moduleResolution', resolution, '--types', 'node'];
      execFileSync(process.execPath, [compiler, ...args, ...moduleFlags, ...files], {
        cwd: directory,
        stdio: 'pipe',
        encoding: 'utf8',
      });
    }
  }
});

describe('the concord package', () => {
  it('includes the licence notice of each bundled dependency', () => {
    const notices = readFileSync(join(projectRoot(), 'dist', 'THIRD-PARTY-NOTICES.txt'), 'utf8');
    for (const name of ['react', 'ink', 'lmdb', 'msgpack-lite', 'ieee754']) {
      const licence = readFileSync(
        join(projectRoot(), 'node_modules', name, name === 'ink' ? 'license' : 'LICENSE'),
        'utf8',
      );
      expect(notices).to.contain(`\n${name} `).and.to.contain(licence.trim());
    }
  });
});
