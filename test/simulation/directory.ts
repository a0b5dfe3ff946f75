/**
 * A directory on a simulated disk. Changes to its entries become durable in order, and only when the directory is
 * synced.
 */
import type { Random } from '../../protocol/platform/env.js';
import type { CrashOutcome, Inode } from './inode.js';

/** A file or a subdirectory. */
export type DirectoryEntry = Inode | SimulatedDirectory;

/** An atomic change to a directory's entries. A rename changes two names, and null removes a name. */
export type DirectoryChange = readonly (readonly [name: string, entry: DirectoryEntry | null])[];

export class SimulatedDirectory {
  /** The directory's current entries, including unsynced changes. */
  readonly names = new Map<string, DirectoryEntry>();
  readonly #durable = new Map<string, DirectoryEntry>();
  #pending: DirectoryChange[] = [];

  change(...names: DirectoryChange): void {
    this.#pending.push(names);
    applyChange(this.names, names);
  }

  /** Returns the changes that a sync must make durable if it starts now. */
  unsyncedChanges(): readonly DirectoryChange[] {
    return [...this.#pending];
  }

  /** Makes the changes of a successful sync durable. Skips those that a concurrent sync has already made durable. */
  markSynced(covered: readonly DirectoryChange[]): void {
    for (const names of covered) if (this.#pending.includes(names)) applyChange(this.#durable, names);
    this.#pending = this.#pending.filter((names) => !covered.includes(names));
  }

  /** Removes an entry immediately and durably. */
  erase(name: string): void {
    this.names.delete(name);
    this.#durable.delete(name);
    this.#pending = this.#pending.map((change) => change.filter(([other]) => other !== name));
  }

  /** Simulates a power failure: only a prefix of the unsynced changes survives, as in a journaling file system. */
  crash(random: Random, fate: CrashOutcome | undefined): void {
    const pendingCount = this.#pending.length;
    const keptCount = fate === 'lost' ? 0 : fate === 'kept' ? pendingCount : random.uint32() % (pendingCount + 1);
    this.markSynced(this.#pending.slice(0, keptCount));
    this.#pending = [];
    this.names.clear();
    applyChange(this.names, [...this.#durable]);
  }
}

function applyChange(names: Map<string, DirectoryEntry>, change: DirectoryChange): void {
  for (const [name, entry] of change) {
    if (entry === null) names.delete(name);
    else names.set(name, entry);
  }
}
