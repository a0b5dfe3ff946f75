/** Exponential backoff. */
import type { Random } from './env.js';

/**
 * The delay starts at `initial_ms` and doubles up to `max_ms`. With `random`, each delay is 50% to 100% of that value,
 * so that clients do not all retry at the same moment.
 */
export class Backoff {
  readonly #initial_ms: number;
  readonly #max_ms: number;
  readonly #random: Random | undefined;
  #ceiling_ms: number;

  constructor(initial_ms: number, max_ms: number, random?: Random) {
    this.#initial_ms = initial_ms;
    this.#max_ms = max_ms;
    this.#random = random;
    this.#ceiling_ms = initial_ms;
  }

  nextDelayMs(): number {
    const ceiling_ms = this.#ceiling_ms;
    this.#ceiling_ms = Math.min(ceiling_ms * 2, this.#max_ms);
    return this.#random === undefined ? ceiling_ms : ceiling_ms * (0.5 + this.#random.uint32() / 2 ** 33);
  }

  reset(): void {
    this.#ceiling_ms = this.#initial_ms;
  }
}
