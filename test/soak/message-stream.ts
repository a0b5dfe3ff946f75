/** Enqueues and dequeues numbered messages with one client, and checks that they arrive intact and in order. */
import type { Cluster, Queue } from '../../protocol/client/index.js';
import { runConcurrently } from './measurements.js';
import type { MessageBodies } from './message-bodies.js';

/** Timeout of each enqueue and dequeue, in ms. It is longer than any delay that a soak test causes. */
const CALL_TIMEOUT_MS = 120_000;
const PROGRESS_INTERVAL_MS = 5000;

/** Receives the number of operations completed so far. */
export type ProgressCallback = (done: number) => void;

/**
 * Enqueues and dequeues numbered messages. No other client may use the queue, and no fault may leave a command's
 * outcome unknown.
 */
export class MessageStream {
  /** The number of enqueues started so far. Messages are numbered from 1. */
  enqueueCount = 0;
  dequeueCount = 0;
  readonly #bodies: MessageBodies;
  readonly #queueName: string | undefined;
  #queue: Queue;

  /** `name` is the name of the queue. If it is omitted, the default queue is used. */
  constructor(client: Cluster, bodies: MessageBodies, name?: string) {
    this.#queueName = name;
    this.#queue = client.queue(name ?? 'default');
    this.#bodies = bodies;
  }

  /** Switches to another client. No command may be in flight. */
  setClient(client: Cluster): void {
    this.#queue = client.queue(this.#queueName ?? 'default');
  }

  /** The number of messages in the queue. It is exact only while no command is in flight. */
  get length(): number {
    return this.enqueueCount - this.dequeueCount;
  }

  /** Enqueues the next message. */
  async put(): Promise<void> {
    await this.#queue.enqueue(this.#bodies.generate(++this.enqueueCount), { timeout_ms: CALL_TIMEOUT_MS });
  }

  /** Dequeues the next message. @throws Error if the queue is empty or the message is not the expected one */
  async take(): Promise<void> {
    const expected = ++this.dequeueCount;
    const message = await this.#queue.dequeue({ timeout_ms: CALL_TIMEOUT_MS });
    if (message === undefined) throw new Error(`message ${expected} is lost: the queue is empty`);
    const number = this.#bodies.verify(message.body);
    if (number !== expected) throw new Error(`dequeued message ${number}, expected ${expected}`);
  }

  async putAndTake(): Promise<void> {
    await this.put();
    await this.take();
  }

  /** Enqueues `count` messages, `concurrency` at a time, and reports progress. Returns the elapsed time in ms. */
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
