/** Continuously enqueues numbered messages, and verifies the queue's contents against the responses. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { ConcordError } from '../../../protocol/errors.js';
import { until } from '../until.js';

/**
 * Interval between bursts of enqueues, in ms. It allows thousands of messages per second, and leaves CPU time for
 * starting nodes.
 */
const SEND_INTERVAL_MS = 30;
/** Number of concurrent dequeues while the queue is drained. */
const DRAIN_CONCURRENCY = 256;
/** Timeout of each enqueue, in ms. Longer than any fault lasts. */
const ENQUEUE_TIMEOUT_MS = 30_000;

export interface TrafficOptions {
  /** Maximum number of enqueues in flight. Default: 64. */
  readonly inFlight_max?: number;
}

/** Enqueues the numbers 1, 2, 3 and so on, from construction until `stop` is called. */
export class EnqueueTraffic {
  /** Maps each acknowledged number to its message ID. */
  readonly acknowledged = new Map<number, number>();
  /** Maps each number whose enqueue failed to the error, which can be definite or indefinite. */
  readonly failed = new Map<number, ConcordError>();
  readonly #client: Cluster;
  readonly #inFlight_max: number;
  #timeout_ms = ENQUEUE_TIMEOUT_MS;
  #sentCount = 0;
  #isStopped = false;

  constructor(client: Cluster, { inFlight_max = 64 }: TrafficOptions = {}) {
    this.#client = client;
    this.#inFlight_max = inFlight_max;
    void this.#sendUntilStopped();
  }

  get sent(): number {
    return this.#sentCount;
  }

  /** Resolves when `count` more enqueues have been acknowledged. */
  async waitForAcks(count: number): Promise<void> {
    const target = this.acknowledged.size + count;
    const isReached = () => this.acknowledged.size >= target;
    await until(`${count} more acknowledgements`, isReached, () => `(${this.#describeProgress()})`);
  }

  /** Runs `act` while enqueues are sent with another timeout. */
  async withTimeout(timeout_ms: number, act: () => Promise<void>): Promise<void> {
    this.#timeout_ms = timeout_ms;
    const target = this.#sentCount + this.#inFlight_max;
    await until('the enqueues in flight have the new timeout', () => this.#sentCount >= target);
    await act();
    this.#timeout_ms = ENQUEUE_TIMEOUT_MS;
  }

  /** Stops sending, and resolves when all pending enqueues have completed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await until(
      'all enqueues have completed',
      () => this.#pendingCount === 0,
      () => `(${this.#describeProgress()})`,
    );
  }

  /**
   * Drains the queue and verifies it: an acknowledged number appears exactly once with its reported ID, a number with
   * an indefinite error at most once, a definitely rejected number never, and all in order. Returns the number of
   * messages.
   */
  async verify(consumer: Cluster): Promise<number> {
    const messages = await drain(consumer);
    let last = 0;
    for (const { id, body } of messages) {
      const number = body as number;
      if (number <= last) expect.fail(`${number} came after ${last}`);
      for (let missing = last + 1; missing < number; missing++) this.#assertNotAcknowledged(missing);
      const expected = this.acknowledged.get(number);
      if (expected !== undefined && expected !== id)
        expect.fail(`${number} has message ID ${id}, but its enqueue returned ${expected}`);
      if (this.failed.get(number)?.definite === true) expect.fail(`${number} was rejected but is in the queue`);
      last = number;
    }
    for (let missing = last + 1; missing <= this.#sentCount; missing++) this.#assertNotAcknowledged(missing);
    expect(await consumer.queue().size()).to.equal(0);
    return messages.length;
  }

  get #pendingCount(): number {
    return this.#sentCount - this.acknowledged.size - this.failed.size;
  }

  #assertNotAcknowledged(number: number): void {
    if (this.acknowledged.has(number)) expect.fail(`${number} was acknowledged and is lost`);
  }

  #describeProgress(): string {
    const [number, error] = [...this.failed].at(-1) ?? [0, null];
    const failure =
      error === null ? '' : `, ${this.failed.size} failed, the last ${number}: ${error.code} ${error.message}`;
    return `${this.#sentCount} sent, ${this.acknowledged.size} acknowledged${failure}`;
  }

  #recordFailure(number: number, error: ConcordError): void {
    this.failed.set(number, error);
    // CLOSED means that the test has ended and closed the client, most likely after a failure.
    if (error.code === 'CLOSED') this.#isStopped = true;
  }

  async #sendUntilStopped(): Promise<void> {
    while (!this.#isStopped) {
      while (this.#pendingCount < this.#inFlight_max) void this.#send(++this.#sentCount);
      await sleep(SEND_INTERVAL_MS);
    }
  }

  async #send(number: number): Promise<void> {
    try {
      this.acknowledged.set(number, await this.#client.queue().enqueue(number, { timeout_ms: this.#timeout_ms }));
    } catch (error) {
      this.#recordFailure(number, error instanceof ConcordError ? error : new ConcordError('INTERNAL', `${error}`));
    }
  }
}

/** Dequeues all messages, in order. */
async function drain(client: Cluster): Promise<{ id: number; body: unknown }[]> {
  const queue = client.queue();
  const messages: { id: number; body: unknown }[] = [];
  const inFlight: Promise<{ id: number; body: unknown } | undefined>[] = [];
  let isEmpty = false;
  do {
    while (!isEmpty && inFlight.length < DRAIN_CONCURRENCY) inFlight.push(queue.dequeue({ timeout_ms: 30_000 }));
    const message = await inFlight.shift();
    if (message === undefined) isEmpty = true;
    else messages.push(message);
  } while (inFlight.length > 0);
  return messages;
}
