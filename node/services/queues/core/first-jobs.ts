import type { PagedIndex } from '../../../engine/tables/paged-table.js';

const REMEMBERED_QUEUES_MAX = 1024;

/**
 * Finds the lowest job ID of a queue in a paged table. A scan reads past the rows that were deleted since the last
 * checkpoint, so each search starts where the queue's previous one ended.
 */
export class FirstJobs<V> {
  readonly #rows: PagedIndex<readonly [queue: string, id: number], V>;
  /** No row of the queue has a lower ID. This is only a cache, which can differ between replicas. */
  readonly #lowerBounds = new Map<string, number>();

  constructor(rows: PagedIndex<readonly [queue: string, id: number], V>) {
    this.#rows = rows;
    rows.observe(([queue, id], _, row) => {
      if (row !== undefined && id < (this.#lowerBounds.get(queue) ?? 0)) this.#lowerBounds.set(queue, id);
    });
  }

  of(queue: string): number | undefined {
    const [first] = this.#rows.scan([queue, this.#lowerBounds.get(queue) ?? 0], [queue, Number.MAX_SAFE_INTEGER]);
    if (first === undefined) return undefined;
    const [[, id]] = first;
    if (this.#lowerBounds.size >= REMEMBERED_QUEUES_MAX) this.#lowerBounds.clear();
    this.#lowerBounds.set(queue, id);
    return id;
  }
}
