/** Exponential backoff with jitter, so that clients do not all retry at the same moment. */
import type { Random } from '../../platform/env.js';

/** Each delay is 50% to 100% of a ceiling that starts at `initial_ms` and doubles up to `max_ms`. */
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

  nextDelayMs(): number {
    const ceiling_ms = this.#ceiling_ms;
    this.#ceiling_ms = Math.min(ceiling_ms * 2, this.#max_ms);
    return ceiling_ms * (0.5 + this.#random.uint32() / 2 ** 33);
  }

  reset(): void {
    this.#ceiling_ms = this.#initial_ms;
  }
}
