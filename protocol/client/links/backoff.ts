/** Growing, jittered pauses between attempts, so that many clients never knock in step. */
import type { Random } from '../../env.js';

/** Pauses after failures in a row. Each is between half and all of a span that doubles from `first_ms` to `last_ms`. */
export class Backoff {
  readonly #random: Random;
  readonly #initial_ms: number;
  readonly #max_ms: number;
  #ceiling_ms: number;

  constructor(random: Random, initial_ms: number, max_ms: number) {
    this.#random = random;
    this.#initial_ms = initial_ms;
    this.#max_ms = max_ms;
    this.#ceiling_ms = initial_ms;
  }

  /** The next pause, ms. */
  next(): number {
    const ceiling_ms = this.#ceiling_ms;
    this.#ceiling_ms = Math.min(ceiling_ms * 2, this.#max_ms);
    return ceiling_ms * (0.5 + this.#random.uint32() / 2 ** 33);
  }

  /** After a success the next pause is a short one. */
  reset(): void {
    this.#ceiling_ms = this.#initial_ms;
  }
}
