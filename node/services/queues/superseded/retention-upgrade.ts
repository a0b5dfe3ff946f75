/**
 * After the switch to `RULES_V5`, adds the dead letters of earlier releases to the lists of finished jobs, and copies the
 * completed jobs that release 0.3.0 kept in their events. It works from the newest job backwards, a page per log entry.
 */
import { u53 } from '../../../../protocol/encoding/fields.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import { RULES_V5 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { JobFeature } from '../core/job-feature.js';
import { STATE_MASKS } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { OLDEST } from '../retention/finished-lists.js';

/** What remains of a queue: the dead letters below an ID (0: none), and the events up to a number. */
interface Remainder {
  readonly belowId: number;
  readonly lastEvent: number;
}

const PAGE_JOBS_MAX = 1000;
const PAGE_BYTES_MAX = 4 << 20;

export class RetentionUpgrade implements JobFeature {
  readonly #lifecycle: MessageLifecycle;
  readonly #remainders: Table<string, Remainder>;

  constructor(tables: Tables, lifecycle: MessageLifecycle) {
    this.#lifecycle = lifecycle;
    const row = { ...recordRow({ belowId: u53, lastEvent: u53 }), since: 6 };
    this.#remainders = tables.open('queues.finished.upgrade', stringKey, row);
  }

  onRulesChanged(previousVersion: number, { rulesVersion }: Instant): void {
    if (previousVersion >= RULES_V5 || rulesVersion < RULES_V5) return;
    const { messages, events, ids } = this.#lifecycle;
    const withDeadLetters = [...messages.nonEmptyQueues()].filter(({ deadLetters }) => deadLetters.messages > 0);
    for (const queue of [...withDeadLetters.map(({ name }) => name), ...events.retainingQueues()])
      this.#remainders.put(queue, {
        belowId: ids.last(queue) + 1,
        lastEvent: events.eventRangeOf(queue).lastEventNumber,
      });
  }

  deadline(): number {
    return this.#remainders.size > 0 ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Instant): void {
    const [queue, remainder] = this.#remainders.first() ?? [];
    if (queue === undefined || remainder === undefined) return;
    const belowId = this.#addDeadLetters(queue, remainder.belowId, at);
    const lastEvent = this.#copyCompletedJobs(queue, remainder.lastEvent, at);
    if (belowId === 0 && lastEvent === 0) this.#remainders.delete(queue);
    else this.#remainders.put(queue, { belowId, lastEvent });
  }

  #addDeadLetters(queue: string, belowId: number, at: Instant): number {
    const { messages, retention, deadLetterReasons } = this.#lifecycle;
    const messageQueue = messages.find(queue);
    if (messageQueue === undefined || belowId === 0) return 0;
    const ids = messageQueue.idsBelow(belowId, STATE_MASKS.dead, PAGE_JOBS_MAX);
    for (const [steps, id] of ids.entries()) {
      if (!hasBudget(at, steps)) return id + 1;
      if (retention.lists.get(queue, id) !== undefined) continue;
      const priority = messageQueue.priorityOf(messageQueue.find(id) as MessageLocation);
      retention.addDead(queue, id, priority, deadLetterReasons.failureOf(queue, id)?.failedAt ?? at.date, OLDEST);
    }
    return ids.length < PAGE_JOBS_MAX ? 0 : (ids.at(-1) as number);
  }

  #copyCompletedJobs(queue: string, lastEvent: number, at: Instant): number {
    const { events, retention } = this.#lifecycle;
    for (let eventNumber = lastEvent, bytes = 0; ; eventNumber--) {
      const event = events.eventAt(queue, eventNumber);
      if (event === undefined) return 0;
      const steps = lastEvent - eventNumber;
      if (steps === PAGE_JOBS_MAX || bytes > PAGE_BYTES_MAX || !hasBudget(at, steps)) return eventNumber;
      const job = events.completedJobOf(event);
      bytes += (event.value?.length ?? 0) + (job?.body?.length ?? 0);
      if (job !== undefined) retention.addCompleted(queue, event.jobId, job, event.timestamp, at, OLDEST);
    }
  }
}
