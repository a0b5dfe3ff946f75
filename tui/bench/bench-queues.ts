/** The queues of a bench, with its messages in them and nobody else's: all that was acknowledged has to come out again. */
import type { Cluster, Queue } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { DEFAULT_QUEUE } from '../../protocol/operations.js';
import { CallPipeline } from './pipeline.js';

/** Commands under way while queues are filled or emptied. */
const FILL_AND_DRAIN_DEPTH = 256;

/** Queues that share a load evenly. */
export class BenchQueues {
  /** The group of the first one. */
  readonly group: string;
  /** Ways to enqueue a message, one a client: into one queue after the other. */
  readonly enqueues: readonly (() => Promise<number>)[];
  readonly #queues: readonly BenchQueue[];

  /** `count`: 1 is the queue `default`, more are `q0`, `q1`, ... `size`: bytes of a message. */
  constructor(clients: readonly Cluster[], count: number, size: number) {
    const names = count === 1 ? [DEFAULT_QUEUE] : Array.from({ length: count }, (_, i) => `q${i}`);
    const queues = names.map((name) => new BenchQueue(name, clients, Buffer.alloc(size, 'x')));
    this.group = clients[0]?.groupOf(names[0]) ?? '';
    this.#queues = queues;
    this.enqueues = clients.map((_, client) => {
      let next = client;
      return () => (queues[next++ % count] as BenchQueue).enqueue(client);
    });
  }

  /** Messages of others would be dequeued with those of the bench. @throws ConcordError INVALID */
  async assertEmpty(): Promise<void> {
    for (const queue of this.#queues) await queue.assertEmpty();
  }

  /** Enqueues so many messages. */
  fill(count: number): Promise<void> {
    return new CallPipeline({ calls: this.enqueues, depth: FILL_AND_DRAIN_DEPTH, calls_max: count }).finish();
  }

  /** So many enqueues failed: each queue may lack as many messages. */
  recordFailures(enqueues: number): void {
    for (const queue of this.#queues) queue.missing_max += enqueues;
  }

  /** Looks into every queue. @throws ConcordError INTERNAL when a message is gone that was acknowledged */
  async check(): Promise<void> {
    for (const queue of this.#queues) await queue.check();
  }

  /** Checks, and takes all messages out. @throws ConcordError */
  async drain(): Promise<void> {
    for (const queue of this.#queues) await queue.drain();
  }
}

/** One of them. */
class BenchQueue {
  /** Messages of the bench in it, at most: so many enqueues have begun and were not taken out. */
  enqueued = 0;
  /** So many of them may never have come. */
  missing_max = 0;
  readonly #name: string;
  readonly #message: Buffer;
  /** As each client has it. */
  readonly #handlesByClient: readonly Queue[];

  constructor(name: string, clients: readonly Cluster[], message: Buffer) {
    this.#name = name;
    this.#message = message;
    this.#handlesByClient = clients.map((client) => client.queue(name));
  }

  enqueue(client: number): Promise<number> {
    this.enqueued++;
    return (this.#handlesByClient[client] as Queue).enqueue(this.#message);
  }

  async assertEmpty(): Promise<void> {
    const size = await this.#readSize();
    if (size === 0) return;
    const message = `queue ${this.#name} holds ${size} messages, which the benchmark would consume: empty it first`;
    throw new ConcordError('INVALID', message, { definite: true });
  }

  async check(): Promise<number> {
    const size = await this.#readSize();
    if (size >= this.enqueued - this.missing_max && size <= this.enqueued) return size;
    const message = `message count mismatch: queue ${this.#name} holds ${size} messages, but ${this.enqueued} were enqueued, of which ${this.missing_max} may have failed`;
    throw new ConcordError('INTERNAL', message);
  }

  async drain(): Promise<void> {
    const size = await this.check();
    const calls = this.#handlesByClient.map((handle) => () => handle.dequeue());
    await new CallPipeline({ calls, depth: FILL_AND_DRAIN_DEPTH, calls_max: size }).finish();
    this.enqueued -= size;
  }

  async #readSize(): Promise<number> {
    return (await this.#handlesByClient[0]?.size()) ?? 0;
  }
}
