/**
 * Moves the parents of failed children to the dead-letter queue. Each such parent can fail its own parent, and one purge
 * can fail thousands of flows, so the failures are queued and one log entry handles a limited number.
 */
import { clipText, text } from '../../../../protocol/encoding/fields.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues.js';
import { EntryBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { plainRow } from '../../../engine/tables/stored-table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobKey } from '../core/job-feature.js';
import type { MessageLifecycle } from '../core/message-lifecycle.js';
import { stateNameAt } from '../core/state-names.js';
import { rejectJob } from '../delivery/settlement.js';

const REASON_LENGTH_MAX = QUEUE_SERVICE.limits.reason_length_max.value;
const FAILURES_PER_ENTRY_MAX = 1000;

/** Takes the place of a reason for a parent whose children must first be examined. */
export const UNEXAMINED = '';

/** Returns why a blocked parent must fail, or undefined. It must spend the budget for the child records that it reads. */
export type ExamineChildren = (parent: JobKey, budget: EntryBudget) => string | undefined;

export class ParentFailures {
  /** The failure reason of each parent that must still be moved. */
  readonly #queued: PagedIndex<JobKey, string>;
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
    this.#lifecycle = lifecycle;
  }

  get hasQueued(): boolean {
    return this.#queued.size > 0;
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

  /** If the dead-letter queue is full, the parent stays blocked. */
  #fail([queue, id]: JobKey, queuedReason: string, at: Instant): void {
    const lifecycle = this.#lifecycle;
    const location = lifecycle.messages.find(queue)?.find(id);
    if (location === undefined || stateNameAt(location) !== 'blocked') return;
    if (!lifecycle.capacity.canAddDeadLetter(queue, location.page.lengthAt(location.slot))) return;
    const reason = queuedReason === UNEXAMINED ? this.#examineChildren([queue, id], this.#budget) : queuedReason;
    if (reason === undefined) return;
    rejectJob(lifecycle, queue, location, clipText(reason, REASON_LENGTH_MAX), at);
    // Waking the queue also notifies the listeners of its job events.
    lifecycle.wake(queue);
  }
}
