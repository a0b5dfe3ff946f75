/** Makes random choices that are reproducible from a seed. */
import type { Random } from '../../protocol/platform/env.js';
import { seededRandom } from '../simulation/environment/time.js';

export class SoakRandom {
  readonly #random: Random;

  /** `seed` must be a non-negative integer. */
  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  /** Returns a random integer from 0 to `limit` - 1. */
  below(limit: number): number {
    return this.#random.uint32() % limit;
  }

  /** Returns a random integer from `min` to `max`, inclusive. */
  between(min: number, max: number): number {
    return min + this.below(max - min + 1);
  }

  /** Returns true with a probability of `percent` %. */
  percentChance(percent: number): boolean {
    return this.below(100) < percent;
  }

  /** Returns a random item of a list. @throws RangeError if the list is empty */
  pick<T>(items: readonly T[]): T {
    const [item] = items.slice(this.below(items.length));
    if (item === undefined) throw new RangeError('cannot pick from an empty list');
    return item;
  }
}
