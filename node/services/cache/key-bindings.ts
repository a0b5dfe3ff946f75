/** Records which session each ephemeral key is bound to, and which keys must be deleted because it has ended. */
import { either, oneOf, u53 } from '../../../protocol/encoding/fields.js';
import { ChangeFeed } from '../../engine/change-feed.js';
import { countBySession } from '../../engine/session-holds.js';
import { indexBy } from '../../engine/tables/indexes.js';
import { plainRow } from '../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

/** A session, or a stage of the deletion. `released`: it has not begun. `recalling`: it waits for cached copies. */
type Binding = number | 'released' | 'recalling';

/** Stands for `released` in the index. No session has this ID. */
const NO_SESSION = 0;

export class KeyBindings {
  /** Reports each session that loses a key, as an item of the empty name. */
  readonly feed = new ChangeFeed();
  readonly countBySession: ReadonlyMap<number, number>;
  readonly #table: Table<string, Binding>;
  readonly #keysBySession: ReadonlyIndex<readonly [number, string], Binding>;

  constructor(tables: Tables) {
    const row = plainRow<Binding>(either(u53, oneOf('released', 'recalling')));
    this.#table = tables.open('cache.bindings', stringKey, { ...row, since: 5 });
    this.countBySession = countBySession(this.#table, (_, binding) =>
      typeof binding === 'number' ? binding : undefined,
    );
    this.#keysBySession = indexBy(this.#table, tupleKey('number', 'string'), (key, binding) =>
      binding === 'recalling' ? undefined : [binding === 'released' ? NO_SESSION : binding, key],
    );
    this.#table.observe((_, previous, binding) => {
      if (typeof previous === 'number' && previous !== binding) this.feed.report('', previous);
    });
  }

  get size(): number {
    return this.#table.size;
  }

  has(key: string): boolean {
    return this.#table.size > 0 && this.#table.get(key) !== undefined;
  }

  /** Returns null if the key is not ephemeral, and 0 if its session has ended. */
  sessionOf(key: string): number | null {
    const binding = this.#table.get(key) ?? null;
    return typeof binding === 'string' ? NO_SESSION : binding;
  }

  isBoundTo(key: string, session: number): boolean {
    return this.#table.get(key) === session;
  }

  /** True if the key's session has ended, and no other session has bound the key since. */
  isAbandoned(key: string): boolean {
    return typeof this.#table.get(key) === 'string';
  }

  *keysOf(session: number, from = ''): Iterable<string> {
    for (const [[, key]] of this.#keysBySession.scan([session, from], [session + 1, ''])) yield key;
  }

  firstReleased(): string | undefined {
    const [session, key] = this.#keysBySession.first()?.[0] ?? [];
    return session === NO_SESSION ? key : undefined;
  }

  set(key: string, binding: Binding): void {
    this.#table.put(key, binding);
  }

  delete(key: string): void {
    if (this.#table.size > 0) this.#table.delete(key);
  }
}
