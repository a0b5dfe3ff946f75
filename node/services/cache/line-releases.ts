/** Frees the cache lines of sessions that have sent `line.release`, within the work budget of each log entry. */
import { firstItems, withinBudget } from '../../engine/entry-budget.js';
import type { Position } from '../../engine/service.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { numberKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { CoherenceDirectory } from './directory.js';

/**
 * How many lines an entry frees that no request waits for. All shards of a node free lines concurrently, in every
 * entry, so the full work budget would delay each command by a second.
 */
const IDLE_LINES_PER_ENTRY = 16;

export class LineReleases {
  readonly #directory: CoherenceDirectory;
  readonly #sessions: Table<number, number>;

  constructor(tables: Tables, directory: CoherenceDirectory) {
    this.#directory = directory;
    this.#sessions = tables.open('cache.releases', numberKey, { ...numberRow, since: 9 });
  }

  get isEmpty(): boolean {
    return this.#sessions.size === 0;
  }

  has(session: number): boolean {
    return this.#sessions.get(session) !== undefined;
  }

  add(session: number): void {
    this.#sessions.put(session, 0);
  }

  advance(at: Position, free: (key: string, session: number) => void): void {
    for (const [session] of withinBudget(at, this.#sessions.scan())) {
      for (const key of withinBudget(at, this.#keysOf(session))) free(key, session);
      if (firstItems(this.#directory.unorphanedKeysOf(session), 1).length === 0) this.#sessions.delete(session);
    }
  }

  /** Recalled keys come first, because requests wait for them. */
  *#keysOf(session: number): Iterable<string> {
    for (const key of this.#directory.keysRecalledFrom(session))
      if (this.#directory.lines.get(key)?.isOrphaned === false) yield key;
    yield* firstItems(this.#directory.unorphanedKeysOf(session), IDLE_LINES_PER_ENTRY);
  }
}
