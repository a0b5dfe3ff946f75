/**
 * Holds the chunked results of `completed` events, so that listeners can download them even if their jobs are gone.
 * `JobHistory` decides when each hold ends. Before `RULES_V9`, these holds are leases that never end early.
 */
import type { Instant } from '../../../engine/service.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { ChunkUsage } from './chunk-usage.js';
import type { ChunkedValues } from './chunked-values.js';

type HoldKey = readonly [time: number, id: string];

export class EventResults {
  readonly #values: ChunkedValues;
  readonly #usage: ChunkUsage;
  readonly #holds: PagedIndex<HoldKey, number>;

  constructor(tables: Tables, values: ChunkedValues, usage: ChunkUsage) {
    this.#values = values;
    this.#usage = usage;
    const row = { ...numberRow, since: 10, bytesOf: () => 100 };
    this.#holds = openPagedV5(tables, 'queues.chunks.event_results', tupleKey('number', 'string'), row);
  }

  /** The cluster time at which the oldest hold began, or Infinity if there is none. */
  get oldestTime(): number {
    return lowestKeyElement(this.#holds);
  }

  /** Estimates the size of the results that no job has. A value that several jobs share lowers the estimate. */
  get bytes(): number {
    if (this.#holds.size === 0) return 0;
    const { stored, unfinished, leased, dead, completed, children } = this.#usage.total;
    return Math.max(0, stored - unfinished - leased - dead - completed - children);
  }

  hold(id: string, { time }: Instant): void {
    // One command can complete several jobs with the same value.
    if (this.#holds.get([time, id]) !== undefined) return;
    this.#holds.put([time, id], 0, true);
    this.#values.countHolder(id, 1);
  }

  *all(): Iterable<HoldKey> {
    for (const [hold] of this.#holds.scan()) yield hold;
  }

  releaseOldest(): number {
    return this.release((this.#holds.first() as [HoldKey, number])[0]);
  }

  /** Returns the size of the result, or 0 if it has another holder. */
  release([time, id]: HoldKey): number {
    this.#holds.delete([time, id]);
    const { holderCount, size } = this.#values.countHolder(id, -1);
    return holderCount === 0 ? size : 0;
  }
}
