/** A limit of all callers together, with a reserve beyond it, so that a caller that reaches it locks out no other. */
import { addCount } from '../../protocol/util/maps.js';

/** The size of the reserve, and the most that a caller can hold in order to use it, as fractions of the limit. */
const RESERVE_FRACTION = 1 / 8;
const LIGHT_CALLER_FRACTION = 1 / 32;

export class SharedLimit {
  readonly max: number;
  readonly #usedByCaller = new Map<string, number>();
  #used = 0;

  constructor(max: number) {
    this.max = max;
  }

  hasRoom(caller: string, amount: number): boolean {
    const isLight = (this.#usedByCaller.get(caller) ?? 0) + amount <= LIGHT_CALLER_FRACTION * this.max;
    return this.#used + amount <= this.max + (isLight ? RESERVE_FRACTION * this.max : 0);
  }

  add(caller: string, change: number): void {
    this.#used += change;
    addCount(this.#usedByCaller, caller, change);
  }
}
