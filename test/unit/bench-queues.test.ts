/** The queues of `concord bench`: who gets what, and that nothing is missing in any of them. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { BenchQueues } from '../../tui/bench/bench-queues.js';

/** Queues in memory, and as many clients of them as a test wants. */
class Shelf {
  readonly queues = new Map<string, unknown[]>();
  /** Enqueues into it are refused. */
  refuses = '';
  /** By client. */
  readonly enqueued: number[] = [];

  of(name: string): unknown[] {
    const queue = this.queues.get(name) ?? [];
    this.queues.set(name, queue);
    return queue;
  }

  clients(count: number): Cluster[] {
    return Array.from({ length: count }, (_, client) => {
      const queue = (name: string) => ({
        enqueue: async (value: unknown) => {
          this.enqueued[client] = (this.enqueued[client] ?? 0) + 1;
          if (name === this.refuses) throw new ConcordError('QUEUE_FULL');
          return this.of(name).push(value);
        },
        dequeue: async () => this.of(name).shift(),
        size: async () => this.of(name).length,
      });
      return { queue, groupOf: (name: string) => `group of ${name}` } as unknown as Cluster;
    });
  }
}

describe('benchmark queues', () => {
  const sizes = ({ queues }: Shelf) => [...queues].map(([name, messages]) => [name, messages.length]);

  it('uses the default queue, or spreads the messages of every client evenly over several queues', async () => {
    const one = new Shelf();
    const standard = new BenchQueues(one.clients(2), 1, 10);
    await standard.fill(6);
    expect([sizes(one), standard.group]).to.deep.equal([[['default', 6]], 'group of default']);
    const many = new Shelf();
    const shared = new BenchQueues(many.clients(2), 3, 10);
    for (const enqueue of shared.enqueues) for (let i = 0; i < 6; i++) await enqueue();
    expect([sizes(many).sort(), shared.group]).to.deep.equal([
      [
        ['q0', 4],
        ['q1', 4],
        ['q2', 4],
      ],
      'group of q0',
    ]);
    expect(many.enqueued).to.deep.equal([6, 6]);
  });

  it('empties every queue completely, and can fill the queues again', async () => {
    const shelf = new Shelf();
    const queues = new BenchQueues(shelf.clients(2), 3, 10);
    for (const count of [10, 500]) {
      await queues.fill(count);
      await queues.drain();
      expect(sizes(shelf).map(([, size]) => size)).to.deep.equal([0, 0, 0]);
    }
  });

  it('rejects a queue that already contains messages', async () => {
    const shelf = new Shelf();
    shelf.of('q2').push('theirs');
    const error = await new BenchQueues(shelf.clients(1), 3, 10).assertEmpty().catch((caught) => caught);
    expect(error).to.include({ code: 'INVALID' });
    expect(error.message).to.contain('queue q2 holds 1 messages');
  });

  it('detects a lost acknowledged message in any queue', async () => {
    const shelf = new Shelf();
    const queues = new BenchQueues(shelf.clients(2), 3, 10);
    await queues.fill(30);
    await queues.check();
    // What is too much elsewhere does not make up for it.
    shelf.of('q0').push('twice');
    shelf.of('q1').shift();
    const error = await queues.check().catch((caught) => caught);
    expect(error).to.include({ code: 'INTERNAL' });
    shelf.of('q0').pop();
    expect(await queues.drain().catch(({ message }) => message)).to.contain(
      'queue q1 holds 9 messages, but 10 were enqueued',
    );
  });

  it('tolerates at most as many missing messages as there were failed enqueues', async () => {
    const shelf = new Shelf();
    const queues = new BenchQueues(shelf.clients(1), 2, 10);
    shelf.refuses = 'q1';
    await queues.fill(10).catch(() => {});
    expect(await queues.check().catch(({ code }) => code)).to.equal('INTERNAL');
    queues.recordFailures(5);
    await queues.check();
    shelf.refuses = '';
    await queues.fill(10);
    await queues.check();
    shelf.of('q0').splice(0, 6);
    expect(await queues.check().catch(({ code }) => code), 'and no more').to.equal('INTERNAL');
  });
});
