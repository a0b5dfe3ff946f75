/**
 * Frees the cache lines of sessions that have sent `line.release`: immediately if a request waits, and otherwise at a
 * steady pace. All shards of a node do this concurrently, so using the work budget would delay calls by seconds.
 */
import { firstItems, withinBudget } from '../../engine/entry-budget.js';
import type { Position } from '../../engine/service.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { numberKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { CoherenceDirectory } from './directory.js';
import type { CacheLineLimits } from './limits.js';

const LINES_PER_STEP = 32;
/** The pace would free all of a shard's holds in this time, so a node's work does not depend on its shard count. */
const SWEEP_MS = 300_000;
const STEP_INTERVAL_MS_MAX = 3000;
/** More sessions are not paced, because each log entry checks all paced sessions. */
const PACED_SESSIONS_MAX = 16;

export class LineReleases {
  readonly #directory: CoherenceDirectory;
  /** Released lines count towards the limit of holds, and must not cause a write to be refused. */
  readonly #pacedHoldsMax: number;
  /** Session -> the cluster time of its next step. */
  readonly #sessions: Table<number, number>;

  constructor(tables: Tables, directory: CoherenceDirectory, limits: CacheLineLimits) {
    this.#directory = directory;
    this.#pacedHoldsMax = limits.cache_holds_max / 2;
    this.#sessions = tables.open('cache.releases', numberKey, { ...numberRow, since: 9 });
  }

  get isEmpty(): boolean {
    return this.#sessions.size === 0;
  }

  has(session: number): boolean {
    return this.#sessions.get(session) !== undefined;
  }

  /** Many lines wait for their first step, because the stopping node is about to transfer its leaderships. */
  add(session: number, at: Position): void {
    const isOneStep = firstItems(this.#directory.unorphanedKeysOf(session), LINES_PER_STEP).length < LINES_PER_STEP;
    this.#sessions.put(session, isOneStep ? 0 : at.time + STEP_INTERVAL_MS_MAX);
  }

  deadline(): number {
    let deadline = Number.POSITIVE_INFINITY;
    if (this.isEmpty) return deadline;
    if (!this.#isPaced) return 0;
    for (const [session, stepTime] of this.#sessions.scan()) {
      const isAwaited = firstItems(this.#directory.keysRecalledFrom(session), 1).length > 0;
      deadline = Math.min(deadline, isAwaited ? 0 : stepTime);
    }
    return deadline;
  }

  advance(at: Position, free: (key: string, session: number) => void): void {
    const directory = this.#directory;
    for (const [session, stepTime] of withinBudget(at, this.#sessions.scan())) {
      for (const key of withinBudget(at, directory.keysRecalledFrom(session))) free(key, session);
      if (at.time < stepTime && this.#isPaced) continue;
      for (const key of withinBudget(at, firstItems(directory.unorphanedKeysOf(session), LINES_PER_STEP)))
        free(key, session);
      const interval_ms = Math.min(STEP_INTERVAL_MS_MAX, Math.ceil((SWEEP_MS * LINES_PER_STEP) / directory.holdCount));
      if (firstItems(directory.unorphanedKeysOf(session), 1).length === 0) this.#sessions.delete(session);
      else this.#sessions.put(session, at.time + interval_ms);
    }
  }

  get #isPaced(): boolean {
    return this.#sessions.size <= PACED_SESSIONS_MAX && this.#directory.holdCount <= this.#pacedHoldsMax;
  }
}
