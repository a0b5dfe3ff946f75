/** Runs a producer and a consumer of numbered messages during faults, and checks their results against a FIFO queue. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, Queue } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { until } from '../support/until.js';
import type { MessageBodies } from './message-bodies.js';

/** Timeout of each enqueue and dequeue, in ms. It is longer than any injected fault. */
const CALL_TIMEOUT_MS = 60_000;
const CONCURRENT_ENQUEUES = 32;
const CONCURRENT_DEQUEUES = 32;
/** The delay before an idle client polls again. */
const POLL_INTERVAL_MS = 5;
const VIOLATIONS_SHOWN_MAX = 20;

/** The outcome of a dequeue: a message, an empty queue, a definite error, an indefinite error, or still pending. */
type DequeueOutcome = { readonly number: number; readonly id: number } | 'empty' | 'refused' | 'unknown' | 'open';

/**
 * Enqueues messages 1, 2, 3 and so on until `stop` is called, and dequeues whenever the queue is longer than
 * `targetLength`.
 */
export class CheckedQueueLoad {
  /** The number of messages that can be in the queue before the consumer dequeues one. */
  targetLength = 0;
  /** Maps the number of each acknowledged message to its ID. */
  readonly acknowledged = new Map<number, number>();
  readonly #bodies: MessageBodies;
  readonly #consumer: Queue;
  /** The errors of failed enqueues, by message number. */
  readonly #enqueueErrors = new Map<number, ConcordError>();
  /** The outcomes of all dequeues, in request order. */
  readonly #dequeueOutcomes: DequeueOutcome[] = [];
  readonly #bodyErrors: string[] = [];
  #lastMessageNumber = 0;
  #dequeuedCount = 0;
  #isStopped = false;
  readonly #loopsDone: Promise<unknown>;

  constructor(producer: Cluster, consumer: Cluster, bodies: MessageBodies) {
    this.#bodies = bodies;
    this.#consumer = consumer.queue();
    const queue = producer.queue();
    const enqueueLoops = Array.from({ length: CONCURRENT_ENQUEUES }, () => this.#enqueueUntilStopped(queue));
    const dequeueLoops = Array.from({ length: CONCURRENT_DEQUEUES }, () => this.#dequeueUntilStopped());
    this.#loopsDone = Promise.all([...enqueueLoops, ...dequeueLoops]);
  }

  get dequeuedCount(): number {
    return this.#dequeuedCount;
  }

  /** The number of commands that failed with an indefinite error. */
  get unknownOutcomes(): number {
    const unknownEnqueues = [...this.#enqueueErrors.values()].filter(({ definite }) => !definite).length;
    return unknownEnqueues + this.#dequeueOutcomes.filter((outcome) => outcome === 'unknown').length;
  }

  /** Waits until `count` more enqueues have been acknowledged, which shows that the cluster is available. */
  async awaitAcknowledgements(count: number): Promise<void> {
    const target = this.acknowledged.size + count;
    await until(`${count} more acknowledgements`, () => this.acknowledged.size >= target);
  }

  /** Stops sending commands, and waits until all pending commands have completed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loopsDone;
  }

  /** Dequeues `count` messages, or all remaining messages. Call this after `stop`. */
  async drain(count = Number.POSITIVE_INFINITY): Promise<void> {
    let remaining = count;
    let isDone = false;
    const dequeueLoop = async () => {
      while (!isDone && remaining-- > 0) {
        const outcome = await this.#dequeueAndRecord();
        // Stop if the queue is empty or a dequeue fails. After a failure, the remaining messages are reported as lost.
        if (typeof outcome === 'string') isDone = true;
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_DEQUEUES }, dequeueLoop));
  }

  /** Returns the violations of FIFO queue semantics. Call this once the queue is empty. */
  violations(): string[] {
    const problems = [...this.#bodyErrors];
    const seen = new Set<number>();
    let last = 0;
    for (const outcome of this.#dequeueOutcomes) {
      if (typeof outcome === 'string') continue;
      const { number, id } = outcome;
      const acknowledgedId = this.acknowledged.get(number);
      if (seen.has(number)) problems.push(`message ${number} was dequeued twice`);
      else if (number < last) problems.push(`message ${number} was dequeued after message ${last}`);
      if (number > this.#lastMessageNumber) problems.push(`message ${number} was dequeued but never enqueued`);
      if (this.#enqueueErrors.get(number)?.definite === true)
        problems.push(`message ${number} was dequeued although its enqueue was rejected`);
      if (acknowledgedId !== undefined && acknowledgedId !== id)
        problems.push(`message ${number} has ID ${id}, but its enqueue returned ID ${acknowledgedId}`);
      seen.add(number);
      last = Math.max(last, number);
    }
    const missing = [...this.acknowledged.keys()].filter((number) => !seen.has(number));
    // Each dequeue with an unknown outcome may have removed one of the missing messages.
    const unknownDequeues = this.#dequeueOutcomes.filter((outcome) => outcome === 'unknown').length;
    const examples = missing.slice(0, VIOLATIONS_SHOWN_MAX).join(' ');
    if (missing.length > unknownDequeues)
      problems.push(`${missing.length} acknowledged messages were lost: ${examples}`);
    const rejectedCount = this.#dequeueOutcomes.filter((outcome) => outcome === 'refused').length;
    const [number, error] = [...this.#enqueueErrors][0] ?? [];
    if (error !== undefined)
      problems.push(
        `${this.#enqueueErrors.size} enqueues failed, first message ${number}: ${error.code} ${error.message}`,
      );
    if (rejectedCount > 0) problems.push(`${rejectedCount} dequeues were rejected`);
    return problems.slice(0, VIOLATIONS_SHOWN_MAX);
  }

  async #enqueueUntilStopped(queue: Queue): Promise<void> {
    while (!this.#isStopped) {
      const number = ++this.#lastMessageNumber;
      try {
        this.acknowledged.set(
          number,
          await queue.enqueue(this.#bodies.generate(number), { timeout_ms: CALL_TIMEOUT_MS }),
        );
      } catch (error) {
        this.#enqueueErrors.set(number, toConcordError(error));
        await sleep(POLL_INTERVAL_MS);
      }
    }
  }

  async #dequeueUntilStopped(): Promise<void> {
    while (!this.#isStopped)
      if (
        this.acknowledged.size - this.#dequeuedCount <= this.targetLength ||
        typeof (await this.#dequeueAndRecord()) === 'string'
      )
        await sleep(POLL_INTERVAL_MS);
  }

  async #dequeueAndRecord(): Promise<DequeueOutcome> {
    const index = this.#dequeueOutcomes.push('open') - 1;
    const outcome = await this.#dequeue();
    this.#dequeueOutcomes[index] = outcome;
    if (typeof outcome !== 'string') this.#dequeuedCount++;
    return outcome;
  }

  async #dequeue(): Promise<DequeueOutcome> {
    try {
      const message = await this.#consumer.dequeue({ timeout_ms: CALL_TIMEOUT_MS });
      return message === undefined ? 'empty' : { number: this.#verifyBody(message.body), id: message.id };
    } catch (error) {
      return toConcordError(error).definite ? 'refused' : 'unknown';
    }
  }

  #verifyBody(body: unknown): number {
    try {
      return this.#bodies.verify(body);
    } catch (error) {
      this.#bodyErrors.push((error as Error).message);
      return 0;
    }
  }
}

function toConcordError(error: unknown): ConcordError {
  return error instanceof ConcordError ? error : new ConcordError('INTERNAL', String(error));
}
