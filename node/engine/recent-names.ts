/** Tracks the most recently used names, such as queue or lock names, for monitoring only. Replicas can differ. */

const RECENT_NAMES_MAX = 8;

export class RecentNames {
  readonly #names: string[] = [];

  touch(name: string): void {
    const names = this.#names;
    let index = names.indexOf(name);
    if (index < 0) index = names.length < RECENT_NAMES_MAX ? names.length : 0;
    for (; index < names.length - 1; index++) names[index] = names[index + 1] as string;
    names[index] = name;
  }

  /** Returns the names from least to most recently used. */
  all(): IterableIterator<string> {
    return this.#names.values();
  }
}
