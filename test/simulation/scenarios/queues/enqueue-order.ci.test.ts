/** Tests that commands to one queue run in call order, however the client batches them. */
import { expect } from 'chai';
import { QUEUE_LIMITS } from '../../../../node/services/queues/core/limits.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { patch } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';

const QUEUE_CAPACITY = 1100;

describe('synchronously issued calls to a nearly full queue', () => {
  const { messages_max } = QUEUE_LIMITS;
  let cluster: SimulatedCluster;
  let client: Cluster;
  const collectOutcomes = (calls: Promise<unknown>[]) =>
    cluster.result(Promise.all(calls.map((call) => call.catch(({ code }: ConcordError) => code))));

  beforeEach(async () => {
    patch(QUEUE_LIMITS, { messages_max: QUEUE_CAPACITY });
    cluster = await startCluster({ nodeIds: ['n1'] });
    client = await cluster.result(cluster.client('a'));
  });

  afterEach(() => patch(QUEUE_LIMITS, { messages_max }));

  const fillQueue = (freeSlots: number) =>
    collectOutcomes(Array.from({ length: QUEUE_CAPACITY - freeSlots }, () => client.queue().enqueue(0)));

  it('accepts the earliest enqueues, even if they are split across several batch commands', async () => {
    await fillQueue(500);
    const ids = await collectOutcomes(Array.from({ length: 1200 }, (_, n) => client.queue().enqueue(n)));
    expect(ids).to.deep.equal(Array.from({ length: 1200 }, (_, n) => (n < 500 ? 601 + n : 'QUEUE_FULL')));
  });

  it('executes batched `enqueue` calls before a `produce` and a `purge` that were called after them', async () => {
    await fillQueue(2);
    const queue = client.queue();
    const calls = [queue.enqueue(1), queue.enqueue(2), queue.enqueue(3), queue.produce(4), queue.purge()];
    expect(await collectOutcomes(calls)).to.deep.equal([1099, 1100, 'QUEUE_FULL', 'QUEUE_FULL', QUEUE_CAPACITY]);
  });

  it('runs an ack in call order between enqueues, even through another queue handle', async () => {
    await fillQueue(0);
    const [first, second] = await cluster.result(client.queue('').consume({ n: 2 }));
    const queue = client.queue();
    const ack = (message: typeof first) => Promise.resolve(message?.ack()).then(() => 'acked');
    const calls = [queue.enqueue(1), ack(first), queue.enqueue(2), queue.enqueue(3), ack(second), queue.produce(4)];
    const produced = { id: 1102, duplicate: false };
    expect(await collectOutcomes(calls)).to.deep.equal(['QUEUE_FULL', 'acked', 1101, 'QUEUE_FULL', 'acked', produced]);
  });
});
