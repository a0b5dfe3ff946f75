/** Counts the workers whose wait has ended without a job and that have not fetched yet, so that one job wakes one worker. */
import { u53 } from '../../../../protocol/encoding/fields.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import { indexBy } from '../../../engine/tables/indexes.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement } from '../../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

/** A worker that has not fetched after this time may be blocked, so the next one is notified. */
export const NOTIFICATION_TIMEOUT_MS = 250;

export class NotifiedWorkers {
  readonly #rows;
  readonly #byDeadline;

  constructor(tables: Tables) {
    this.#rows = tables.open('queues.notified', stringKey, { ...recordRow({ count: u53, deadline: u53 }), since: 7 });
    this.#byDeadline = indexBy(
      this.#rows,
      tupleKey('number', 'string'),
      (queue, { deadline }) => [deadline, queue] as const,
    );
  }

  countOf(queue: string): number {
    return this.#rows.size === 0 ? 0 : (this.#rows.get(queue)?.count ?? 0);
  }

  add(queue: string, change: number, { time }: Instant): void {
    const { count = 0, deadline = time + NOTIFICATION_TIMEOUT_MS } = this.#rows.get(queue) ?? {};
    if (count + change > 0) this.#rows.put(queue, { count: count + change, deadline });
    else this.#rows.delete(queue);
  }

  deadline(): number {
    return lowestKeyElement(this.#byDeadline);
  }

  advance(at: Instant, serveWaiters: (queue: string) => void): void {
    for (let steps = 0; this.deadline() <= at.time && hasBudget(at, steps); steps++) {
      const queue = this.#byDeadline.first()?.[0][1] as string;
      this.#rows.delete(queue);
      serveWaiters(queue);
    }
  }
}
