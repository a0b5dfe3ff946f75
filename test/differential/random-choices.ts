/** The seeded source of randomness for differential test runs. */
import type { Random } from '../../protocol/platform/env.js';
import { seededRandom } from '../simulation/environment/time.js';

/** Makes random choices that are reproducible from a seed. */
export class RandomChoices {
  readonly #random: Random;

  constructor(seed: number) {
    this.#random = seededRandom(Math.imul(seed, 0x2c1b3c6d));
  }

  /** Returns a random integer from 0 to `limit` - 1. */
  below(limit: number): number {
    return this.#random.uint32() % limit;
  }

  /** Returns true with the given probability. */
  chance(probability: number): boolean {
    return this.#random.uint32() < probability * 2 ** 32;
  }

  /** Returns a random item of a non-empty list. */
  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] as T;
  }

  /** Returns a random subset that includes each item with the given probability. */
  subset<T>(items: readonly T[], probability: number): T[] {
    return items.filter(() => this.chance(probability));
  }
}
