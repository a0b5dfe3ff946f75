/** The queues of a benchmark. They hold only its messages, so it can check that no acknowledged message is lost. */
import type { Cluster, Queue } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { DEFAULT_QUEUE } from '../../../../protocol/schema/operations.js';
import { CallPipeline } from '../measurement/pipeline.js';

const FILL_AND_DRAIN_DEPTH = 256;

export class BenchQueues {
  readonly group: string;
  /** One enqueue function per client. Each writes to the queues round-robin. */
  readonly enqueueCalls: readonly (() => Promise<number>)[];
  readonly #queues: readonly BenchQueue[];

  /** Uses the queue `default` if `count` is 1, and otherwise `q0`, `q1` and so on. `size` is in bytes per message. */
  constructor(clients: readonly Cluster[], count: number, size: number) {
    const names = count === 1 ? [DEFAULT_QUEUE] : Array.from({ length: count }, (_, i) => `q${i}`);
    const queues = names.map((name) => new BenchQueue(name, clients, Buffer.alloc(size, 'x')));
    this.group = clients[0]?.groupOf(names[0] ?? '') ?? '';
    this.#queues = queues;
    this.enqueueCalls = clients.map((_, client) => {
      let next = client;
      return () => (queues[next++ % count] as BenchQueue).enqueue(client);
    });
  }

  /** @throws ConcordError INVALID if a queue holds messages, because the benchmark would consume them */
  async assertEmpty(): Promise<void> {
    for (const queue of this.#queues) await queue.assertEmpty();
  }

  fill(count: number): Promise<void> {
    return new CallPipeline({ calls: this.enqueueCalls, depth: FILL_AND_DRAIN_DEPTH, calls_max: count }).finish();
  }

  /** Records failed enqueues. Each queue can then lack that many messages without failing the check. */
  recordFailures(enqueues: number): void {
    for (const queue of this.#queues) queue.failedEnqueues += enqueues;
  }

  /** @throws ConcordError INTERNAL if a queue has lost an acknowledged message */
  async check(): Promise<void> {
    for (const queue of this.#queues) await queue.checkMessageCount();
  }

  /** Checks that no queue has lost a message, and then empties the queues. @throws ConcordError */
  async drain(): Promise<void> {
    for (const queue of this.#queues) await queue.drain();
  }
}

class BenchQueue {
  /** Enqueues started minus messages removed, which is an upper bound on the queue's size. */
  size_max = 0;
  /** Number of failed enqueues, whose messages may be missing from the queue. */
  failedEnqueues = 0;
  readonly #name: string;
  readonly #message: Buffer;
  readonly #handlesByClient: readonly Queue[];

  constructor(name: string, clients: readonly Cluster[], message: Buffer) {
    this.#name = name;
    this.#message = message;
    this.#handlesByClient = clients.map((client) => client.queue(name));
  }

  enqueue(client: number): Promise<number> {
    this.size_max++;
    return (this.#handlesByClient[client] as Queue).enqueue(this.#message);
  }

  async assertEmpty(): Promise<void> {
    const size = await this.#readSize();
    if (size === 0) return;
    const message = `queue ${this.#name} holds ${size} messages, which the benchmark would consume: empty it first`;
    throw new ConcordError('INVALID', message, { definite: true });
  }

  async checkMessageCount(): Promise<number> {
    const size = await this.#readSize();
    if (size >= this.size_max - this.failedEnqueues && size <= this.size_max) return size;
    const message = `message count mismatch: queue ${this.#name} holds ${size} messages, but ${this.size_max} were enqueued, of which ${this.failedEnqueues} may have failed`;
    throw new ConcordError('INTERNAL', message);
  }

  async drain(): Promise<void> {
    const size = await this.checkMessageCount();
    const calls = this.#handlesByClient.map((handle) => () => handle.dequeue());
    await new CallPipeline({ calls, depth: FILL_AND_DRAIN_DEPTH, calls_max: size }).finish();
    this.size_max -= size;
  }

  async #readSize(): Promise<number> {
    return (await this.#handlesByClient[0]?.size()) ?? 0;
  }
}
