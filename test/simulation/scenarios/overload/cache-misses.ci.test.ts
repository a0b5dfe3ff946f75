import { expect } from 'chai';
import { DEFAULT_CACHE_SETTINGS } from '../../../../node/cache/node-cache.js';
import { startCluster } from '../scenario-helpers.js';

const WRITE_COUNT = 150;
const VALUE = Buffer.alloc(100_000);

describe('a node cache whose flushes wait for a slow disk', () => {
  it('serves a miss before that backlog, and returns the written values of evicted keys', async () => {
    const raft = { append_bytes_in_flight_max: 128 << 10, append_bytes_max: 128 << 10, run_bytes_max: 64 << 10 };
    const cache = { ...DEFAULT_CACHE_SETTINGS, bytes_max: 1 << 20 };
    const cluster = await startCluster({ shards: 1, raft, cache, segment_bytes: 8 << 20 });
    const client = (await cluster.result(cluster.client('a', { timeout_ms: 600_000 }))).cache<Buffer>({
      durability: 'memory',
    });
    const options = { node: 'n1' };
    await cluster.result(client.set('first', VALUE, options));
    for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms: 400 });
    const keys = Array.from({ length: WRITE_COUNT }, (_, i) => `page${i}`);
    await cluster.result(Promise.all(keys.map((key) => client.set(key, VALUE, options))));
    await cluster.advance(600);

    expect(await cluster.result(client.get('absent', { ...options, timeout_ms: 5000 }))).to.equal(undefined);
    const values = Promise.all(keys.map((key) => client.get(key, options)));
    expect((await cluster.result(values)).filter((value) => value?.equals(VALUE))).to.have.length(WRITE_COUNT);
  });
});
