/** Measures how long messages wait and how long workers process them, in cluster time. Used only for metrics. */
import { Histogram } from '../../../../protocol/util/histogram.js';

/** Number of messages that are timed concurrently, a power of two. With more messages, the metrics are a sample. */
const SAMPLE_SLOTS = 8192;
/** An older measurement can be replaced, because this node may have missed its end while it had no replica. */
const SAMPLE_AGE_MS_MAX = 86_400_000;

export class MessageLatencies {
  /** Time from when a message became ready until its delivery. */
  readonly waitTimes = new Histogram(1000);
  /** Time from a message's delivery until its acknowledgement. */
  readonly processingTimes = new Histogram(1000);
  /** Parallel arrays, indexed by the low bits of the message ID: the queue, ID and start time of each measurement. */
  readonly #queues: string[] = new Array(SAMPLE_SLOTS).fill('');
  readonly #messageIds = new Float64Array(SAMPLE_SLOTS);
  readonly #startTimes = new Float64Array(SAMPLE_SLOTS);

  startTiming(queue: string, id: number, time: number): void {
    const slot = id % SAMPLE_SLOTS;
    const isFree =
      this.#messageIds[slot] === 0 ||
      (this.#messageIds[slot] === id && this.#queues[slot] === queue) ||
      time - (this.#startTimes[slot] ?? 0) > SAMPLE_AGE_MS_MAX;
    if (!isFree) return;
    this.#queues[slot] = queue;
    this.#messageIds[slot] = id;
    this.#startTimes[slot] = time;
  }

  /** Stops timing a message, and records the duration in `histogram` if one is passed. */
  stopTiming(queue: string, id: number, time: number, histogram?: Histogram): void {
    const slot = id % SAMPLE_SLOTS;
    if (this.#messageIds[slot] !== id || this.#queues[slot] !== queue) return;
    this.#messageIds[slot] = 0;
    histogram?.record(time - (this.#startTimes[slot] ?? 0));
  }
}
