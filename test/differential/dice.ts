import type { Random } from '../../protocol/env.js';
import { seededRandom } from '../simulation/time.js';

/** Random choices that a seed reproduces. */
export class RandomChoices {
  readonly #random: Random;

  constructor(seed: number) {
    this.#random = seededRandom(Math.imul(seed, 0x2c1b3c6d));
  }

  /** An integer from 0 to `limit` - 1. */
  below(limit: number): number {
    return this.#random.uint32() % limit;
  }

  /** True with that probability. */
  chance(probability: number): boolean {
    return this.#random.uint32() < probability * 2 ** 32;
  }

  /** One item of a list that is not empty. */
  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] as T;
  }

  /** Each item with that probability. */
  subset<T>(items: readonly T[], probability: number): T[] {
    return items.filter(() => this.chance(probability));
  }
}
