/** Counts the deliveries to the workers of a queue that bring their own rate limit. A window starts with its first delivery. */
import { u53 } from '../../../../protocol/encoding/fields.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import { maintainIndex } from '../../../engine/tables/indexes.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement } from '../../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature } from '../core/job-feature.js';

interface Window {
  readonly count: number;
  /** An `Instant.date`. */
  readonly end: number;
  /** The limit of the worker that received the last job, or 0. Only `queue.why` reads it. */
  readonly workerMax: number;
}

export class LimiterWindows implements JobFeature {
  readonly #windows: PagedIndex<string, Window>;
  readonly #queuesByEnd: PagedIndex<readonly [number, string], number>;

  constructor(tables: Tables) {
    this.#windows = openPagedV5(tables, 'queues.windows', stringKey, {
      ...recordRow({ count: u53, end: u53, workerMax: u53 }),
      since: 7,
    });
    this.#queuesByEnd = openPagedV5(
      tables,
      'queues.windows.ends',
      tupleKey('number', 'string'),
      { ...numberRow, since: 7 },
      true,
    );
    maintainIndex(
      this.#windows,
      this.#queuesByEnd,
      (queue, { end }) => [end, queue] as const,
      () => 0,
    );
  }

  get size(): number {
    return this.#windows.size;
  }

  get(queue: string, { date }: Instant): readonly [count: number, left_ms: number] {
    const window = this.size === 0 ? undefined : this.#windows.get(queue);
    return window === undefined || window.end <= date ? [0, 0] : [window.count, window.end - date];
  }

  workerMaxOf(queue: string): number {
    return this.#windows.get(queue)?.workerMax ?? 0;
  }

  /** A window without time left is deleted. */
  set(queue: string, count: number, left_ms: number, { date }: Instant, workerMax = 0): void {
    if (left_ms === 0) this.#windows.delete(queue);
    else this.#windows.put(queue, { count, end: Math.min(date + left_ms, Number.MAX_SAFE_INTEGER), workerMax });
  }

  dateDeadline(): number {
    return this.size === 0 ? Number.POSITIVE_INFINITY : lowestKeyElement(this.#queuesByEnd);
  }

  advance(at: Instant): void {
    for (let steps = 0; this.dateDeadline() <= at.date && hasBudget(at, steps); steps++)
      this.#windows.delete(this.#queuesByEnd.first()?.[0][1] as string);
  }
}
