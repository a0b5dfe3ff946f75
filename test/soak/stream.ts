/** One client's messages, in at one end of the queue and out at the other: what comes out has to be what went in, in its order. */
import type { Cluster, Queue } from '../../protocol/client/index.js';
import type { MessageBodies } from './bodies.js';
import { runConcurrently } from './figures.js';

/** Longer than anything keeps a command waiting, ms. */
const TIMEOUT_MS = 120_000;
const PROGRESS_INTERVAL_MS = 5000;

/** Hears how many are done. */
export type ProgressCallback = (done: number) => void;

/** For a queue that nobody else uses, with faults that leave no command's fate open. */
export class MessageStream {
  /** Numbers given to messages, and messages asked for: 1, 2, 3, ... */
  enqueueCount = 0;
  dequeueCount = 0;
  readonly #bodies: MessageBodies;
  readonly #name: string | undefined;
  #queue: Queue;

  /** `name`: of the queue, if it is another than the default one. */
  constructor(client: Cluster, bodies: MessageBodies, name?: string) {
    this.#name = name;
    this.#queue = client.queue(name);
    this.#bodies = bodies;
  }

  /** From now on this client. Only while no command is under way. */
  setClient(client: Cluster): void {
    this.#queue = client.queue(this.#name);
  }

  /** Messages in the queue, when nothing is under way. */
  get length(): number {
    return this.enqueueCount - this.dequeueCount;
  }

  /** Enqueues the next message. */
  async put(): Promise<void> {
    await this.#queue.enqueue(this.#bodies.generate(++this.enqueueCount), { timeout_ms: TIMEOUT_MS });
  }

  /** Dequeues the first one; there has to be one. @throws Error when it is not the one that was to come */
  async take(): Promise<void> {
    const expected = ++this.dequeueCount;
    const message = await this.#queue.dequeue({ timeout_ms: TIMEOUT_MS });
    if (message === undefined) throw new Error(`message ${expected} is lost: the queue is empty`);
    const number = this.#bodies.verify(message.body);
    if (number !== expected) throw new Error(`dequeued message ${number}, expected ${expected}`);
  }

  async putAndTake(): Promise<void> {
    await this.put();
    await this.take();
  }

  /** Enqueues `count`, `depth` at a time; tells now and then how many it was. Returns ms. */
  putMany(count: number, concurrency: number, onProgress: ProgressCallback = () => {}): Promise<number> {
    return runTimed(count, concurrency, () => this.put(), onProgress);
  }

  takeMany(count: number, concurrency: number, onProgress: ProgressCallback = () => {}): Promise<number> {
    return runTimed(count, concurrency, () => this.take(), onProgress);
  }

  putAndTakeMany(count: number, concurrency: number, onProgress: ProgressCallback = () => {}): Promise<number> {
    return runTimed(count, concurrency, () => this.putAndTake(), onProgress);
  }
}

async function runTimed(
  count: number,
  concurrency: number,
  operation: () => Promise<void>,
  onProgress: ProgressCallback,
): Promise<number> {
  const startedAt = performance.now();
  let done = 0;
  let lastReportAt = startedAt;
  await runConcurrently(count, concurrency, async () => {
    await operation();
    done++;
    if (performance.now() - lastReportAt < PROGRESS_INTERVAL_MS) return;
    lastReportAt = performance.now();
    onProgress(done);
  });
  return performance.now() - startedAt;
}
