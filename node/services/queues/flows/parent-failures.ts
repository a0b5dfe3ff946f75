/**
 * Moves the parents of failed children to the dead-letter queue. Each such parent can fail its own parent, and one purge
 * can fail thousands of flows, so the failures are queued and one log entry handles a limited number.
 */
import { clipText, text } from '../../../../protocol/encoding/fields.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { EntryBudget, hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import { indexBy } from '../../../engine/tables/indexes.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, plainRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement, type ReadonlyIndex, type Table } from '../../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { rejectJob } from '../consumers/settlement.js';
import type { JobKey } from '../core/job-feature.js';
import { stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';

const REASON_LENGTH_MAX = QUEUE_SERVICE.limits.reason_length_max.value;
const FAILURES_PER_ENTRY_MAX = 1000;

/** A redrive counts as ended if no further page has arrived for this long. */
const REDRIVE_PAGE_TIMEOUT_MS = 5000;

/** Takes the place of a reason for a parent whose children must first be examined. */
export const UNEXAMINED = '';

/** Returns why a blocked parent must fail, or undefined. It must spend the budget for the child records that it reads. */
export type ExamineChildren = (parent: JobKey, budget: EntryBudget, at: Instant) => string | undefined;

export class ParentFailures {
  /** The failure reason of each parent that must still be moved. */
  readonly #queued: PagedIndex<JobKey, string>;
  /** Redriven parents that are examined only after their redrive, whose later pages can contain their children. */
  readonly #postponed: PagedIndex<JobKey, number>;
  /** For each queue with postponed parents, the cluster time at which its redrive counts as ended. */
  readonly #redriveEnds: Table<string, number>;
  readonly #queuesByRedriveEnd: ReadonlyIndex<readonly [number, string], number>;
  readonly #lifecycle: MessageLifecycle;
  readonly #budget = new EntryBudget(FAILURES_PER_ENTRY_MAX);
  readonly #examineChildren: ExamineChildren;
  #isRunning = false;

  constructor(tables: Tables, lifecycle: MessageLifecycle, examineChildren: ExamineChildren) {
    this.#examineChildren = examineChildren;
    this.#queued = openPagedV5(tables, 'queues.flows.failures', tupleKey('string', 'number'), {
      ...plainRow(text(REASON_LENGTH_MAX)),
      since: 5,
      bytesOf: ([queue], reason) => queue.length + 2 * reason.length,
    });
    const row = { ...numberRow, since: 7 };
    this.#postponed = openPagedV5(tables, 'queues.flows.postponed', tupleKey('string', 'number'), row);
    this.#redriveEnds = tables.open('queues.flows.redrives', stringKey, row);
    this.#queuesByRedriveEnd = indexBy(this.#redriveEnds, tupleKey('number', 'string'), (queue, end) => [end, queue]);
    this.#lifecycle = lifecycle;
  }

  get hasQueued(): boolean {
    return this.#queued.size > 0;
  }

  /** True if a later log entry will fail or examine the parent. */
  has(parent: JobKey): boolean {
    return (this.#queued.get(parent) ?? this.#postponed.get(parent)) !== undefined;
  }

  /** The parent is examined by the next log entry, unless `onPartialRedrive` follows. */
  postpone(parent: JobKey): void {
    this.#postponed.put(parent, 0);
    this.#redriveEnds.put(parent[0], 0);
  }

  /** The last page does not end the wait, because it cannot be told apart from another caller's retry of one job. */
  onPartialRedrive(queue: string, { time }: Instant): void {
    if (this.#redriveEnds.get(queue) !== undefined) this.#redriveEnds.put(queue, time + REDRIVE_PAGE_TIMEOUT_MS);
  }

  deadline(): number {
    return this.hasQueued ? 0 : lowestKeyElement(this.#queuesByRedriveEnd);
  }

  advance(at: Instant): void {
    this.run(at);
    if (lowestKeyElement(this.#queuesByRedriveEnd) > at.time) return;
    const [[, queue]] = this.#queuesByRedriveEnd.first() as [readonly [number, string], number];
    let steps = 0;
    for (const [parent] of this.#postponed.scan([queue, 0], [queue, Number.MAX_SAFE_INTEGER])) {
      if (!hasBudget(at, steps++)) return;
      this.#postponed.delete(parent);
      if (this.#lifecycle.features.blockReasonOf(...parent) === 'children') this.add(parent, UNEXAMINED, at);
    }
    this.#redriveEnds.delete(queue);
  }

  add(parent: JobKey, reason: string, at: Instant): void {
    if (this.#queued.get(parent) === undefined) this.#queued.put(parent, clipText(reason, REASON_LENGTH_MAX), true);
    this.run(at);
  }

  /** Handles queued failures. The failure of a grandparent joins the running loop instead of recursing. */
  run(at: Instant): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    while (this.hasQueued && this.#budget.isAvailable(at)) {
      const [parent, reason] = this.#queued.first() as [JobKey, string];
      this.#queued.delete(parent);
      this.#budget.spend(1);
      this.#fail(parent, reason, at);
    }
    this.#isRunning = false;
  }

  /** Before `RULES_V6`, the dead-letter queue can be full. The parent then stays blocked. */
  #fail([queue, id]: JobKey, queuedReason: string, at: Instant): void {
    const lifecycle = this.#lifecycle;
    const location = lifecycle.messages.find(queue)?.find(id);
    if (location === undefined || stateNameAt(location) !== 'blocked') return;
    if (!lifecycle.capacity.canDeadLetter(queue, location.page.lengthAt(location.slot), at)) return;
    const reason = queuedReason === UNEXAMINED ? this.#examineChildren([queue, id], this.#budget, at) : queuedReason;
    if (reason === undefined) return;
    rejectJob(lifecycle, queue, location, clipText(reason, REASON_LENGTH_MAX), at);
    // Waking the queue also notifies the listeners of its job events.
    lifecycle.wake(queue);
  }
}
