/** Names in a simulated folder. They are durable only once the folder is synced, and become durable in the order of their changes. */
import type { Random } from '../../protocol/env.js';
import type { Fate, Inode } from './inode.js';

/** What a name stands for. */
export type Named = Inode | Folder;

/** Names that change together: a rename changes two. null removes a name. */
export type Change = readonly (readonly [name: string, now: Named | null])[];

export class Folder {
  /** The names as a process sees them. */
  readonly names = new Map<string, Named>();
  readonly #durable = new Map<string, Named>();
  #pending: Change[] = [];

  change(...names: Change): void {
    this.#pending.push(names);
    apply(this.names, names);
  }

  /** The changes that a sync which starts now has to make durable. */
  toSync(): readonly Change[] {
    return [...this.#pending];
  }

  /** A sync has succeeded. Changes that another sync has made durable meanwhile are not applied again. */
  synced(covered: readonly Change[]): void {
    for (const names of covered) if (this.#pending.includes(names)) apply(this.#durable, names);
    this.#pending = this.#pending.filter((names) => !covered.includes(names));
  }

  /** Removes the name, on the medium as well. */
  lose(name: string): void {
    this.names.delete(name);
    this.#durable.delete(name);
    this.#pending = this.#pending.map((change) => change.filter(([other]) => other !== name));
  }

  /** The power fails: afterwards the first few of the pending changes are there, as in the journal of a file system. */
  crash(random: Random, fate: Fate | undefined): void {
    const all = this.#pending.length;
    const kept = fate === 'lost' ? 0 : fate === 'kept' ? all : random.uint32() % (all + 1);
    this.synced(this.#pending.slice(0, kept));
    this.#pending = [];
    this.names.clear();
    apply(this.names, [...this.#durable]);
  }
}

function apply(names: Map<string, Named>, change: Change): void {
  for (const [name, now] of change) {
    if (now === null) names.delete(name);
    else names.set(name, now);
  }
}
