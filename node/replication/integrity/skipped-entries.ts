/**
 * Log entries that an operator has skipped. Every node persists the whole list and sends it first on every new link. A
 * member that was down or joins later therefore learns of the skip before it learns that the entry is committed, and
 * skips the entry even if it no longer throws in that member's release.
 */
import { SKIPPED_ENTRIES_MAX } from '../../../protocol/wire/messages.js';
import type { SkippedEntry } from '../../storage/identity.js';

export type SaveSkipped = (entries: readonly SkippedEntry[], done: () => void) => void;

export class SkippedEntries {
  #entries: readonly SkippedEntry[];
  #keys: ReadonlySet<string>;
  #durableKeys: ReadonlySet<string>;
  readonly #save: SaveSkipped;

  constructor(stored: readonly SkippedEntry[], save: SaveSkipped) {
    this.#entries = stored;
    this.#keys = this.#durableKeys = new Set(stored.map(keyOf));
    this.#save = save;
  }

  get all(): readonly SkippedEntry[] {
    return this.#entries;
  }

  has(group: string, index: number, term: number): boolean {
    return this.#keys.size > 0 && this.#keys.has(keyOf([group, index, term]));
  }

  isDurable(entry: SkippedEntry): boolean {
    return this.#durableKeys.has(keyOf(entry));
  }

  /** Adds entries and returns the new ones. If any are new, calls `onSaved` once they are durable. */
  add(entries: readonly SkippedEntry[], onSaved: () => void): SkippedEntry[] {
    const merged = trimToLimit([
      ...new Map([...this.#entries, ...entries].map((entry) => [keyOf(entry), entry])).values(),
    ]);
    const added = merged.filter((entry) => !this.#keys.has(keyOf(entry)));
    if (added.length === 0) return added;
    const keys = new Set(merged.map(keyOf));
    this.#entries = merged;
    this.#keys = keys;
    this.#save(merged, () => {
      this.#durableKeys = keys;
      onSaved();
    });
    return added;
  }
}

function keyOf(entry: SkippedEntry): string {
  return entry.join(' ');
}

/** Drops the oldest skipped entries of the Raft groups that have the most, regardless of the order of arrival. */
function trimToLimit(entries: readonly SkippedEntry[]): SkippedEntry[] {
  const counts = new Map<string, number>();
  const ranked = entries
    .toSorted(([, a], [, b]) => b - a)
    .map((entry) => {
      const [group] = entry;
      const rank = counts.get(group) ?? 0;
      counts.set(group, rank + 1);
      return { entry, group, rank };
    });
  ranked.sort((a, b) => a.rank - b.rank || (a.group < b.group ? -1 : 1));
  return ranked.slice(0, SKIPPED_ENTRIES_MAX).map(({ entry }) => entry);
}
