/** Tests the queues of `concord bench`: how messages are distributed, and the check for lost messages. */
import { expect } from 'chai';
import type { Queue } from '../../../../../protocol/client/index.js';
import type { Cluster } from '../../../../../protocol/client/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { BenchQueues } from '../../../../../tui/tools/bench/load/bench-queues.js';
import { stub } from '../../../../support/stub.js';

/** In-memory queues that any number of fake clients share. */
class FakeQueues {
  readonly messagesByQueue = new Map<string, unknown[]>();
  /** Name of the queue that rejects enqueues, or '' for none. */
  fullQueueName = '';
  readonly enqueueCountByClient: number[] = [];

  messagesOf(name: string): unknown[] {
    const queue = this.messagesByQueue.get(name) ?? [];
    this.messagesByQueue.set(name, queue);
    return queue;
  }

  createClients(count: number): Cluster[] {
    return Array.from({ length: count }, (_, client) => {
      const queue = <Job, Result>(name = '') =>
        stub<Queue<Job, Result>>({
          enqueue: async (value: unknown) => {
            this.enqueueCountByClient[client] = (this.enqueueCountByClient[client] ?? 0) + 1;
            if (name === this.fullQueueName) throw new ConcordError('QUEUE_FULL');
            return this.messagesOf(name).push(value);
          },
          dequeue: async () => {
            const body = this.messagesOf(name).shift();
            return body === undefined ? undefined : { id: 1, body: body as Job };
          },
          size: async () => this.messagesOf(name).length,
        });
      return stub<Cluster>({ queue, groupOf: (name?: string) => `group of ${name}` });
    });
  }
}

describe('benchmark queues', () => {
  const sizes = ({ messagesByQueue }: FakeQueues) =>
    [...messagesByQueue].map(([name, messages]) => [name, messages.length]);

  it('uses the default queue, or spreads the messages of every client evenly over several queues', async () => {
    const singleFake = new FakeQueues();
    const defaultQueue = new BenchQueues(singleFake.createClients(2), 1, 10);
    await defaultQueue.fill(6);
    expect([sizes(singleFake), defaultQueue.group]).to.deep.equal([[['default', 6]], 'group of default']);
    const multiFake = new FakeQueues();
    const shared = new BenchQueues(multiFake.createClients(2), 3, 10);
    for (const enqueue of shared.enqueueCalls) for (let i = 0; i < 6; i++) await enqueue();
    expect([sizes(multiFake).sort(), shared.group]).to.deep.equal([
      [
        ['q0', 4],
        ['q1', 4],
        ['q2', 4],
      ],
      'group of q0',
    ]);
    expect(multiFake.enqueueCountByClient).to.deep.equal([6, 6]);
  });

  it('empties every queue completely, and can fill the queues again', async () => {
    const fake = new FakeQueues();
    const queues = new BenchQueues(fake.createClients(2), 3, 10);
    for (const count of [10, 500]) {
      await queues.fill(count);
      await queues.drain();
      expect(sizes(fake).map(([, size]) => size)).to.deep.equal([0, 0, 0]);
    }
  });

  it('rejects a queue that already contains messages', async () => {
    const fake = new FakeQueues();
    fake.messagesOf('q2').push('theirs');
    const error = await new BenchQueues(fake.createClients(1), 3, 10).assertEmpty().catch((caught) => caught);
    expect(error).to.include({ code: 'INVALID' });
    expect(error.message).to.contain('queue q2 holds 1 messages');
  });

  it('detects a lost acknowledged message in any queue', async () => {
    const fake = new FakeQueues();
    const queues = new BenchQueues(fake.createClients(2), 3, 10);
    await queues.fill(30);
    await queues.check();
    // An extra message in another queue does not compensate for the lost message.
    fake.messagesOf('q0').push('twice');
    fake.messagesOf('q1').shift();
    const error = await queues.check().catch((caught) => caught);
    expect(error).to.include({ code: 'INTERNAL' });
    fake.messagesOf('q0').pop();
    expect(await queues.drain().catch(({ message }) => message)).to.contain(
      'queue q1 holds 9 messages, but 10 were enqueued',
    );
  });

  it('tolerates at most as many missing messages as there were failed enqueues', async () => {
    const fake = new FakeQueues();
    const queues = new BenchQueues(fake.createClients(1), 2, 10);
    fake.fullQueueName = 'q1';
    await queues.fill(10).catch(() => {});
    expect(await queues.check().catch(({ code }) => code)).to.equal('INTERNAL');
    queues.recordFailures(5);
    await queues.check();
    fake.fullQueueName = '';
    await queues.fill(10);
    await queues.check();
    fake.messagesOf('q0').splice(0, 6);
    expect(await queues.check().catch(({ code }) => code), 'and no more').to.equal('INTERNAL');
  });
});
