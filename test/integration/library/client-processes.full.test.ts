/** Tests the library's guarantees for applications that block the event loop, are paused, are bundled, or exit. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { type BuildOptions, build } from 'esbuild';
import type { Cluster } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { BEYOND_SESSION_TTL_MS, ChildProgram, createPrelude, LIBRARY_PATH } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

/** Defines a test that starts together with the suite, so that all such tests wait for the session TTL in parallel. */
function itConcurrently(title: string, test: () => Promise<void>): void {
  let outcome: Promise<void>;
  before(() => {
    outcome = test();
    // The test below reports the failure.
    outcome.catch(() => {});
  });
  it(title, () => outcome);
}

describe('an application process that uses the library', function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let client: Cluster;
  before(async () => {
    cluster = await startTestCluster({ nodes: 1 });
    client = await cluster.connect({ timeout_ms: 30_000 });
  });
  after(() => cluster?.close());

  const connectOptions = () => `{ nodes: ${JSON.stringify(cluster.addresses)}, timeout_ms: 30_000 }`;

  itConcurrently('keeps its locks while its event loop is blocked, also when it is bundled into one file', async () => {
    const sourceFor = (lock: string) => `
      (async () => {
        const cluster = await connect(${connectOptions()});
        const lock = await cluster.lock('${lock}').acquire();
        compute(${BEYOND_SESSION_TTL_MS});
        console.log(lock.signal.aborted, lock.state);
        await lock.release();
        await cluster.close();
      })();`;
    const runBundled = async (name: string, options: BuildOptions) => {
      const [source, outfile] = [join(cluster.folder, `${name}.mjs`), join(cluster.folder, `bundled-${name}`)];
      writeFileSync(source, `${createPrelude(LIBRARY_PATH)}${sourceFor(name)}`);
      await build({
        entryPoints: [source],
        outfile,
        bundle: true,
        platform: 'node',
        minify: true,
        keepNames: true,
        ...options,
      });
      return new ChildProgram(outfile);
    };
    const programs = [
      ChildProgram.fromSource(sourceFor('plain')),
      await runBundled('module.mjs', { format: 'esm' }),
      await runBundled('common.cjs', { format: 'cjs' }),
    ];
    // The programs exit on their own, because the keepalive thread does not keep a process alive.
    expect(await Promise.all(programs.map(({ ended }) => ended))).to.deep.equal([0, 0, 0]);
    const expected = { lines: ['false held'], stderr: '' };
    expect(programs.map(({ lines, stderr }) => ({ lines, stderr }))).to.deep.equal([expected, expected, expected]);
  });

  itConcurrently(
    "keeps a user's lock while the event loop is blocked, because the keepalive thread also logs in",
    async () => {
      await using certified = await CertifiedCluster.make({ nodes: 1 });
      const secret = await certified.createUser('busy', 'write lock=*');
      const options = { nodes: certified.cluster.addresses, secret, timeout_ms: 30_000 };
      const program = ChildProgram.fromSource(`const cluster = await connect(${JSON.stringify(options)});
      const lock = await cluster.lock('long').acquire();
      compute(${BEYOND_SESSION_TTL_MS});
      console.log(lock.state);
      await lock.release();
      await cluster.close();`);
      expect([await program.ended, program.lines], program.stderr).to.deep.equal([0, ['held']]);
    },
  );

  itConcurrently('exits after close() while a function that never ends keeps its lock', async () => {
    const options = `{ ...${connectOptions()}, ttl_ms: 3_600_000 }`;
    const program = ChildProgram.fromSource(`const cluster = await connect(${options});
      void cluster.withLock('kept', () => cluster.close().then(() => new Promise(() => {})));`);
    expect(await program.ended, program.stderr).to.equal(0);
    expect(await client.lock('kept').tryAcquire()).to.equal(undefined);
  });

  it('shares one keepalive thread among short-lived clients, and then frees the thread and the library', async () => {
    const outfile = join(cluster.folder, 'reloaded.cjs');
    await build({ entryPoints: [LIBRARY_PATH], outfile, bundle: true, platform: 'node' });
    const program = new ChildProgram(
      '--expose-gc',
      '--eval',
      `const threads = { started: 0, ended: 0 };
      process.on('worker', (thread) => {
        threads.started++;
        thread.on('exit', () => threads.ended++);
      });
      const pause = () => new Promise((resolve) => setTimeout(resolve, 50));
      async function loadAndUse() {
        const module = { exports: {} };
        const source = fs.readFileSync(${JSON.stringify(outfile)}, 'utf8');
        vm.compileFunction(source, ['module', 'require'])(module, require);
        const { connect } = module.exports;
        const use = async () => {
          const cluster = await connect(${connectOptions()});
          await cluster.lock('reloaded').acquire();
          return cluster;
        };
        await (await use()).close();
        while (threads.ended < 1) await pause();
        for (let i = 0; i < 3; i++) await (await use()).close();
        return new WeakRef(connect);
      }
      loadAndUse().then(async (library) => {
        do await pause().then(() => gc());
        while (library.deref() !== undefined || threads.ended < threads.started);
        console.log('threads:', threads.started);
      });`,
    );
    await program.waitForOutput('threads:');
    expect(program.lines).to.deep.equal(['threads: 2']);
  });

  it('warns once and keeps working if the keepalive thread cannot be started', async () => {
    const program = new ChildProgram(
      '--input-type=module',
      '--eval',
      `import { syncBuiltinESMExports } from 'node:module';
      import threads from 'node:worker_threads';
      threads.Worker = class { constructor() { throw new Error('not here'); } };
      syncBuiltinESMExports();
      const { connect } = await import(${JSON.stringify(LIBRARY_PATH)});
      for (const name of ['a', 'b']) {
        const cluster = await connect(${connectOptions()});
        await cluster.withLock(name, (lock) => console.log(lock.state));
        await cluster.close();
      }`,
    );
    expect(await program.ended).to.equal(0);
    expect(program.lines).to.deep.equal(['held', 'held']);
    expect(program.stderr.match(/the keepalive thread is unavailable, .*not here/g)).to.have.length(1);
  });

  itConcurrently(
    'keeps a dequeued message while its event loop is blocked, but not one that was redelivered while the process was paused',
    async () => {
      const jobs = client.queue('dequeued');
      await jobs.enqueue('first');
      const busy = ChildProgram.fromSource(`const cluster = await connect(${connectOptions()});
      console.log('got', (await cluster.queue('dequeued').dequeue()).body);
      compute(${BEYOND_SESSION_TTL_MS});
      await cluster.close();`);
      await busy.waitForOutput('got first');
      const paused = ChildProgram.fromSource(`const cluster = await connect(${connectOptions()});
      const message = cluster.queue('awaited').dequeue({ wait_ms: 60_000 });
      await message.then(({ body }) => console.log('got', body), ({ code, details }) => console.log(code, details.message.body));
      await cluster.close();`);
      const awaited = client.queue('awaited');
      await until('the program waits for a message', async () => (await awaited.counts()).workers === 1);
      paused.process.kill('SIGSTOP');
      await awaited.enqueue('second');
      expect((await awaited.dequeue({ wait_ms: 60_000 }))?.body).to.equal('second');
      paused.process.kill('SIGCONT');
      await Promise.all([paused.ended, busy.ended]);
      expect(paused.lines).to.deep.equal(['SESSION_EXPIRED second']);
      expect([await jobs.dequeue(), await awaited.dequeue()]).to.deep.equal([undefined, undefined]);
    },
  );

  itConcurrently(
    'runs no job twice if a handler blocks the event loop or the process exits right after close()',
    async () => {
      await client.queue('long').produce('resize');
      const workers = [1, 2].map(() =>
        ChildProgram.fromSource(`const cluster = await connect(${connectOptions()});
        const stop = new AbortController();
        process.once('SIGUSR2', () => stop.abort());
        console.log('ready');
        await cluster.queue('long').work(() => { compute(${BEYOND_SESSION_TTL_MS}); console.log('done'); }, { signal: stop.signal });
        await cluster.close();`),
      );
      await client.queue('short').produceMany(Array.from({ length: 600 }, (_, i) => i));
      const done: string[] = [];
      for (let round = 0; round < 4; round++) {
        // This process exits while acks are still being batched and enqueues are in flight.
        const shortLived = ChildProgram.fromSource(`import { writeSync } from 'node:fs';
        const cluster = await connect(${connectOptions()});
        let left = 150;
        await cluster.queue('short').work(async (job) => {
          await new Promise((resolve) => setTimeout(resolve, 4 * Math.random()));
          if (left === 0) return new Promise(() => {});
          writeSync(1, job + '\\n');
          void cluster.queue('made').enqueue(job);
          if (--left === 0) setTimeout(() => cluster.close().then(() => process.exit()));
        }, { concurrency: 64 });`);
        expect([await shortLived.ended, shortLived.stderr]).to.deep.equal([0, '']);
        done.push(...shortLived.lines);
      }
      expect([done.length, new Set(done).size]).to.deep.equal([600, 600]);
      expect([await client.queue('short').size(), await client.queue('made').size()]).to.deep.equal([0, 600]);
      await Promise.all(workers.map((worker) => worker.waitForOutput('ready')));
      await until('the long job is done', () => workers.some(({ lines }) => lines.includes('done')));
      for (const { process } of workers) process.kill('SIGUSR2');
      await Promise.all(workers.map(({ ended }) => ended));
      expect(workers.flatMap(({ lines }) => lines).sort()).to.deep.equal(['done', 'ready', 'ready']);
    },
  );
});
