/** Counts the jobs that were removed while in flight. The count is the cursor of the subscription `queue.removals`. */
import { REMOVALS_TOPIC_ITEM } from '../../../../protocol/schema/services/queues/job-admin.js';
import type { ChangeFeed } from '../../../engine/change-feed.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

const ROW_KEY = 0;

export class InFlightRemovals {
  readonly #table: Table<number, number>;
  readonly #changes: ChangeFeed;

  constructor(tables: Tables, changes: ChangeFeed) {
    this.#table = tables.open('queues.removals', numberKey, { ...numberRow, since: 5 });
    this.#changes = changes;
  }

  get count(): number {
    return this.#table.get(ROW_KEY) ?? 0;
  }

  /** Must be called only under `RULES_V4`. */
  record(queue: string): void {
    this.#table.put(ROW_KEY, this.count + 1);
    this.#changes.report(queue, REMOVALS_TOPIC_ITEM);
  }
}
