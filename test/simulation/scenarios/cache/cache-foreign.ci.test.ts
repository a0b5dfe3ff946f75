/** Tests which copies a shard grants to a cache that follows only the wire specification of release 0.2.0. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { CACHE_SESSION_TTL_MS, HELD_LINE_STATE, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, STEP_TIMEOUT_MS, waitForConvergence } from '../scenario-helpers.js';
import { ForeignCache } from './cache-foreign.js';

const KEY = 'city';
const LONG_TTL_MS = 20_000;
/** The log entry version of release 0.5.0, which grants copies to every session. */

describe('a cache of another implementation', () => {
  let cluster: SimulatedCluster;
  let writer: Cluster;

  /** Starts a cluster in which n1 leads `c` and n2 the only shard. */
  async function start(): Promise<void> {
    cluster = new SimulatedCluster(1, { shards: 1 });
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    await makeLeader(cluster, 'n2', 's0');
    await cluster.until(() => cluster.ids.every((id) => cluster.node(id).cache.backupNode !== ''), STEP_TIMEOUT_MS);
    writer = await cluster.result(cluster.client('writer'));
    await timeWrite('Bern');
  }

  /** Returns the simulated duration of a write, in ms. */
  async function timeWrite(value: string): Promise<number> {
    const startedAt = cluster.time.now();
    await cluster.result(writer.cache().set(KEY, value, { durability: 'quorum', timeout_ms: 2 * LONG_TTL_MS }));
    return cluster.time.now() - startedAt;
  }

  /** Overwrites the key while the shard's recalls cannot reach the cache, and returns what the cache then reads. */
  async function readAfterMissedRecall(cache: ForeignCache): Promise<unknown> {
    cluster.network.block('n2', cache.name);
    await timeWrite('Graz');
    const read = cache.read(KEY);
    cluster.network.heal();
    return await cluster.result(read);
  }

  for (const [letter, mode] of Object.entries(TAKE_MODE)) {
    it(`reads no stale value after a missed recall if its TTL is long, in mode ${letter}`, async () => {
      await start();
      const cache = await ForeignCache.start(cluster, LONG_TTL_MS);
      const { id } = cache.client.session;
      expect(await cluster.result(cache.read(KEY, mode))).to.equal('Bern');
      expect(await readAfterMissedRecall(cache)).to.equal('Graz');
      expect(cache.grantCount).to.equal(0);
      expect(cache.client.session).to.include({ id, state: 'open' });
    });
  }

  it('keeps copies up to a TTL of 2,500 ms, and reads no stale value after a missed recall', async () => {
    await start();
    const cache = await ForeignCache.start(cluster, CACHE_SESSION_TTL_MS);
    for (let i = 0; i < 3; i++) await cluster.result(cache.read(KEY));
    expect(cache).to.include({ grantCount: 1, hitCount: 2 });
    expect(await readAfterMissedRecall(cache)).to.equal('Graz');
  });

  it("gets an owner's unflushed value with its version and lifetime, but no copy, from a TTL of 2,501 ms", async () => {
    await start();
    const client = await cluster.result(cluster.client('foreign', { ttl_ms: CACHE_SESSION_TTL_MS + 1 }));
    const written = await cluster.result(
      writer.cache({ durability: 'memory' }).set(KEY, 'Graz', { expire_ms: 60_000 }),
    );
    const { value } = await cluster.result(client.command('line.take', [TAKE_MODE.X, 0], { key: KEY }));
    const [grant, state, [bytes, version, lifetime_ms], backup] = value as ResultOf<'line.take'>;
    expect([grant, state, bytes, version, backup]).to.eql([0, HELD_LINE_STATE.S, encode('Graz'), written.version, 0]);
    expect(lifetime_ms).to.be.within(59_000, 60_100);
    expect(await waitForConvergence(cluster)).to.equal(true);
  });

  it('leaves the copies of other caches alone if its request for ownership cannot be granted', async () => {
    await start();
    const near = writer.nearCache();
    await cluster.result(near.get(KEY));
    const cache = await ForeignCache.start(cluster, LONG_TTL_MS);
    await cluster.result(cache.read(KEY, TAKE_MODE.X));
    await cluster.advance(200);
    expect(near.peek(KEY)).to.equal('Bern');
  });

  it('gets the value with the refusal to own a watched key', async () => {
    await start();
    await cluster.result(writer.cache().watch(KEY).ready);
    const cache = await ForeignCache.start(cluster, CACHE_SESSION_TTL_MS);
    expect(await cluster.result(cache.read(KEY, TAKE_MODE.X))).to.equal('Bern');
    expect(cache.grantCount).to.equal(0);
  });
});
