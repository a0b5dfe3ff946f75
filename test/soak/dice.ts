/** Random choices that a seed repeats. */
import type { Random } from '../../protocol/env.js';
import { seededRandom } from '../simulation/time.js';

export class SoakRandom {
  readonly #random: Random;

  /** `seed`: a whole number of 0 or more. */
  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  /** 0 to `below` - 1. */
  below(limit: number): number {
    return this.#random.uint32() % limit;
  }

  /** A whole number from `least` to `most`. */
  between(min: number, max: number): number {
    return min + this.below(max - min + 1);
  }

  /** True in so many of a hundred cases. */
  percentChance(percent: number): boolean {
    return this.below(100) < percent;
  }

  /** One of these. @throws RangeError when there is none */
  pick<T>(items: readonly T[]): T {
    const [item] = items.slice(this.below(items.length));
    if (item === undefined) throw new RangeError('cannot pick from an empty list');
    return item;
  }
}
