/** Tests `testCluster.advance()` and the command `advance` on real nodes. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Queue, Worker } from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/index.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { HOUR_MS, openBullMQObjects, SKIPPED_DURATIONS } from '../../support/client/skipped-durations.js';
import { createExampleProject } from '../../support/docs/example-project.js';
import { expectRejection } from '../../support/processes/local-cluster.js';

const CLI = join(projectRoot(), 'dist/tui/main.js');
const MINUTE_MS = 60_000;

const runNode = (args: readonly string[], cwd?: string) => promisify(execFile)(process.execPath, args, { cwd });

describe('skipping time', function () {
  this.timeout(240_000);
  let testCluster: TestCluster;
  let client: Cluster;

  before(async () => {
    testCluster = await startTestCluster({ faults: true, settings: { cache_flush_ms: 60_000 } });
    client = await testCluster.connect({ timeout_ms: 30_000 });
  });
  after(() => testCluster?.close());

  /** Leaves the key's only current value in the caches of `node` and its backup replica. */
  async function setInMemory(key: string, expire_ms: number, node: string): Promise<void> {
    await client.cache().set(key, 1, { expire_ms, durability: 'memory', node });
  }

  it('ends each skipped duration when it is due, and not before', async () => {
    const probes = new Map<string, () => Promise<boolean>>();
    const listEnded = async () => {
      const ended: string[] = [];
      for (const [duration, hasEnded] of probes) if (await hasEnded()) ended.push(duration);
      return ended;
    };
    try {
      for (const [duration, start] of Object.entries(SKIPPED_DURATIONS))
        probes.set(duration, await start(client, `case-${probes.size}`));
      await testCluster.advance('50m');
      expect(await listEnded()).to.deep.equal([]);
      await testCluster.advance('20m');
      expect(await listEnded()).to.deep.equal([...probes.keys()]);
    } finally {
      await Promise.all(openBullMQObjects.splice(0).map((object) => object.close()));
    }
  });

  it('ends a duration that is exactly as long as the skip', async () => {
    for (const ms of [30, 5000, HOUR_MS, 30, 5000, HOUR_MS]) {
      await client.queue('exact').produce(ms, { delay_ms: ms });
      await setInMemory('exact', ms, 'n1');
      await testCluster.advance(ms);
      expect(await client.cache().get('exact', { node: 'n1' })).to.equal(undefined);
      expect((await client.queue('exact').dequeue())?.body).to.equal(ms);
    }
  });

  it('shortens the TTL of a cached key that has not expired', async () => {
    await setInMemory('later', 3 * HOUR_MS, 'n2');
    await testCluster.advance('1h');
    expect(Math.round(((await client.cache().ttl('later')) ?? 0) / HOUR_MS)).to.equal(2);
  });

  it('finishes due work that needs many log entries, and work that it causes', async () => {
    const jobs = client.queue('many');
    for (let i = 0; i < 20; i++) {
      await jobs.produceMany(Array(1000).keys(), { delay_ms: HOUR_MS });
      await jobs.produceMany(Array(250).keys(), { delay_ms: 10 * MINUTE_MS, expire_ms: MINUTE_MS });
    }
    await testCluster.advance('1h');
    expect(await jobs.counts()).to.include({ ready: 20_000, delayed: 0 });
  });

  it('follows the rule for missed runs of a cron schedule, and plans its next run', async () => {
    const [once, skip] = [client.queue('once'), client.queue('skip')];
    await once.schedule('s', 1, { cron: '0 3 * * *' });
    await skip.schedule('s', 1, { cron: '0 3 * * *', missed: 'skip' });
    for (const days of [1, 2]) {
      await testCluster.advance('7d');
      expect([await once.size(), await skip.size()]).to.deep.equal([days, 0]);
      expect((await once.schedules())[0]?.next_ms).to.be.a('number');
    }
  });

  it('wakes a BullMQ worker of this process that has reached its limiter', async () => {
    const backend = createBullMQBackend(client);
    const options = { connection: {}, limiter: { max: 1, duration: HOUR_MS }, maximumRateLimitDelay: HOUR_MS };
    const queue = new Queue('limited', { connection: {} }, backend);
    await queue.addBulk([1, 2, 3].map((data) => ({ name: 'job', data })));
    const worker = new Worker('limited', async () => {}, options, backend);
    try {
      await once(worker, 'completed');
      await testCluster.advance('40m');
      expect(await queue.getWaitingCount()).to.equal(2);
      await Promise.all([
        once(worker, 'completed', { signal: AbortSignal.timeout(30_000) }),
        testCluster.advance('40m'),
      ]);
      expect(await queue.getWaitingCount()).to.equal(1);
    } finally {
      await Promise.all([worker.close(), queue.close()]);
    }
  });

  it('keeps sessions, locks and jobs in flight, and reports no wrong clock', async () => {
    const hold = await client.lock('kept').acquire({ hold_ms: HOUR_MS });
    await client.queue('kept').produce(1);
    const [message] = await client.queue('kept').consume({ visibility_ms: HOUR_MS });
    await testCluster.advance('3650d');
    expect(await client.lock('kept').holders()).to.have.length(1);
    expect(await message?.ack()).to.deep.equal({ late: false });
    await hold.release();
    for (const node of testCluster.nodes)
      expect(((await client.admin('status', null, { node })).value as NodeState).clocks).to.equal(null);
  });

  it('adds up concurrent skips', async () => {
    await client.cache().set('sum', 1, { expire_ms: 10 * HOUR_MS });
    await Promise.all([1, 2, 3].map((hours) => testCluster.advance(hours * HOUR_MS)));
    expect(Math.round(((await client.cache().ttl('sum')) ?? 0) / HOUR_MS)).to.equal(4);
  });

  for (const [fail, repair] of [
    ['kill', 'start'],
    ['stop', 'start'],
    ['pause', 'resume'],
    ['partition', 'heal'],
  ] as const)
    it(`skips once if a leader with an unflushed key misses the skip after ${fail}(), and then leads again`, async () => {
      const node = await testCluster.leaderOfKey(fail);
      await setInMemory(fail, HOUR_MS, node);
      await client.queue(fail).produce(1, { delay_ms: 5 * HOUR_MS });
      await testCluster[fail](node);
      await testCluster.advance('2h');
      expect(await client.cache().get(fail)).to.equal(undefined);
      await testCluster[repair](node);
      await runNode([CLI, '--data', testCluster.folder, 'health', '--safe', '--wait', '60s']);
      // The node can have regained the leadership by itself.
      await client.admin('transfer', { group: client.groupOf(fail), to: node }).catch(() => {});
      await testCluster.advance('1h');
      const [job] = await client.queue(fail).peek({ state: 'delayed' });
      expect(Math.round((job?.until_ms ?? 0) / HOUR_MS)).to.equal(2);
    });

  it('rejects an invalid duration', async () => {
    for (const ms of [-1, 1.5, '15', Number.POSITIVE_INFINITY, undefined])
      await expectRejection(testCluster.advance(ms as number), 'INVALID');
  });

  it('skips nothing without a majority', async () => {
    await client.cache().set('majority', 1, { expire_ms: HOUR_MS });
    for (const node of ['n1', 'n2']) await testCluster.stop(node);
    const failure = await runNode([
      CLI,
      '--data',
      testCluster.folder,
      'advance',
      '1d',
      '--timeout',
      '1s',
      '--json',
    ]).catch((error) => error);
    expect(JSON.parse(failure.stdout).error).to.include({ code: 'TIMEOUT', definite: true });
    await Promise.all(['n1', 'n2'].map(testCluster.start));
    await testCluster.advance(0);
    expect(await client.cache().get('majority')).to.equal(1);
  });

  it('keeps the skipped time after a restart, and on a node that replaces the only one', async () => {
    await using single = await startTestCluster({ nodes: 1 });
    const jobs = (await single.connect({ timeout_ms: 30_000 })).queue('jobs');
    const start_at = Date.now() + 10 * HOUR_MS;
    await jobs.schedule('s', 1, { every_ms: HOUR_MS, start_at });
    const hoursLeft = async () => Math.round(((await jobs.schedules())[0]?.next_ms ?? 0) / HOUR_MS);
    await single.advance('3h');
    await single.kill('n1');
    await single.start('n1');
    expect(await hoursLeft()).to.equal(7);
    await single.add();
    await single.remove('n1');
    await single.advance('3h');
    expect(await hoursLeft()).to.equal(4);
  });

  describe('the command', () => {
    let directory = '';
    before(() => {
      directory = mkdtempSync(join(tmpdir(), 'advance-'));
    });
    after(() => rmSync(directory, { recursive: true, force: true }));

    it('runs in a batch with a temporary cluster', async () => {
      const steps = ['write cart 1 --expire 15m', 'read cart', 'advance 15m', '{ run: read cart, expect: null }'];
      const file = join(directory, 'batch.yaml');
      writeFileSync(file, `version: 1\ntemp: true\nsteps: [${steps.join(', ')}]\n`);
      await runNode([CLI, 'run', file]);
    });

    it('moves the next runs that `schedule` prints', async () => {
      await using single = await startTestCluster({ nodes: 1 });
      await single.advance('100d');
      for (const timing of [
        ['--every', '1m'],
        ['--cron', '* * * * *'],
      ]) {
        const { stdout } = await runNode([
          CLI,
          '--data',
          single.folder,
          'schedule',
          'q',
          's',
          '1',
          ...timing,
          '--json',
        ]);
        const [first] = JSON.parse(stdout).result.next;
        expect(Math.round((Date.parse(first) - Date.now()) / (24 * HOUR_MS))).to.equal(100);
      }
    });

    it('is refused by a local cluster that keeps its data, even with --faults', async () => {
      const [address] = await findFreeAddresses(1);
      const config = join(directory, 'local.yaml');
      writeFileSync(config, `version: 1\ncluster: kept\ndata: ./data\nnodes: { n1: "${address}" }\n`);
      const cli = [CLI, '--config', config];
      await runNode([...cli, 'up', '--faults']);
      try {
        for (const selected of [cli, [CLI, '--connect', address as string]]) {
          const failure = await runNode([...selected, 'advance', '1d', '--json']).catch((error) => error);
          expect(JSON.parse(failure.stdout).error).to.include({ code: 'NOT_TEMPORARY', definite: true });
        }
      } finally {
        await runNode([...cli, 'down']);
      }
    });
  });

  describe("the manual's scheduler.test.mjs", () => {
    const page = readFileSync(join(projectRoot(), 'protocol/client/docs/testing.md'), 'utf8');
    const example = /^```javascript\n(.*?)^```/ms.exec(page.slice(page.indexOf('scheduler.test.mjs')))?.[1] ?? '';
    const [, sinonClock] = /`(const clock = sinon.*?)`/.exec(page) ?? [];
    const withSinon = `import sinon from 'sinon';\n${example}`
      .replace(/mock\.timers\.enable.*/, `${sinonClock};`)
      .replace('mock.timers.tick', 'clock.tick');
    let project = '';
    before(() => {
      project = createExampleProject(['bullmq', 'sinon']);
    });
    after(() => rmSync(project, { recursive: true, force: true }));

    for (const [timers, source] of Object.entries({ 'node:test': example, sinon: withSinon }))
      it(`passes with the fake Date of ${timers}`, async () => {
        writeFileSync(join(project, 'scheduler.test.mjs'), source);
        const { stdout } = await runNode(['--test', '--test-reporter=tap', 'scheduler.test.mjs'], project);
        expect(stdout).to.include('# pass 1');
      });
  });
});
