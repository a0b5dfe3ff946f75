/** Trims a queue's finished jobs as the worker that finishes a job asks, whatever their own retention options are. */
import { EntryBudget, hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature } from '../core/job-feature.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { FinishedState } from '../retention/finished-lists.js';
import { OLDEST } from '../retention/finished-lists.js';

type ListKey = readonly [queue: string, state: string];

export class FinishedTrims implements JobFeature {
  readonly #lifecycle: MessageLifecycle;
  /** For each list that the work budget has left too long, the number of jobs to keep. */
  readonly #unfinished: Table<ListKey, number>;
  readonly #budget = new EntryBudget();

  constructor(tables: Tables, lifecycle: MessageLifecycle) {
    this.#lifecycle = lifecycle;
    this.#unfinished = tables.open('queues.finished.trims', tupleKey('string', 'string'), { ...numberRow, since: 7 });
  }

  /** Keeps the newest `count` jobs. */
  trimToCount(queue: string, state: FinishedState, count: number, at: Instant): void {
    const isTooLong = () => this.#lifecycle.retention.lists.countOf(queue, state) > count;
    for (let steps = 0; isTooLong() && hasBudget(at, steps); steps++) this.#dropOldest(queue, state, at);
    if (isTooLong()) this.#unfinished.put([queue, state], count);
    else if (this.#unfinished.size > 0) this.#unfinished.delete([queue, state]);
  }

  /** Drops up to `limit` jobs of at least this age, as far as the work budget allows. */
  trimByAge(queue: string, state: FinishedState, age_ms: number, limit: number, at: Instant): void {
    const { lists } = this.#lifecycle.retention;
    for (let steps = 0; steps < limit && hasBudget(at, steps >> 1); steps++) {
      const oldest = lists.get(queue, lists.idAt(queue, state, OLDEST));
      if (oldest === undefined || oldest.finishedAt > at.date - age_ms) return;
      this.#dropOldest(queue, state, at);
    }
  }

  deadline(): number {
    return this.#unfinished.size > 0 ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Instant): void {
    while (this.#unfinished.size > 0 && this.#budget.isAvailable(at)) {
      const [[queue, state], count] = this.#unfinished.first() as [ListKey, number];
      this.#budget.spend(1);
      this.trimToCount(queue, state as FinishedState, count, at);
    }
  }

  #dropOldest(queue: string, state: FinishedState, at: Instant): void {
    const lifecycle = this.#lifecycle;
    const id = lifecycle.retention.lists.idAt(queue, state, OLDEST);
    const deadLetter = lifecycle.locate(queue, id);
    if (deadLetter === undefined) lifecycle.retention.dropCompleted(queue, id, at);
    else lifecycle.cancel(queue, deadLetter, at);
  }
}
