/** Tests that keys and files cannot take the disk space or the keys that queues need. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import { expect } from 'chai';
import { CACHE_LINE_LIMITS } from '../../../../node/services/cache/limits.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { makeLeader, waitForConvergence } from '../scenario-helpers.js';
import { collectWarnings } from '../sessions/long-running-fixture.js';

const DISK_BYTES = 8 << 20;
const SHARE_BYTES = DISK_BYTES / 8;
const KEY_BYTES_MAX = DISK_BYTES - 3 * SHARE_BYTES;
const VALUE_BYTES = 50_000;
const WRITES_MAX = 140;
const RETRY_MS = 10_000;
const QUORUM = { durability: 'quorum' } as const;

describe('the queue share', () => {
  const warnings = collectWarnings();
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function start(sizes: readonly number[], cache_keys_max = CACHE_LINE_LIMITS.cache_keys_max): Promise<void> {
    const limits = { cacheLines: { ...CACHE_LINE_LIMITS, cache_keys_max } };
    cluster = new SimulatedCluster(1, { nodeIds: sizes.map((_, i) => `n${i + 1}`), limits });
    for (const [i, size] of sizes.entries()) {
      const { faults } = cluster.disk(`n${i + 1}`);
      faults.total_bytes = size;
      faults.setFreeSpace(size);
    }
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a'));
  }

  const valueFor = (n: number) => Buffer.alloc(VALUE_BYTES, `${n} `);
  const set = (n: number) => client.cache({ durability: 'memory' }).set(`k${n}`, valueFor(n));
  const codeOf = (call: Promise<unknown>) =>
    call.then(
      () => 'ok',
      ({ code }: ConcordError) => code,
    );
  const outcomeOf = (call: Promise<unknown>) => cluster.result(codeOf(call));

  /** Offers more than the disk holds, and continues after refusals. Returns the number of accepted writes. */
  async function overfill(write: (n: number) => Promise<unknown>, writers = 1, code = 'NO_SPACE'): Promise<number> {
    const outcomes: string[] = [];
    let started = 0;
    const run = async () => {
      while (started < WRITES_MAX) {
        const outcome = await codeOf(write(started++));
        outcomes.push(outcome);
        // The chunks of refused uploads take a few seconds to be freed, in which the writers would use up all attempts.
        if (outcome !== 'ok' && writers > 1)
          await new Promise<void>((resolve) => cluster.time.schedule(RETRY_MS, resolve, null));
      }
    };
    await cluster.result(Promise.all(Array.from({ length: writers }, run)));
    await cluster.advance(3000);
    expect(new Set(outcomes.filter((outcome) => outcome !== 'OVERLOADED'))).to.have.all.keys('ok', code);
    return outcomes.filter((outcome) => outcome === 'ok').length;
  }

  async function expectRoomForJobs(): Promise<void> {
    for (let n = 0; n < SHARE_BYTES / 3 / VALUE_BYTES; n++) {
      await cluster.result(client.queue().enqueue(valueFor(n)));
      await cluster.advance(200);
    }
    await cluster.result(client.lock('deploy').acquire());
  }

  async function expectBullMQToWork(): Promise<void> {
    const { Queue, Worker } = loadBullMQ(cluster, client);
    const options = { connection: {}, prefix: 'shop' };
    let completed = 0;
    const worker = new Worker('mail', async () => completed++, options);
    const [queue, unused] = [new Queue('mail', options), new Queue('unused', options)];
    await cluster.result(unused.setGlobalRateLimit(100, 1000));
    await cluster.result(queue.setGlobalRateLimit(100, 1000));
    await cluster.result(queue.add('once', 'x'.repeat(VALUE_BYTES), { deduplication: { id: 'a', ttl: 60_000 } }));
    await cluster.result(queue.upsertJobScheduler('tick', { every: 1000 }));
    await cluster.until(() => completed >= 3, 10_000);
    expect(await cluster.result(queue.getWorkers())).to.have.lengthOf(1);
    await cluster.result(worker.close());
    expect(warnings).to.deep.equal([]);
  }

  async function expectLookalikesToFail(code: string): Promise<void> {
    for (const key of ['{app}page:meta:', '{bull}page:scheduler:1', '{app}page:client:1'])
      expect(await outcomeOf(client.cache().set(key, { title: 'a' }, QUORUM)), key).to.equal(code);
  }

  const WRITES: Record<string, (n: number) => Promise<unknown>> = {
    'memory writes': set,
    'quorum writes': (n) => client.cache().set(`k${n}`, valueFor(n), QUORUM),
    transactions: (n) => client.transaction((tx) => void tx.set(`k${n}`, valueFor(n))),
    uploads: (n) => client.files.put(`f${n}`, valueFor(n)),
    appends: (n) => client.files.append(`f${n % 100}`, valueFor(n)),
  };
  for (const [name, write] of Object.entries(WRITES))
    for (const [nodes, writers] of [
      [1, 1],
      [3, 50],
    ] as const)
      it(`remains after ${name} (nodes: ${nodes}, writers: ${writers})`, async () => {
        await start(Array<number>(nodes).fill(DISK_BYTES));
        expect((await overfill(write, writers)) * VALUE_BYTES).to.be.within(
          KEY_BYTES_MAX / 2,
          KEY_BYTES_MAX + SHARE_BYTES / 4,
        );
        await expectRoomForJobs();
      });

  it('remains after a burst of writes to keys that a cache owns', async () => {
    await start([DISK_BYTES, DISK_BYTES, DISK_BYTES]);
    const atNode = { node: 'n1' };
    for (let n = 0; n < WRITES_MAX; n++) await cluster.result(client.cache().get(`k${n}`, atNode));
    await overfill((n) => client.cache({ durability: 'memory' }).set(`k${n}`, valueFor(n), atNode), 50);
    await expectRoomForJobs();
  });

  it('remains on a majority if only the leader has a large disk', async () => {
    await start([1 << 30, DISK_BYTES, DISK_BYTES]);
    await overfill(set);
    await expectRoomForJobs();
  });

  it('stops no keys if only a minority has a small disk', async () => {
    await start([1 << 30, 1 << 30, DISK_BYTES]);
    for (let n = 0; n < WRITES_MAX; n++) await cluster.result(set(n));
  });

  it('lets existing keys change but not grow, until half of the share is used', async () => {
    await start([DISK_BYTES]);
    const cache = client.cache({ durability: 'memory' });
    await cluster.result(cache.increment('hits'));
    await overfill(set);
    expect(await outcomeOf(set(0))).to.equal('ok');
    expect(await outcomeOf(cache.increment('hits', 1000))).to.equal('ok');
    expect(await outcomeOf(cache.increment('misses'))).to.equal('NO_SPACE');
    expect(await outcomeOf(cache.set('k0', Buffer.alloc(VALUE_BYTES + 1)))).to.equal('NO_SPACE');
    await cluster.result(client.queue().enqueue(Buffer.alloc(SHARE_BYTES / 3)));
    await cluster.advance(3000);
    expect(await outcomeOf(cache.set('k0', 1, QUORUM))).to.equal('NO_SPACE');
    expect(await outcomeOf(client.queue().enqueue(1))).to.equal('ok');
  });

  it('reports what has stopped, and accepts keys again after deletions', async () => {
    await start([DISK_BYTES]);
    await overfill(set);
    expect(cluster.node('n1').state()).to.deep.include({ space: 'low', refused: ['keys', 'files'] });
    for (let n = 0; n < 20; n++) await cluster.result(client.cache().delete(`k${n}`));
    await cluster.until(() => cluster.node('n1').state().space === 'ok', 4000);
    await cluster.result(set(0));
  });

  it('holds the keys of new BullMQ queues, but no keys with similar names', async () => {
    await start([DISK_BYTES]);
    await overfill(set);
    await expectBullMQToWork();
    await expectLookalikesToFail('NO_SPACE');
  });

  it('lets BullMQ queues exceed the key limit of a shard by an eighth', async () => {
    await start([1 << 30, 1 << 30, 1 << 30], 80);
    expect(await overfill((n) => client.cache({ durability: 'memory' }).set(`k${n}`, n), 1, 'KEY_LIMIT')).to.equal(80);
    await expectBullMQToWork();
    await expectLookalikesToFail('KEY_LIMIT');
    const addQueueKey = (n: number) => client.transaction((tx) => void tx.set(`{shop}mail:deduplication:${n}`, '1'));
    expect(await overfill(addQueueKey, 1, 'KEY_LIMIT')).to.be.below(10);
    expect(await waitForConvergence(cluster)).to.equal(true);
  });
});
