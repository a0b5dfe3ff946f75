/**
 * The time that a temporary cluster has skipped, as a shard's log has recorded it. Deduplication windows and rate limits
 * per second use cluster time, which a skip does not move, so they count the skipped time separately.
 */
import { u53 } from '../../../../protocol/encoding/fields.js';
import { RULES_V11, rowsVersionOf } from '../../../engine/rules.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

const SKIPS_ROW = recordRow({ total_ms: u53, elapsed_ms: u53 });
const ROW_KEY = 0;
/** Keeps the timestamp of a deduplication ID within its 48 bits. */
const ELAPSED_MS_MAX = 2 ** 47;

export class LoggedSkips {
  /** The total of the last `skipped` entry. */
  total_ms = 0;
  /** The sum of all skips. It exceeds `total_ms` if the shard was restored from a cluster that had skipped time. */
  elapsed_ms = 0;
  readonly #table: Table<number, ReturnType<typeof SKIPS_ROW.unpack>>;

  constructor(tables: Tables) {
    this.#table = tables.open('queues.skips', numberKey, { ...SKIPS_ROW, since: rowsVersionOf(RULES_V11) });
    this.#table.observe((_, __, row) => {
      this.total_ms = row?.total_ms ?? 0;
      this.elapsed_ms = row?.elapsed_ms ?? 0;
    });
  }

  /** Returns the newly skipped time in ms, which is 0 for a repeated total. */
  record(total_ms: number): number {
    const ms = Math.max(0, total_ms - this.total_ms);
    this.#table.put(ROW_KEY, { total_ms, elapsed_ms: Math.min(this.elapsed_ms + ms, ELAPSED_MS_MAX) });
    return ms;
  }
}
