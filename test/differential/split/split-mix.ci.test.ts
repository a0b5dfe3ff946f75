/** Tests the split of a shard with a few seeds, and at a limit. */
import { expect } from 'chai';
import { QUEUE_LIMITS } from '../../../node/services/queues/core/limits.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { shardOf } from '../../../protocol/schema/shards.js';
import { ReplicaPair } from '../replica-pair.js';
import { ShardDriver } from '../restore/shard-driver.js';
import { runSplitMix, useSplitter } from './split-mix.js';

describe('the split of a shard', function () {
  this.timeout(60_000);
  const split = useSplitter();

  for (const seed of [1, 2, 3, 4])
    it(`keeps each queue and key unchanged in its own shard only (seed ${seed})`, () => runSplitMix(seed, split));

  it('fails if a new shard would have to drop job events', async () => {
    const shard = new ShardDriver(new ReplicaPair('s0', { queue: { ...QUEUE_LIMITS, job_events_bytes_max: 1 << 30 } }));
    const queue = Array.from({ length: 999 }, (_, i) => `q${i}`).find((name) => shardOf(name, 32) === 31) as string;
    shard.setClock(1_800_000_000_000);
    shard.send('queue.configure', [[['keep_ms', 60_000]]], queue);
    shard.pair.withoutComparing(() => {
      const { events } = shard.queues.lifecycle;
      const at = { time: 0, date: shard.wall, hasTimestamp: true, rulesVersion: shard.pair.rulesVersion };
      for (let i = 0; i < 1025; i++) events.record(queue, 1, 'progress', encode(Buffer.alloc(1 << 16)), at);
    });
    const message = await split(shard.pair, 32).catch((error: Error) => error.message);
    expect(message).to.match(/s31 would have \d+ of queue_event_bytes, above its limit of 67108864\. Nothing was/);
  });
});
