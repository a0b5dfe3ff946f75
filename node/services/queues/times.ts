/** For metrics only: how long messages wait, and how long workers take for them, in cluster time, since this process began. */
import { Histogram } from '../../../protocol/histogram.js';

/** Messages that are timed at once, a power of two. When there are more, these are a sample of all. */
const FOLLOWED = 8192;
/** A message that has been timed for longer makes room for another one, ms: its end may have been missed, when the replica moved away. */
const LONGEST_MS = 86_400_000;

export class MessageTimes {
  /** Time from when a message was ready until a worker was given it. */
  readonly waits = new Histogram(1000);
  /** Time from then until the worker acknowledged it. */
  readonly works = new Histogram(1000);
  /** By the lowest bits of the id: a message, and when its present state began. */
  readonly #queues: string[] = new Array(FOLLOWED).fill('');
  readonly #ids = new Float64Array(FOLLOWED);
  readonly #since = new Float64Array(FOLLOWED);

  /** A message becomes ready, or a worker gets it. */
  begin(queue: string, id: number, time: number): void {
    const at = id % FOLLOWED;
    const isFree =
      this.#ids[at] === 0 ||
      (this.#ids[at] === id && this.#queues[at] === queue) ||
      time - (this.#since[at] ?? 0) > LONGEST_MS;
    if (!isFree) return;
    this.#queues[at] = queue;
    this.#ids[at] = id;
    this.#since[at] = time;
  }

  /** The state of a message ends. `times`, if given, gets the time that it took. */
  end(queue: string, id: number, time: number, times?: Histogram): void {
    const at = id % FOLLOWED;
    if (this.#ids[at] !== id || this.#queues[at] !== queue) return;
    this.#ids[at] = 0;
    times?.record(time - (this.#since[at] ?? 0));
  }
}
