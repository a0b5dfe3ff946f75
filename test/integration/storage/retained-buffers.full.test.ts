/**
 * Tests that small data retains no more than its own memory, in a real node and in its client. Node.js allocates small
 * buffers from a shared pool, and one retained slice keeps the whole pool alive, outside every budget.
 */
import { Queue, Worker } from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/index.js';
import type { MetricName, MetricRow } from '../../../protocol/schema/metrics.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { liveBufferBytesOf, liveBufferFlags, ownLiveBufferBytes } from '../../support/processes/live-buffers.js';

const ROUNDS = 64;
/** A quarter of a pool. The rest is room for buffers whose number does not depend on the data. */
const UNCOUNTED_BYTES_PER_ROUND_MAX = 16 << 10;
const BUDGET_METRICS: readonly MetricName[] = [
  'dirty_bytes',
  'log_cache_bytes',
  'message_bodies_bytes',
  'message_index_bytes',
];
const HOUR_MS = 3_600_000;
const VALUE = { bytes: Buffer.alloc(100, 1) };
const MEMORY = { durability: 'memory' } as const;

/** Runs one round. The application keeps the result. */
type Round = (name: string, i: number) => Promise<unknown>;
interface Workload {
  readonly store: Round;
  /** Reads what `store` has left, once that is only on disk. */
  readonly read?: Round;
}

async function deliverOne(client: Cluster, queue: string, options = {}) {
  await client.queue(queue).produce(VALUE, options);
  const [message] = await client.queue(queue).consume({ visibility_ms: HOUR_MS });
  if (message === undefined) throw new Error(`queue ${queue} has delivered no job`);
  return message;
}

/** Leaves a call waiting until its client closes. */
function leaveWaiting(call: Promise<unknown>): void {
  call.catch(() => {});
}

const WORKLOADS: Record<string, (client: Cluster, resources: AsyncDisposableStack) => Workload> = {
  schedules: (client) => ({
    store: (name) => client.queue(name).schedule('hourly', VALUE, { every_ms: HOUR_MS }),
    read: (name) => client.queue(name).schedules(),
  }),
  'jobs in flight with headers, state and logs': (client) => ({
    async store(name) {
      const message = await deliverOne(client, name, { headers: { tenant: 'a' }, dedup: name });
      await message.save({ VALUE });
      await message.log('started');
      return message;
    },
    read: async (name) => Promise.all((await client.queue(name).peek()).map(({ id }) => client.queue(name).get(id))),
  }),
  'completed jobs with results and events': (client) => ({
    async store(name) {
      await client.queue(name).settings({ keep_ms: HOUR_MS, lifecycle_events: true });
      await (await deliverOne(client, name)).ack({ result: VALUE });
      await client.queue(name).emit(VALUE);
    },
    read: (name) => client.queue(name).completed(),
  }),
  'running handlers with steps and progress': (client, resources) => ({
    async store(name) {
      const { promise, resolve } = Promise.withResolvers<unknown>();
      await client.queue(name).settings({ keep_ms: HOUR_MS });
      await client.queue(name).produce(VALUE);
      const stop = Promise.withResolvers<void>();
      resources.defer(stop.resolve);
      const worker = client.queue(name).work(
        async (_, task) => {
          await task.step('first', () => VALUE);
          await task.progress(VALUE);
          resolve(task);
          await stop.promise;
        },
        { signals: false },
      );
      leaveWaiting(worker);
      return await promise;
    },
  }),
  'results of children': (client) => ({
    async store(name) {
      await client.flow({ queue: `parent{${name}}`, body: VALUE, children: [{ queue: `{${name}}`, body: VALUE }] });
      const [child] = await client.queue(`{${name}}`).consume();
      await child?.ack({ result: VALUE });
    },
  }),
  'BullMQ jobs': (client, resources) => {
    const backend = createBullMQBackend(client);
    const queue = resources.adopt(new Queue('mail', { connection: {} }, backend), (open) => open.close());
    const worker = resources.adopt(new Worker('mail', null, { connection: {} }, backend), (open) => open.close(true));
    // BullMQ would print the connection errors of the restart.
    queue.on('error', () => {});
    worker.on('error', () => {});
    return {
      async store(name) {
        await queue.add('welcome', { name }, { jobId: name });
        const job = await worker.getNextJob(name);
        await job.updateProgress({ name });
        await job.log(name);
        await job.moveToCompleted({ name }, name, false);
        return job;
      },
      read: (name) => Promise.all([queue.getJob(name), queue.getJobLogs(name)]),
    };
  },
  keys: (client) => ({
    store: (name) => client.cache().set(name, VALUE),
    read: (name) => client.cache().get(name),
  }),
  'cache lines and counters': (client) => ({
    async store(name) {
      await client.cache().set(name, VALUE, MEMORY);
      await client.cache().increment(`${name}-count`, 1, MEMORY);
      return await client.cache().get(name, { node: 'n1' });
    },
  }),
  'a near cache': (client) => {
    const near = client.nearCache();
    return {
      async store(name) {
        await near.set(name, VALUE, MEMORY);
        await near.increment(`${name}-count`, 1, MEMORY);
        return await near.get(name);
      },
    };
  },
  'registered keys': (client) => ({ store: (name) => client.cache().register(name, VALUE) }),
  'watches with unread events': (client) => ({
    async store(name) {
      await client.cache().set(name, 0);
      const watch = client.cache().watch(name);
      await watch.next();
      await client.cache().set(name, VALUE);
      return watch;
    },
  }),
  'subscriptions to job events': (client) => ({
    async store(name) {
      const { promise, resolve } = Promise.withResolvers<unknown>();
      await client.queue(name).settings({ keep_ms: HOUR_MS });
      await client.queue(name).listen(resolve);
      await (await deliverOne(client, name)).ack({ result: VALUE });
      return await promise;
    },
  }),
  'held and awaited locks': (client) => ({
    async store(name) {
      const lock = await client.lock(name).acquire();
      leaveWaiting(client.lock(name).acquire({ wait_ms: HOUR_MS }));
      return lock;
    },
  }),
  'waiting consumers': (client) => ({
    store: async (name) => leaveWaiting(client.queue(name).consume({ wait_ms: HOUR_MS })),
  }),
  elections: (client) => ({ store: (name) => client.election(name).campaign(VALUE) }),
  files: (client) => ({
    store: (name) => client.files.put(name, VALUE.bytes, { metadata: { name } }),
    read: async (name) => [await client.files.stat(name), await client.files.get(name).toArray()],
  }),
  'ranges of a large file': (client) => ({
    async store(_, i) {
      if (i === 0) await client.files.put('large', Buffer.alloc(200_000));
      return await client.files.get('large', { start: i, end: i + 100 }).toArray();
    },
  }),
};

