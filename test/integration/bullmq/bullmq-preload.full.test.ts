/** Tests the BullMQ preload of both packages, in application layouts outside the checkout. */
import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { build } from 'esbuild';
import { projectRoot } from '../../mutations/project-files.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { LinkProxy } from '../../support/processes/link-proxy.js';

const ROOT = projectRoot();
const PRELOAD = 'concord-client/bullmq/register';
/** The socket does not exist, so a queue that stays on Redis reaches no server. */
const OPTIONS = "{ connection: { path: 'no-redis.sock' } }";

/** Only the workspace packages can resolve BullMQ, as with pnpm, and each has its own copy. */
const FILES = {
  'app/rotation.mjs': `import { once } from 'node:events';
    import { Queue } from 'bullmq';
    const queue = new Queue('rotation', ${OPTIONS}).on('error', () => {});
    await queue.add('before', {});
    console.log('connected');
    await once(process.stdin.resume(), 'end');
    console.log((await queue.add('after', {})).name);
    await queue.close();`,
  'mailer/index.cjs': `exports.mail = new (require('bullmq').Queue)('mail', ${OPTIONS});`,
  'app/copies.mjs': `import { mail } from '../mailer/index.cjs';
    import { Worker } from 'bullmq';
    const worker = new Worker('mail', async (job) => console.log(job.name), ${OPTIONS});
    worker.on('completed', () => worker.close());
    await mail.add('welcome', {});
    await mail.close();`,
  'app/backend.cjs': `const { mail } = require('../mailer/index.cjs');
    console.log(mail.getBackend().concordQueue);
    mail.close();`,
  'app/processor.cjs': `module.exports = async () => {
      const queue = new (require('bullmq').Queue)('follow-ups', ${OPTIONS});
      await queue.add('next', {});
      await queue.close();
      return queue.getBackend().concordQueue;
    };`,
  'app/sandboxes.mjs': `import { once } from 'node:events';
    import { Queue, Worker } from 'bullmq';
    const queue = new Queue('reports', ${OPTIONS});
    const own = { execArgv: [], env: {} };
    for (const options of [
      { workerForkOptions: { cwd: '/' } },
      { workerForkOptions: own },
      { useWorkerThreads: true },
      { useWorkerThreads: true, workerThreadsOptions: own },
    ]) {
      await queue.add('report', {});
      const worker = new Worker('reports', new URL('processor.cjs', import.meta.url), { ...${OPTIONS}, ...options });
      worker.on('failed', (job, error) => worker.emit('error', error));
      console.log((await once(worker, 'completed'))[1]);
      await worker.close();
    }
    await queue.close();`,
  'app/timeout.cjs': `const { Worker } = require('bullmq');
    const worker = new Worker('mail', null, ${OPTIONS}).on('error', () => {});
    worker.getNextJob('token').catch(({ name }) => console.log(name)).then(() => worker.close());`,
  'app/variable.cjs': 'module.exports = async ({ data }) => process.env[data];',
  'app/sandbox-variable.cjs': `const { Queue, Worker } = require('bullmq');
    const queue = new Queue('variables', ${OPTIONS});
    queue.add('read', process.argv[2]).then(() => queue.close());
    const options = { ...${OPTIONS}, workerForkOptions: { env: {} } };
    const worker = new Worker('variables', require.resolve('./variable.cjs'), options);
    worker.on('completed', (job, value) => worker.close().then(() => console.log(value)));`,
  'app/load.cjs': "require('bullmq');",
  'app/open.mjs': `import { FlowProducer, Queue, QueueEvents, Worker } from 'bullmq';
    const options = ${OPTIONS};
    const open = {
      Queue: () => new Queue('mail', options),
      Worker: () => new Worker('mail', null, options),
      QueueEvents: () => new QueueEvents('mail', options),
      FlowProducer: () => new FlowProducer(options),
    };
    for (const name of process.argv.slice(2)) console.log(open[name]().getBackend().concordQueue !== undefined);
    process.exit();`,
  'app/early.cjs': `const bullmq = require('bullmq');
    const [name, options] = [process.argv[2], ${OPTIONS}];
    const args = { FlowProducer: [options], Worker: ['mail', null, options] }[name] ?? ['mail', options];
    new bullmq[name](...args).on('error', () => {});`,
  'app/late.cjs': `require('./early.cjs'); require('${PRELOAD}'); process.exit();`,
  'app/late.mjs': `import 'bullmq'; import './early.cjs'; import '${PRELOAD}'; process.exit();`,
  'app/lazy.mjs': "await import('./open.mjs');",
  'app/first-import.mjs': `import '${PRELOAD}';
    import '../bundles/open.mjs';`,
  'app/emitter.cjs': `const { EventEmitter } = require('node:events');
    class Store extends EventEmitter { waitUntilReady() {} getBackend() {} }
    const store = new Store({ captureRejections: true });
    store.on('error', console.log).on('save', () => Promise.reject('captured')).emit('save');`,
  'bun.cjs': "process.versions.bun = '1.5.0';",
  'old/package.json': JSON.stringify({ name: 'bullmq', version: '5.80.0' }),
  'old/dist/cjs/classes/queue-base.js': '',
  'app/servers.cjs': `const { Queue } = require('bullmq');
    for (const host of ['eu', 'us']) new Queue('servers', { connection: { host } });
    process.exit();`,
  'exit.cjs': 'process.exit();',
  'node_modules/jest-runtime/build/index.js': '',
  'node_modules/vitest/vitest.mjs': '',
  'node_modules/pm2/lib/Daemon.js': '',
  'node_modules/pm2/lib/ProcessContainerFork.js': '',
  'package.json': JSON.stringify({
    scripts: { start: 'cd / && CONCORD_NODES=$NODES node "$INIT_CWD/app/backend.cjs"' },
  }),
};

