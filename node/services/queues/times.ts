/** For metrics only: how long messages wait, and how long workers take for them, in cluster time, since this process began. */
import { Histogram } from '../../../protocol/histogram.js';

/** Messages that are timed at once, a power of two. When there are more, these are a sample of all. */
const SAMPLE_SLOTS = 8192;
/** A message that has been timed for longer makes room for another one, ms: its end may have been missed, when the replica moved away. */
const SAMPLE_AGE_MS_MAX = 86_400_000;

export class MessageLatencies {
  /** Time from when a message was ready until a worker was given it. */
  readonly waiting = new Histogram(1000);
  /** Time from then until the worker acknowledged it. */
  readonly processing = new Histogram(1000);
  /** By the lowest bits of the id: a message, and when its present state began. */
  readonly #queues: string[] = new Array(SAMPLE_SLOTS).fill('');
  readonly #ids = new Float64Array(SAMPLE_SLOTS);
  readonly #startTimes = new Float64Array(SAMPLE_SLOTS);

  /** A message becomes ready, or a worker gets it. */
  startTiming(queue: string, id: number, time: number): void {
    const slot = id % SAMPLE_SLOTS;
    const isFree =
      this.#ids[slot] === 0 ||
      (this.#ids[slot] === id && this.#queues[slot] === queue) ||
      time - (this.#startTimes[slot] ?? 0) > SAMPLE_AGE_MS_MAX;
    if (!isFree) return;
    this.#queues[slot] = queue;
    this.#ids[slot] = id;
    this.#startTimes[slot] = time;
  }

  /** The state of a message ends. `times`, if given, gets the time that it took. */
  stopTiming(queue: string, id: number, time: number, histogram?: Histogram): void {
    const slot = id % SAMPLE_SLOTS;
    if (this.#ids[slot] !== id || this.#queues[slot] !== queue) return;
    this.#ids[slot] = 0;
    histogram?.record(time - (this.#startTimes[slot] ?? 0));
  }
}
