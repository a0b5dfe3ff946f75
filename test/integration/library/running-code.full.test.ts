/** Tests, with real processes, that a closed client keeps its session for running code without keeping them alive. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { ChildProgram } from '../../support/processes/program.js';

const TTL_MS = 2000;

for (const isSecure of [false, true])
  describe(`a process that closes its client ${isSecure ? 'with' : 'without'} TLS while its code runs`, function () {
    this.timeout(60_000);
    let nodes: TestCluster;
    let tlsCluster: CertifiedCluster | undefined;
    let login: { secret?: string };
    let other: Cluster;
    let name = '';
    let count = 0;
    before(async () => {
      tlsCluster = isSecure ? await CertifiedCluster.make({ nodes: 1 }) : undefined;
      nodes = tlsCluster?.cluster ?? (await TestCluster.make({ nodes: 1 }));
      if (!isSecure) await nodes.start();
      login = tlsCluster ? { secret: await tlsCluster.createUser('app', 'write all') } : {};
      other = await nodes.client({ ...login, timeout_ms: 30_000 });
    });
    beforeEach(() => {
      name = `name${++count}`;
    });
    after(() => (tlsCluster ?? nodes)[Symbol.asyncDispose]());

    /** In `source`, `guard` runs a function under a lock, in an election and as a handler. */
    const start = (source: string) =>
      ChildProgram.fromSource(`
        const cluster = await connect(${JSON.stringify({ nodes: nodes.addresses, ...login, ttl_ms: TTL_MS, timeout_ms: 30_000 })});
        const awaitSignal = () => {
          const timer = setInterval(() => {}, 1000);
          return new Promise((resolve) => process.once('SIGUSR2', resolve)).then(() => clearInterval(timer));
        };
        await cluster.queue('${name}').produce(1);
        const guard = (run) => Promise.all([
          (enter) => cluster.withLock('${name}', enter).catch(({ code }) => console.log(code)),
          (enter) => cluster.election('${name} leader').run(1, enter),
          (enter) => cluster.queue('${name}').work(enter),
        ].map((begin) => new Promise((entered) => begin(() => (entered(), run())))));
        ${source}`);

    async function countHeld(): Promise<number[]> {
      const holders = await Promise.all([name, `${name} leader`].map((lock) => other.lock(lock).holders()));
      const { ready, taken } = await other.queue(name).counts();
      return [...holders.map(({ length }) => length), ready + taken];
    }

    it('exits although its code waits forever', async () => {
      const program = start(`await guard(() => new Promise(() => {})); await cluster.close(); console.log('closed');`);
      expect([await program.ended, program.lines, program.stderr]).to.deep.equal([0, ['closed'], '']);
    });

    it('exits although its code waits forever and the cluster is down', async () => {
      const program = start(`const signalled = awaitSignal();
        await guard(() => new Promise(() => {}));
        console.log('entered');
        await signalled;
        await cluster.close();`);
      await program.waitForOutput('entered');
      await nodes.stop('n1');
      program.process.kill('SIGUSR2');
      const code = await program.ended.finally(() => nodes.start('n1'));
      expect(code).to.equal(0);
    });

    it('keeps its locks and its job beyond the TTL, and leaves nothing behind when its code has ended', async () => {
      const program = start(`const ended = awaitSignal();
        await guard(() => ended);
        await cluster.close();
        setTimeout(() => console.log('session', cluster.session.id), ${2 * TTL_MS});`);
      await program.waitForOutput('session');
      expect(await other.queue(name).counts()).to.include({ taken: 1 });
      expect(await countHeld()).to.deep.equal([1, 1, 1]);
      program.process.kill('SIGUSR2');
      expect([await program.ended, program.lines.at(-1), program.stderr]).to.deep.equal([0, 'LOCK_LOST', '']);
      const sessions = (await other.read('session.list', [])).value;
      expect(sessions.map(([id]) => `session ${id}`)).not.to.include(program.lines[0]);
      expect(await countHeld()).to.deep.equal([0, 0, 0]);
    });

    it('has no timer, socket or thread left after its code has ended', async () => {
      const program = start(`const { createHook } = await import('node:async_hooks');
        const { setTimeout: sleep } = await import('node:timers/promises');
        let end;
        const ended = new Promise((resolve) => end = resolve);
        await guard(() => ended);
        await cluster.close();
        end();
        const count = () => {
          const { workers, libuv } = process.report.getReport();
          return workers.length + libuv.filter(({ type }) => type === 'tcp').length;
        };
        while (count() > 0) await sleep(100);
        let timers = 0;
        const quiet = sleep(${TTL_MS});
        createHook({ init: (_id, type) => void (type === 'Timeout' && timers++) }).enable();
        await quiet;
        console.log(timers, 'timers');`);
      expect([await program.ended, program.lines]).to.deep.equal([0, ['LOCK_LOST', '0 timers']]);
    });
  });
