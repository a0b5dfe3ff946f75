/** Requeues the jobs of ended sessions. A session can hold a whole queue, so that can take several log entries. */
import { hasBudget } from '../../../engine/entry-budget.js';
import { RULES_V11, rowsVersionOf } from '../../../engine/rules.js';
import type { Effects, Instant } from '../../../engine/service.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { compareStrings, numberKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';
import { needsAck, toReceipts, type UnconfirmedDeliveries } from '../delivery/unconfirmed-deliveries.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { cancelDelivery } from './dispatch.js';
import { failJob, keepLock, recoverJob } from './settlement.js';

export class EndedSessions implements JobFeature {
  readonly #lifecycle: MessageLifecycle;
  readonly #unconfirmed: UnconfirmedDeliveries;
  /** The ended sessions that can still hold jobs, each with the number of jobs that it had in flight at its end. */
  readonly #unreleased: Table<number, number>;
  /** The sessions whose client has announced that it closes. A shard cannot otherwise tell that from an expiry. */
  readonly #closing: Table<number, number>;

  constructor(tables: Tables, lifecycle: MessageLifecycle, unconfirmed: UnconfirmedDeliveries) {
    this.#lifecycle = lifecycle;
    this.#unconfirmed = unconfirmed;
    this.#unreleased = tables.open('queues.ended_sessions', numberKey, { ...numberRow, since: 7 });
    this.#closing = tables.open('queues.closing_sessions', numberKey, {
      ...numberRow,
      since: rowsVersionOf(RULES_V11),
    });
  }

  /** Makes the end of the session requeue the jobs of its BullMQ processors, although they are locked. */
  markClosing(session: number): void {
    this.#closing.put(session, 0);
  }

  /** The caller must have removed the waiting commands of the sessions. */
  add(sessions: readonly number[], at: Instant, serveWaiters: ServeWaiters): void {
    const { inFlight } = this.#lifecycle.messages;
    const counts = new Map(
      sessions.map((session) => [session, this.#unreleased.get(session) ?? inFlight.countOf(session)]),
    );
    if (this.#release(counts, at, serveWaiters)) return;
    for (const [session, count] of counts) this.#unreleased.put(session, count);
  }

  deadline(): number {
    return this.#unreleased.size > 0 ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Instant, _effects: Effects, serveWaiters: ServeWaiters): void {
    for (let steps = 0; this.#unreleased.size > 0 && hasBudget(at, steps); steps++) {
      const [session, count] = this.#unreleased.first() as [number, number];
      if (this.#release(new Map([[session, count]]), at, serveWaiters)) this.#unreleased.delete(session);
    }
  }

  /** Returns false if the work budget has ended the release. */
  #release(inFlightCounts: ReadonlyMap<number, number>, at: Instant, serveWaiters: ServeWaiters): boolean {
    const queues = new Set<string>();
    let steps = 0;
    for (const queue of this.#releaseStepwise(inFlightCounts, at)) {
      if (queue !== undefined) queues.add(queue);
      if (!hasBudget(at, ++steps)) break;
    }
    const isComplete = hasBudget(at, steps);
    if (isComplete && this.#closing.size > 0)
      for (const session of inFlightCounts.keys()) this.#closing.delete(session);
    for (const queue of [...queues].sort(compareStrings)) serveWaiters(queue);
    return isComplete;
  }

  /** Yields after each step, with the queue whose waiters must be served. */
  *#releaseStepwise(inFlightCounts: ReadonlyMap<number, number>, at: Instant): Iterable<string | undefined> {
    const lifecycle = this.#lifecycle;
    const sessions = [...inFlightCounts.keys()];
    for (const { queue, request, messages } of this.#unconfirmed.removeSessions(sessions)) {
      if (!needsAck(request))
        for (const [id, delivery] of toReceipts(messages)) cancelDelivery(lifecycle, queue, id, delivery, at);
      yield needsAck(request) ? undefined : queue;
    }
    for (const [queue, id] of lifecycle.groupHolds.firstJobsOf(sessions)) {
      lifecycle.endGroupHold(queue, id);
      yield queue;
    }
    // Each job changes a row, so the budget ends no later than this list.
    for (const [queue, id, session] of lifecycle.messages.inFlightMessagesOf(new Set(sessions), at.work?.rows_max)) {
      const location = lifecycle.locate(queue, id);
      if (location !== undefined && !at.hasTimestamp) failJob(lifecycle, queue, location, 'lost', 0, at);
      else if (location && !keepLock(lifecycle, queue, location, this.#closing.get(session) !== undefined, at))
        recoverJob(lifecycle, queue, location, inFlightCounts.get(session) === 1, at);
      yield queue;
    }
  }
}
