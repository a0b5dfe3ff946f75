/**
 * Counts the rows of a paged table per queue, from `RULES_V7` on. The rows that exist at the rules switch are counted
 * in key order over the following log entries. A change of a row that this count has not reached yet is ignored.
 */
import { bytes, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import { RULES_V7, StateMachineRules } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { plainRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { type KeyCodec, numberKey, stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature } from './job-feature.js';

export interface QueueTotal {
  readonly rows: number;
  /** The sum of `amountOf` over the rows. */
  readonly amount: number;
}

interface CountedTable<K, V> {
  readonly rows: PagedIndex<K, V>;
  readonly key: KeyCodec<K>;
  amountOf(row: V): number;
  /** Receives each change that the totals include. */
  onCounted?(key: K, previous: V | undefined, row: V | undefined): void;
}

const NO_TOTAL: QueueTotal = { rows: 0, amount: 0 };
const TOTAL_ROW = { ...recordRow({ rows: u53, amount: u53 }), since: 8, isSummary: true };
const CURSOR_ROW = { ...plainRow(bytes(LIMITS.body_bytes_max)), since: 8 };
const CURSOR_KEY = 0;

export class QueueTotals<K extends readonly [queue: string, ...number[]], V> implements JobFeature {
  readonly #source: CountedTable<K, V>;
  readonly #rules: StateMachineRules;
  readonly #totals: Table<string, QueueTotal>;
  /** The encoded key from which on the rows are not counted yet. Empty if all are. */
  readonly #cursor: Table<number, Buffer>;
  #uncountedFrom: K | undefined;

  constructor(tables: Tables, name: string, source: CountedTable<K, V>) {
    this.#source = source;
    this.#rules = new StateMachineRules(tables);
    this.#totals = tables.open(`${name}.by_queue`, stringKey, TOTAL_ROW);
    this.#cursor = tables.open(`${name}.uncounted`, numberKey, CURSOR_ROW);
    this.#cursor.observe((_, __, key) => {
      this.#uncountedFrom = key && source.key.decode(key);
    });
  }

  /** True if the totals include every row. Until then, a caller must keep the behaviour of the earlier rules. */
  get isComplete(): boolean {
    return this.#rules.version >= RULES_V7 && this.#uncountedFrom === undefined;
  }

  of(queue: string): QueueTotal {
    return this.#totals.get(queue) ?? NO_TOTAL;
  }

  observe(listener: (queue: string) => void): void {
    this.#totals.observe((queue) => listener(queue));
  }

  /** Call for each change of the table. An observer would also receive the rows that a restart loads. */
  count(key: K, previous: V | undefined, row: V | undefined): void {
    if (this.#rules.version < RULES_V7) return;
    if (this.#uncountedFrom === undefined || this.#source.key.compare(key, this.#uncountedFrom) < 0)
      this.#add(key, previous, row);
  }

  onRulesChanged(previousVersion: number, { rulesVersion }: Instant): void {
    if (previousVersion >= RULES_V7 || rulesVersion < RULES_V7) return;
    const [first] = this.#source.rows.first() ?? [];
    if (first !== undefined) this.#cursor.put(CURSOR_KEY, this.#source.key.encode(first));
  }

  deadline(): number {
    return this.#uncountedFrom === undefined ? Number.POSITIVE_INFINITY : 0;
  }

  advance(at: Instant): void {
    if (this.#uncountedFrom === undefined) return;
    let steps = 0;
    for (const [key, row] of this.#source.rows.scan(this.#uncountedFrom)) {
      if (!hasBudget(at, steps++)) {
        this.#cursor.put(CURSOR_KEY, this.#source.key.encode(key));
        return;
      }
      at.work?.spend(1, this.#source.amountOf(row));
      this.#add(key, undefined, row);
    }
    this.#cursor.delete(CURSOR_KEY);
  }

  #add(key: K, previous: V | undefined, row: V | undefined): void {
    const [queue] = key;
    let { rows, amount } = this.of(queue);
    if (previous !== undefined) [rows, amount] = [rows - 1, amount - this.#source.amountOf(previous)];
    if (row !== undefined) [rows, amount] = [rows + 1, amount + this.#source.amountOf(row)];
    if (rows === 0) this.#totals.delete(queue);
    else this.#totals.put(queue, { rows, amount });
    this.#source.onCounted?.(key, previous, row);
  }
}
