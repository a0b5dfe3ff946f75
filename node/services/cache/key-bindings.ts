/** Records which session each ephemeral key is bound to, and which keys must be deleted because it has ended. */
import { either, oneOf, u53 } from '../../../protocol/encoding/fields.js';
import { plainRow } from '../../engine/tables/stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

/** A session, or a stage of the deletion. `released`: it has not begun. `recalling`: it waits for cached copies. */
type Binding = number | 'released' | 'recalling';

/** Stands for `released` in the index. No session has this ID. */
const NO_SESSION = 0;

export class KeyBindings {
  readonly #table: Table<string, Binding>;
  readonly #keysBySession: SortedIndex<readonly [number, string], null> = createIndex(
    tupleKey('number', 'string').compare,
  );

  constructor(tables: Tables) {
    const row = plainRow<Binding>(either(u53, oneOf('released', 'recalling')));
    this.#table = tables.open('cache.bindings', stringKey, { ...row, since: 5 });
  }

  onRestored(): void {
    for (const [key, binding] of this.#table.scan()) this.#index(key, binding);
  }

  get size(): number {
    return this.#table.size;
  }

  has(key: string): boolean {
    return this.#table.size > 0 && this.#table.get(key) !== undefined;
  }

  isBoundTo(key: string, session: number): boolean {
    return this.#table.get(key) === session;
  }

  /** True if the key's session has ended, and no other session has bound the key since. */
  isAbandoned(key: string): boolean {
    return typeof this.#table.get(key) === 'string';
  }

  keysOf(session: number): string[] {
    return [...this.#keysBySession.scan([session, ''], [session + 1, ''])].map(([[, key]]) => key);
  }

  firstReleased(): string | undefined {
    const [session, key] = this.#keysBySession.first()?.[0] ?? [];
    return session === NO_SESSION ? key : undefined;
  }

  set(key: string, binding: Binding): void {
    this.delete(key);
    this.#table.put(key, binding);
    this.#index(key, binding);
  }

  delete(key: string): void {
    const binding = this.#table.size === 0 ? undefined : this.#table.get(key);
    if (binding === undefined) return;
    this.#table.delete(key);
    this.#keysBySession.delete([typeof binding === 'number' ? binding : NO_SESSION, key]);
  }

  #index(key: string, binding: Binding): void {
    if (binding !== 'recalling') this.#keysBySession.put([binding === 'released' ? NO_SESSION : binding, key], null);
  }
}
