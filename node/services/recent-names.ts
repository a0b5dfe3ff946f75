/** The names that were used last, for example of queues or locks, for people who watch. No decision depends on them, and each replica may have others. */

/** Most names that are remembered. */
const NAMES_MAX = 8;

export class RecentNames {
  readonly #names: string[] = [];

  touch(name: string): void {
    const names = this.#names;
    let at = names.indexOf(name);
    if (at < 0) at = names.length < NAMES_MAX ? names.length : 0;
    for (; at < names.length - 1; at++) names[at] = names[at + 1] as string;
    names[at] = name;
  }

  /** The names, the one that was used last at the end. */
  all(): IterableIterator<string> {
    return this.#names.values();
  }
}
