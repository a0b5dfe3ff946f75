/** Names in a simulated folder. They are durable only once the folder is synced, and become durable in the order of their changes. */
import type { Random } from '../../protocol/env.js';
import type { CrashOutcome, Inode } from './inode.js';

/** What a name stands for. */
export type DirectoryEntry = Inode | SimulatedDirectory;

/** Names that change together: a rename changes two. null removes a name. */
export type DirectoryChange = readonly (readonly [name: string, entry: DirectoryEntry | null])[];

export class SimulatedDirectory {
  /** The names as a process sees them. */
  readonly names = new Map<string, DirectoryEntry>();
  readonly #durable = new Map<string, DirectoryEntry>();
  #pending: DirectoryChange[] = [];

  change(...names: DirectoryChange): void {
    this.#pending.push(names);
    applyChange(this.names, names);
  }

  /** The changes that a sync which starts now has to make durable. */
  unsyncedChanges(): readonly DirectoryChange[] {
    return [...this.#pending];
  }

  /** A sync has succeeded. Changes that another sync has made durable meanwhile are not applied again. */
  markSynced(covered: readonly DirectoryChange[]): void {
    for (const names of covered) if (this.#pending.includes(names)) applyChange(this.#durable, names);
    this.#pending = this.#pending.filter((names) => !covered.includes(names));
  }

  /** Removes the name, on the medium as well. */
  erase(name: string): void {
    this.names.delete(name);
    this.#durable.delete(name);
    this.#pending = this.#pending.map((change) => change.filter(([other]) => other !== name));
  }

  /** The power fails: afterwards the first few of the pending changes are there, as in the journal of a file system. */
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
