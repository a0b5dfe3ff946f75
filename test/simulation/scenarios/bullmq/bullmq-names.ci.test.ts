/** Tests keys and locks whose names resemble those of the BullMQ backend. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { LINE_STATUS } from '../../../../protocol/schema/services/cache.js';
import { bullMQKeyOf, ORDER_LOCK } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCacheCluster } from '../cache/cache-fixture.js';

describe("names that resemble BullMQ's", () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
  });

  async function isCachedAfterRead(key: string): Promise<boolean> {
    await cluster.result(client.cache().set(key, 1, { durability: 'quorum' }));
    for (let read = 0; read < 2; read++) await cluster.result(client.cache().entry(key));
    const { value } = await cluster.result(client.read('line.find', [], { key }));
    const { owner, sharers } = LINE_STATUS.toFields(value as never);
    return owner > 0 || sharers.length > 0;
  }

  for (const kind of ['scheduler', 'deduplication'] as const) {
    it(`caches a key with the word ${kind} if its queue is missing or native`, async () => {
      await cluster.result(client.queue('{acme}native').produce(1));
      for (const queue of ['{acme}missing', '{bull}missing', '{acme}native'])
        expect(await isCachedAfterRead(bullMQKeyOf(queue, kind, 'id')), queue).to.equal(true);
    });

    it(`caches no ${kind} key of a queue that a backend has opened or fetched from`, async () => {
      await cluster.result(client.cache().set(bullMQKeyOf('{acme}opened', 'meta'), {}, { durability: 'quorum' }));
      await cluster.result(client.command('bullmq.work', [0, [], [['most', 1]]], { queue: '{{acme}:v2}fetched' }));
      for (const queue of ['{acme}opened', '{{acme}:v2}fetched'])
        expect(await isCachedAfterRead(bullMQKeyOf(queue, kind, 'id')), queue).to.equal(false);
    });
  }

  it('refuses the lock of the order fence, and grants a lock whose name only contains that name', async () => {
    const error = await cluster.result(
      client
        .lock(ORDER_LOCK)
        .acquire()
        .catch((reason) => reason),
    );
    expect(error).to.include({ code: 'INVALID', definite: true });
    expect(error.message).to.include('reserved');
    await cluster.result(client.lock(`${ORDER_LOCK}s`).acquire());
  });
});
