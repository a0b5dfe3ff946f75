/** Scans the permitted names with a prefix in steps. Names that the user cannot read count towards a step too. */
import type { PermittedNames } from './listing-scope.js';

/** Returns all rows from the given name on, in order. */
type RowSource<Row> = (from: string) => Iterable<[string, Row]>;

export class NameScan<Row> {
  /** True if the last step ended at its limit, so that further names can follow. */
  isPaused = false;
  readonly #source: RowSource<Row>;
  readonly #scope: PermittedNames;
  readonly #prefix: string;
  #lastExamined: string;
  #remaining = 0;

  constructor(source: RowSource<Row>, scope: PermittedNames, prefix: string, after: string) {
    this.#source = source;
    this.#scope = scope;
    this.#prefix = prefix;
    this.#lastExamined = after;
  }

  /** Yields the permitted names among the next `names_max` names. */
  next(names_max: number): Iterable<[string, Row]> {
    this.isPaused = false;
    this.#remaining = names_max;
    return this.#scope.rows((from) => this.#scanFrom(from), this.#prefix, this.#lastExamined);
  }

  *#scanFrom(from: string): IterableIterator<[string, Row]> {
    for (const row of this.#source(from < this.#lastExamined ? this.#lastExamined : from)) {
      const [name] = row;
      if (name === this.#lastExamined) continue;
      this.isPaused = this.#remaining === 0;
      if (this.isPaused) return;
      yield row;
      // Not reached for the name that ends one pattern's range, which the next pattern can still match.
      this.#lastExamined = name;
      this.#remaining--;
    }
  }
}
