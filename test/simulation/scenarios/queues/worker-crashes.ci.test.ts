/**
 * Tests queue behaviour when workers die or all nodes stop, with the real client library and simulated network and
 * restarts.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const SESSION_TTL_MS = 2000;
const HOUR_MS = 3_600_000;

/**
 * Disables the worker's SIGINT and SIGTERM handlers. A simulated worker never exits, so it would leak them on the test
 * process.
 */
const NO_SIGNAL_HANDLERS = { signals: false };

describe('jobs after worker crashes and downtime', () => {
  let cluster: SimulatedCluster;
  let producer: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    producer = await cluster.result(cluster.client('producer'));
    await cluster.result(producer.queue('warm').enqueue(0));
  });

  afterEach(() => cluster.closeWorkers());

  const peekJobs = async (state: '' | 'dead') => {
    const { value } = await cluster.result(producer.read('queue.peek', [state, 9, 0, 100], { queue: 'jobs' }));
    return value.map(([, is, , deliveries, failures]) => ({ is, deliveries, failures }));
  };

  it('delivers a job to the live worker without counting a failure, after several idle workers have died', async () => {
    for (let i = 0; i < 8; i++) {
      const idle = await cluster.result(cluster.client(`idle${i}`, { ttl_ms: SESSION_TTL_MS + 500 * i }));
      void idle.queue('jobs').work(() => {}, NO_SIGNAL_HANDLERS);
      await cluster.advance(100);
    }
    const survivor = await cluster.result(cluster.client('living'));
    let failures: number | undefined;
    void survivor.queue('jobs').work((_, task) => {
      failures = task.failures;
    }, NO_SIGNAL_HANDLERS);
    await cluster.advance(100);
    for (let i = 0; i < 8; i++) cluster.killClient(`idle${i}`);
    await cluster.result(producer.queue('jobs').produce('job'));
    await cluster.until(() => failures !== undefined, 30_000);
    expect(failures).to.equal(0);
  });

  it('dead-letters a poison message that kills its workers, and completes the jobs delivered with it', async () => {
    await cluster.result(producer.queue('jobs').produceMany(['a', 'b', 'poison', 'c', 'd']));
    const done = new Set<string>();
    for (let i = 0; i < 12 && (await peekJobs('')).some(({ is }) => is !== 'dead'); i++) {
      const name = `worker${i}`;
      const worker = await cluster.result(cluster.client(name, { ttl_ms: SESSION_TTL_MS }));
      let isDead = false;
      void worker.queue<string>('jobs').work(
        async (job) => {
          if (job === 'poison') {
            isDead = true;
            cluster.killClient(name);
            await new Promise(() => {});
          }
          done.add(job);
        },
        { ...NO_SIGNAL_HANDLERS, concurrency: 5 },
      );
      await cluster.until(() => isDead || done.size === 4, 30_000).catch(() => undefined);
      await cluster.advance(2 * SESSION_TTL_MS);
    }
    expect([...done]).to.have.members(['a', 'b', 'c', 'd']);
    expect(await peekJobs('')).to.deep.equal([{ is: 'dead', deliveries: 6, failures: 5 }]);
  });

  it("counts the downtime of all nodes towards a job's delay", async () => {
    await cluster.result(producer.queue('jobs').produce('in two hours', { delay_ms: 2 * HOUR_MS }));
    for (const [hours, size] of [
      [1, 0],
      [1, 1],
    ] as const) {
      for (const id of cluster.ids) cluster.cutPower(id);
      cluster.skipWallTime(hours * HOUR_MS);
      cluster.start(...cluster.ids);
      await cluster.result(producer.queue('other').enqueue(0));
      await cluster.advance(STEP_TIMEOUT_MS);
      expect(await cluster.result(producer.queue('jobs').size())).to.equal(size);
    }
  });
});
