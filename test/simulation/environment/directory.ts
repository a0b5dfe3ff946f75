/**
 * A directory on a simulated disk. Changes to its entries become durable in order, and only when the directory is
 * synced.
 */
import type { Random } from '../../../protocol/platform/env.js';
import type { CrashOutcome, Inode } from './inode.js';

/** A file or a subdirectory. */
export type DirectoryEntry = Inode | SimulatedDirectory;

/** An atomic change to a directory's entries. A rename changes two names, and null removes a name. */
export type DirectoryChange = readonly (readonly [name: string, entry: DirectoryEntry | null])[];

export class SimulatedDirectory {
  /** The directory's current entries, including unsynced changes. */
  readonly entries = new Map<string, DirectoryEntry>();
  readonly #durableEntries = new Map<string, DirectoryEntry>();
  #pendingChanges: DirectoryChange[] = [];

  /** The entries as of the last sync. */
  get durableEntries(): ReadonlyMap<string, DirectoryEntry> {
    return this.#durableEntries;
  }

  change(...names: DirectoryChange): void {
    this.#pendingChanges.push(names);
    applyChange(this.entries, names);
  }

  /** Returns the changes that a sync must make durable if it starts now. */
  unsyncedChanges(): readonly DirectoryChange[] {
    return [...this.#pendingChanges];
  }

  /** Makes the changes of a successful sync durable. Skips those that a concurrent sync has already made durable. */
  markSynced(covered: readonly DirectoryChange[]): void {
    for (const names of covered) if (this.#pendingChanges.includes(names)) applyChange(this.#durableEntries, names);
    this.#pendingChanges = this.#pendingChanges.filter((names) => !covered.includes(names));
  }

  /** Removes an entry immediately and durably. */
  erase(name: string): void {
    this.entries.delete(name);
    this.#durableEntries.delete(name);
    this.#pendingChanges = this.#pendingChanges.map((change) => change.filter(([other]) => other !== name));
  }

  /** Simulates a power failure: only a prefix of the unsynced changes survives, as in a journaling file system. */
  crash(random: Random, fate: CrashOutcome | undefined): void {
    const pendingCount = this.#pendingChanges.length;
    const keptCount = fate === 'lost' ? 0 : fate === 'kept' ? pendingCount : random.uint32() % (pendingCount + 1);
    this.markSynced(this.#pendingChanges.slice(0, keptCount));
    this.#pendingChanges = [];
    this.entries.clear();
    applyChange(this.entries, [...this.#durableEntries]);
  }
}

function applyChange(names: Map<string, DirectoryEntry>, change: DirectoryChange): void {
  for (const [name, entry] of change) {
    if (entry === null) names.delete(name);
    else names.set(name, entry);
  }
}
