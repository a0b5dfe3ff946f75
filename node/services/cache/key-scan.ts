/** Scans the permitted keys with a prefix in steps. Keys that the user cannot read count towards a step too. */
import type { PermittedNames } from '../../engine/listing-scope.js';
import type { KeyStore } from './key-store.js';
import type { KeyRow } from './rows.js';

export class KeyScan {
  /** True if the last step ended at its limit, so that further keys can follow. */
  isPaused = false;
  readonly #keys: KeyStore;
  readonly #scope: PermittedNames;
  readonly #prefix: string;
  #lastExamined: string;
  #remaining = 0;

  constructor(keys: KeyStore, scope: PermittedNames, prefix: string, after: string) {
    this.#keys = keys;
    this.#scope = scope;
    this.#prefix = prefix;
    this.#lastExamined = after;
  }

  /** Yields the permitted keys among the next `keys_max` keys. */
  next(keys_max: number): Iterable<[string, KeyRow]> {
    this.isPaused = false;
    this.#remaining = keys_max;
    return this.#scope.rows((from) => this.#scanFrom(from), this.#prefix, this.#lastExamined);
  }

  *#scanFrom(from: string): IterableIterator<[string, KeyRow]> {
    for (const row of this.#keys.scanAfter(this.#lastExamined, from)) {
      this.isPaused = this.#remaining === 0;
      if (this.isPaused) return;
      yield row;
      // Not reached for the key that ends one pattern's range, which the next pattern can still match.
      [this.#lastExamined] = row;
      this.#remaining--;
    }
  }
}
