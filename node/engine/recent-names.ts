/** Tracks the most recently used names, such as queue or lock names, for monitoring only. Replicas can differ. */

const RECENT_NAMES_MAX = 8;

export class RecentNames {
  readonly #names: string[] = [];

  /**
   * Returns the instance of the name that the list already has. Each log entry decodes its own instance, but table keys
   * are compared much faster if they share one.
   */
  touch(name: string): string {
    const names = this.#names;
    let index = names.indexOf(name);
    const instance = index < 0 ? name : (names[index] as string);
    if (index < 0) index = names.length < RECENT_NAMES_MAX ? names.length : 0;
    for (; index < names.length - 1; index++) names[index] = names[index + 1] as string;
    names[index] = instance;
    return instance;
  }

  /** Returns the names from least to most recently used. */
  all(): IterableIterator<string> {
    return this.#names.values();
  }
}