async function countedBytesOf(client: Cluster): Promise<number> {
  let bytes = 0;
  for (const name of BUDGET_METRICS) {
    const { value } = await client.admin('metrics', { pattern: `concord_${name}` }, { node: 'n1' });
    for (const [, , level] of value as readonly MetricRow[]) bytes += level;
  }
  return bytes;
}

/** Returns the buffer memory that each round leaves in the client, and in the node beyond what its budgets count. */
async function measureRounds(cluster: TestCluster, client: Cluster, round: Round) {
  const kept: unknown[] = [];
  const run = async (i: number) => {
    kept.push(await round(`name${i}`, i));
    // These responses use up a pool on both sides, and store nothing.
    await Promise.all(Array.from({ length: 4 }, () => client.queue('large').peek()));
  };
  const measure = async () => ({
    node: (await liveBufferBytesOf(cluster.node('n1'), cluster.directory)) - (await countedBytesOf(client)),
    client: ownLiveBufferBytes(),
  });
  await run(0);
  const before = await measure();
  for (let i = 1; i <= ROUNDS; i++) await run(i);
  const after = await measure();
  // Without a later use, the collector could free the results before they are measured.
  expect(kept).to.have.length(ROUNDS + 1);
  return { node: (after.node - before.node) / ROUNDS, client: (after.client - before.client) / ROUNDS };
}

describe('small data between large requests', function () {
  this.timeout(120_000);

  for (const [subject, createWorkload] of Object.entries(WORKLOADS))
    it(`retains only its own memory for ${subject}`, async () => {
      const runtimeFlags = (_: string, directory: string) => liveBufferFlags(directory);
      await using cluster = await TestCluster.make({ nodes: 1, shards: 1, runtimeFlags });
      await cluster.start();
      const client = await cluster.client({ timeout_ms: 30_000 });
      await using resources = new AsyncDisposableStack();
      await client.queue('large').produce('x'.repeat(20_000));
      const { store, read } = createWorkload(client, resources);
      const phases = [await measureRounds(cluster, client, store)];
      if (read !== undefined) {
        await cluster.stop('n1');
        await cluster.start();
        phases.push(await measureRounds(cluster, client, read));
      }
      const highest = Math.max(...phases.flatMap(Object.values));
      expect(highest, JSON.stringify(phases)).to.be.below(UNCOUNTED_BYTES_PER_ROUND_MAX);
    });
});
