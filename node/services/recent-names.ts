/** The names that were used last, for example of queues or locks, for people who watch. No decision depends on them, and each replica may have others. */

/** Most names that are remembered. */
const NAMES_MAX = 8;

export class RecentNames {
  readonly #names: string[] = [];

  touch(name: string): void {
    const names = this.#names;
    let index = names.indexOf(name);
    if (index < 0) index = names.length < NAMES_MAX ? names.length : 0;
    for (; index < names.length - 1; index++) names[index] = names[index + 1] as string;
    names[index] = name;
  }

  /** The names, the one that was used last at the end. */
  all(): IterableIterator<string> {
    return this.#names.values();
  }
}