describe('the BullMQ preload', function () {
  this.timeout(120_000);
  let certified: CertifiedCluster;
  let secret = '';
  let directory = '';

  function preparePath(name: string): string {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    return join(directory, name);
  }

  before(async () => {
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'concord preload-')));
    execFileSync(process.execPath, ['.ci/packages.mjs', preparePath('node_modules/concord-client')], { cwd: ROOT });
    symlinkSync(ROOT, preparePath('node_modules/concord'));
    symlinkSync(join(ROOT, 'node_modules/msgpack-lite'), preparePath('node_modules/msgpack-lite'));
    symlinkSync(join(ROOT, 'node_modules/bullmq'), preparePath('app/node_modules/bullmq'));
    symlinkSync(join(ROOT, 'node_modules/bullmq-oldest'), preparePath('mailer/node_modules/bullmq'));
    for (const [name, text] of Object.entries(FILES)) writeFileSync(preparePath(name), text);
    certified = await CertifiedCluster.make({ nodes: 1 });
    secret = await certified.createUser('app', 'write all');
  });

  after(async () => {
    await certified?.[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true, force: true });
  });

  function run(args: string[], variables = {}, program = process.execPath) {
    const env = {
      ...process.env,
      CONCORD_NODES: certified.cluster.addresses.join(),
      CONCORD_SECRET: secret,
      ...variables,
    };
    return new Promise<{ failed: boolean; stdout: string; stderr: string }>((resolve) => {
      execFile(program, args, { cwd: directory, env, timeout: 100_000 }, (error, stdout, stderr) =>
        resolve({ failed: error !== null, stdout, stderr }),
      );
    });
  }
  const success = (stdout: string) => ({ failed: false, stdout, stderr: '' });

  for (const preload of [PRELOAD, 'concord/bullmq/register']) {
    for (const flag of ['--import', '--require'])
      it(`moves the top-level queues of two copies of BullMQ with ${flag} ${preload}`, async () => {
        expect(await run([flag, preload, 'app/copies.mjs'])).to.deep.equal(success('welcome\n'));
      });

    it(`passes ${preload} to sandboxes, also with their own directory, execArgv or env`, async () => {
      const result = await run(['--import', preload, 'app/sandboxes.mjs']);
      expect(result).to.deep.equal(success('{bull}follow-ups\n'.repeat(4)));
    });
  }

  it('passes CONCORD_SECRET_FILE to sandboxes', async () => {
    writeFileSync(join(directory, 'app.secret'), secret);
    const variables = { CONCORD_SECRET: '', CONCORD_SECRET_FILE: join(directory, 'app.secret') };
    const result = await run(['--import', PRELOAD, 'app/sandboxes.mjs'], variables);
    expect(result).to.deep.equal(success('{bull}follow-ups\n'.repeat(4)));
  });

  it('reconnects with the new secret in CONCORD_SECRET_FILE after the old one is revoked', async () => {
    const file = join(directory, 'rotating.secret');
    writeFileSync(file, await certified.createUser('rotating', 'write all'));
    const env = { ...process.env, CONCORD_NODES: certified.cluster.addresses.join(), CONCORD_SECRET_FILE: file };
    const args = ['--import', PRELOAD, 'app/rotation.mjs'];
    const running = promisify(execFile)(process.execPath, args, { cwd: directory, env, timeout: 100_000 });
    await Promise.race([running, new Promise((resolve) => running.child.stdout?.once('data', resolve))]);
    writeFileSync(file, await certified.createUser('rotating', 'write all'));
    running.child.stdin?.end();
    expect((await running).stdout).to.equal('connected\nafter\n');
  });

  it('moves a copy of BullMQ that an earlier preload has loaded', async () => {
    const result = await run(['-r', './mailer/node_modules/bullmq', '-r', PRELOAD, 'app/backend.cjs']);
    expect(result).to.deep.equal(success('{bull}mail\n'));
  });

  for (const file of ['app/late.cjs', 'app/late.mjs'])
    for (const name of ['Queue', 'Worker', 'QueueEvents', 'QueueEventsProducer', 'FlowProducer'])
      it(`fails if ${file} has already created a ${name}`, async () => {
        const { failed, stderr } = await run([file, name]);
        expect(stderr).to.match(/ConcordError.*was loaded after.*--import/);
        expect(failed).to.equal(true);
      });

  it('fails if the oldest supported BullMQ already has a queue', async () => {
    const { stderr } = await run(['-r', './mailer/index.cjs', '-r', PRELOAD, 'exit.cjs']);
    expect(stderr).to.include('was loaded after');
  });

  it('accepts an earlier Relay, which always stays on Redis', async () => {
    const script = `new (require('./app/node_modules/bullmq').Relay)(${OPTIONS}); require('${PRELOAD}'); process.exit();`;
    expect(await run(['-e', script])).to.deep.equal(success(''));
  });

  it('passes silently through npm to a script that sets the address and changes its directory', async () => {
    const env = { NODE_OPTIONS: `--import ${PRELOAD}`, CONCORD_NODES: '', NODES: certified.cluster.addresses.join() };
    expect(await run(['start', '-s', '--no-update-notifier'], env, 'npm')).to.deep.equal(success('{bull}mail\n'));
  });

  it('fails without a cluster address', async () => {
    const { failed, stderr } = await run(['--import', PRELOAD, 'exit.cjs'], { CONCORD_NODES: ' ' });
    expect(stderr).to.include('set CONCORD_NODES');
    expect(failed).to.equal(true);
  });

  it("fails a worker's call after CONCORD_BULLMQ_TIMEOUT_MS", async () => {
    const silent = await LinkProxy.open(certified.cluster.addresses[0] ?? '');
    silent.mode = 'silent';
    const env = { CONCORD_NODES: silent.address, CONCORD_BULLMQ_TIMEOUT_MS: '500' };
    const result = await run(['-r', PRELOAD, 'app/timeout.cjs'], env).finally(() => silent.close());
    expect(result).to.deep.equal(success('ConnectionClosedError\n'));
  });

  it('opens a queue with two Redis addresses only if CONCORD_BULLMQ_SAME_SERVERS joins them', async () => {
    const start = (servers: string) =>
      run(['-r', PRELOAD, 'app/servers.cjs'], { CONCORD_BULLMQ_SAME_SERVERS: servers });
    expect((await start('')).stderr).to.include("set CONCORD_BULLMQ_SAME_SERVERS='eu:6379=us:6379'");
    expect((await start('eu,us')).stderr).to.include('must join the addresses');
    expect(await start('a=b, eu:6379=us:6379')).to.deep.equal(success(''));
  });

  for (const [name, value] of Object.entries({ CONCORD_BULLMQ_TIMEOUT_MS: '60000', CONCORD_CLIENT_ID: 'worker-1' }))
    it(`passes ${name} to a sandbox with its own env`, async () => {
      const result = await run(['-r', PRELOAD, 'app/sandbox-variable.cjs', name], { [name]: value });
      expect(result).to.deep.equal(success(`${value}\n`));
    });

  for (const value of ['30s', '0', '1000000001'])
    it(`fails if CONCORD_BULLMQ_TIMEOUT_MS is ${value}`, async () => {
      const { failed, stderr } = await run(['--import', PRELOAD, 'exit.cjs'], { CONCORD_BULLMQ_TIMEOUT_MS: value });
      expect(stderr).to.include(`must be a number of milliseconds from 1 to 1000000000, got "${value}"`);
      expect(failed).to.equal(true);
    });

  it('fails if the application loads BullMQ 5', async () => {
    const { failed, stderr } = await run(['--import', PRELOAD, 'old/dist/cjs/classes/queue-base.js']);
    expect(stderr).to.include(`needs BullMQ 6, but found 5.80.0 in ${directory}/old`);
    expect(failed).to.equal(true);
  });

  it('is silent if the application does not load BullMQ', async () => {
    expect(await run(['--import', PRELOAD, 'exit.cjs'])).to.deep.equal(success(''));
  });

  it("leaves the application's own event emitters unchanged", async () => {
    expect(await run(['--import', PRELOAD, 'app/emitter.cjs'])).to.deep.equal(success('captured\n'));
  });

  it('fails on Bun', async () => {
    const { failed, stderr } = await run(['-r', './bun.cjs', '-r', PRELOAD, 'exit.cjs']);
    expect(stderr).to.match(/ConcordError.*on Bun.*setDefaultBackendFactory/);
    expect(failed).to.equal(true);
  });

  it("fails with the recipe if Jest's module loader bypasses it", async () => {
    const { failed, stderr } = await run(['--import', PRELOAD, 'node_modules/jest-runtime/build/index.js']);
    expect(stderr).to.match(/ConcordError.*tests in Jest.*setupFiles/);
    expect(failed).to.equal(true);
  });

  it('fails in a VM pool of Vitest', async () => {
    const { failed, stderr } = await run(['--experimental-vm-modules', '--import', PRELOAD, 'exit.cjs'], {
      VITEST: 'true',
    });
    expect(stderr).to.include("tests in Vitest's pools");
    expect(failed).to.equal(true);
  });

  it("needs no address in Vitest, its workers and pm2's daemon, but does in an application of pm2", async () => {
    const start = (file: string, variables = {}) =>
      run(['--import', PRELOAD, file], { CONCORD_NODES: '', ...variables });
    expect(await start('node_modules/vitest/vitest.mjs')).to.deep.equal(success(''));
    expect(await start('exit.cjs', { VITEST: 'true' })).to.deep.equal(success(''));
    expect(await start('node_modules/pm2/lib/Daemon.js')).to.deep.equal(success(''));
    expect((await start('node_modules/pm2/lib/ProcessContainerFork.js')).stderr).to.include('set CONCORD_NODES');
  });

  it('refuses a bundle that contains BullMQ, even if another copy is loaded', async () => {
    const outfile = join(directory, 'bundle.cjs');
    const entryPoints = [join(directory, 'app/load.cjs')];
    await build({ entryPoints, outfile, bundle: true, minify: true, platform: 'node' });
    const { failed, stderr } = await run(['-r', PRELOAD, '-r', './app/load.cjs', outfile]);
    expect(stderr).to.include(`bundled in ${outfile}, whose queues would stay on Redis`);
    expect(failed).to.equal(true);
  });

  describe('with an ES module bundle that contains BullMQ', () => {
    const CLASSES = ['Queue', 'Worker', 'QueueEvents', 'FlowProducer'];

    before(async () => {
      const options = {
        bundle: true,
        minify: true,
        platform: 'node',
        format: 'esm',
        outdir: join(directory, 'bundles'),
        outExtension: { '.js': '.mjs' },
        banner: { js: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url);" },
      } as const;
      await build({ ...options, entryPoints: [join(directory, 'app/open.mjs')] });
      await build({ ...options, entryPoints: [join(directory, 'app/lazy.mjs')], splitting: true });
    });

    async function expectRefusal(args: string[]): Promise<void> {
      const { failed, stdout, stderr } = await run(args);
      expect(stderr).to.match(/ConcordError.*would stay on Redis.*mark bullmq as external/i);
      expect({ failed, stdout }).to.deep.equal({ failed: true, stdout: '' });
    }

    for (const name of CLASSES)
      it(`refuses a ${name}, even if another copy is loaded`, () =>
        expectRefusal(['-r', PRELOAD, '-r', './app/load.cjs', 'bundles/open.mjs', name]));

    it('refuses a queue in a chunk that is imported dynamically', () =>
      expectRefusal(['--import', PRELOAD, 'bundles/lazy.mjs', 'Queue']));

    it("refuses a queue if the preload is the application's first import", () =>
      expectRefusal(['app/first-import.mjs', 'Queue']));

    it('opens all four classes of the same program without the bundle', async () => {
      expect(await run(['--import', PRELOAD, 'app/open.mjs', ...CLASSES])).to.deep.equal(success('true\n'.repeat(4)));
    });
  });
});
