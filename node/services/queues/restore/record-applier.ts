/**
 * Applies the records of `queue.restore`. Each record keeps the queue's invariants, whatever came before it, so that a
 * partial queue can be read and deleted. A record for a job that the queue lacks has no effect, because a shard at its
 * limits drops completed jobs at any time.
 */

import { describeTagMismatch } from '../../../../protocol/schema/flow-rules.js';
import { isLargeResult } from '../../../../protocol/schema/job-results.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { toDeliveryNumber } from '../../../../protocol/schema/receipt.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import type {
  RecordOf,
  RestoredJobFields,
  RestoreRecord,
} from '../../../../protocol/schema/services/queues/queue-restore.js';
import { type Instant, type Position, type Rejection, rejection } from '../../../engine/service.js';
import type { StateRecord } from '../../messages/message-page.js';
import {
  BLOCKED_DUE_TIME,
  failuresOf,
  NEW_MESSAGE_BITS,
  STATES,
  withExpiryFlag,
  withFailures,
  withState,
} from '../../messages/state-bits.js';
import { parseJobs } from '../commands/job-adder.js';
import { jobDataFullError, queueFullError } from '../core/capacity.js';
import { type NewJob, NO_JOBS } from '../core/job-feature.js';
import { NEVER_EXPIRES } from '../deduplication/recurring-dedup-ids.js';
import { restoreChild, restoreParent } from '../flows/restored-flows.js';
import { LARGE_RESULT, type MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import type { ListEnd } from '../retention/finished-lists.js';
import { checkIncomingJob, toIncomingJob } from '../successors/new-jobs.js';

export interface RestoreMode {
  /** The generation of the job's next delivery numbers. Undefined for a restore that began before `RULES_V11`. */
  readonly generation: number | undefined;
  /** The end of the list of finished jobs at which a completed job or a dead letter is added. */
  readonly end: ListEnd;
}

/** Each function returns a rejection if it can fail. */
type Appliers = {
  readonly [K in RestoreRecord[0]]: (queue: string, fields: RecordOf<K>, at: Position, mode: RestoreMode) => unknown;
};

/** Converts a Unix time to an `Instant.date`. A time before the start of the shard's timeline becomes that start. */
function toDate(time: number, { date, wall = 0 }: Instant): number {
  return Math.max(1, Math.min(date + (time - wall), BLOCKED_DUE_TIME - 1));
}

const invalid = (queue: string, id: number, problem: string) =>
  rejection('INVALID', `cannot restore job ${id} of queue ${queue}: ${problem}`, { queue, id });

export class RecordApplier {
  readonly #queues: ShardQueueService;
  readonly #lifecycle: MessageLifecycle;
  readonly #appliers: Appliers;

  constructor(queues: ShardQueueService) {
    const { lifecycle, records, flows } = queues;
    this.#queues = queues;
    this.#lifecycle = lifecycle;
    this.#appliers = {
      job: (queue, fields, at, mode) => this.#addJob(queue, fields, at, mode),
      state: (queue, [id, state]) => records.restore(queue, id, { state }),
      log: (queue, [id, log]) => records.restore(queue, id, { log }),
      result: (queue, fields, at) => this.#setResult(queue, fields, at),
      failure: (queue, fields, at) => this.#setFailure(queue, fields, at),
      successor: (queue, fields, at) => this.#setSuccessor(queue, fields, at),
      dead: (queue, fields, at, { end }) => this.#listDeadLetter(queue, fields, at, end),
      unique: (queue, [id, key, latest], at) =>
        lifecycle.uniqueJobs.restore(queue, id, lifecycle.groups.groupOf(queue, id), key, latest && toDate(latest, at)),
      open: (queue, [id]) => {
        if (flows.parents.get(queue, id) === undefined) flows.open.open([queue, id], []);
      },
      child: (queue, fields, at) => this.#addChild(queue, fields, at),
      parent: (queue, [id, fields]) => restoreParent(lifecycle, flows, [queue, id], fromPairs(fields)),
      pause: (queue, [group, until], { date, wall = 0 }) => {
        if (until <= wall) return undefined;
        const pause_ms = Math.min(until - wall, BLOCKED_DUE_TIME - 1 - date);
        const { queueThrottles, groupThrottles } = lifecycle;
        return group ? groupThrottles.pause(queue, group, pause_ms, date) : queueThrottles.pause(queue, pause_ms, date);
      },
      turn: (queue, [priority, partition]) => lifecycle.partitions.moveToBack(queue, priority, partition),
      schedule: (queue, fields, at) => this.#addSchedule(queue, fields, at),
    };
  }

  /** Returns an error response if the record has had no effect. */
  apply(queue: string, [kind, fields]: RestoreRecord, at: Position, mode: RestoreMode): Rejection | undefined {
    const { jobTables } = this.#lifecycle;
    if (jobTables.isOverdrawnBy(queue)) return jobDataFullError(queue, jobTables.bytes_max);
    const isAboutJob = kind !== 'job' && kind !== 'pause' && kind !== 'turn' && kind !== 'schedule';
    if (isAboutJob && !this.#lifecycle.hasJob(queue, fields[0])) return undefined;
    return this.#appliers[kind](queue, fields as never, at, mode) as Rejection | undefined;
  }

  #addJob(
    queue: string,
    [id, state, body, pairs]: RecordOf<'job'>,
    at: Position,
    { generation, end }: RestoreMode,
  ): Rejection | undefined {
    const lifecycle = this.#lifecycle;
    const fields = fromPairs(pairs);
    const jobs = parseJobs([[queue, body, fields.options ?? []]]);
    if ('form' in jobs) return jobs;
    const job = jobs[0] as NewJob;
    if (id === 0 || id > lifecycle.ids.last(queue) || lifecycle.hasJob(queue, id))
      return invalid(queue, id, 'its ID is taken or was not reserved');
    if (lifecycle.identities.findId(queue, job.options.key) !== undefined)
      return invalid(queue, id, 'its key is taken');
    const [, , dedupId = ''] = (state === 'waiting' && fields.recurrence) || [];
    const refusal =
      lifecycle.checkBody(queue, body) ??
      lifecycle.features.check(jobs, at) ??
      (state === 'completed' ? undefined : lifecycle.capacity.checkRestore(queue, body.length, state === 'dead')) ??
      this.#checkDedupCapacity(queue, dedupId);
    if (refusal !== undefined) return refusal;
    const [created = 0, started = 0, finished = 0] = fields.times ?? [];
    const times = { created, started, finished, progressEvent: 0 };
    const { deliveries = 0 } = fields;
    if (state === 'completed') lifecycle.features.onAdded(queue, id, job.options, at, NO_JOBS);
    else lifecycle.restore(queue, id, job, toStateRecord(state, fields, at), { deliveries, generation }, at);
    if (dedupId !== '') lifecycle.recurringDedupIds.add(queue, dedupId, id, NEVER_EXPIRES);
    if (fields.place !== undefined) lifecycle.positions.restore(queue, id, ...fields.place);
    if (state !== 'completed') {
      lifecycle.events.restoreTimes(queue, id, times);
      return undefined;
    }
    const { priority = PRIORITY.normal, group = '' } = job.options;
    const { failures = 0, finished_at = at.wall ?? 0, lacks_body } = fields;
    const retained = {
      body: lacks_body ? null : body,
      result: null,
      priority,
      group,
      deliveries: toDeliveryNumber(generation, deliveries),
      failures,
    };
    lifecycle.chunks.hold(queue, id, 'body', retained.body, 'completed');
    lifecycle.retention.addCompleted(queue, id, { ...retained, ...times }, toDate(finished_at, at), at, end);
    return undefined;
  }

  #checkDedupCapacity(queue: string, dedupId: string): Rejection | undefined {
    const { recurringDedupIds, limits } = this.#lifecycle;
    if (dedupId === '' || recurringDedupIds.size < limits.dedup_ids_max) return undefined;
    return queueFullError(queue, `the shard of queue ${queue} has reached its limit of deduplication IDs`);
  }

  #setResult(queue: string, [id, value]: RecordOf<'result'>, at: Position): Rejection | undefined {
    const { retention, chunks } = this.#lifecycle;
    if (retention.completed.get(queue, id)?.result !== null) return undefined;
    const missing = chunks.check(queue, value);
    if (missing !== undefined) return missing;
    this.#queues.records.onCompleted(queue, id, value, at, true);
    chunks.hold(queue, id, 'result', value, 'completed');
    retention.completed.change(queue, id, { result: isLargeResult(value) ? LARGE_RESULT : value });
    return undefined;
  }

  #setFailure(queue: string, [id, reason, stack, failedAt]: RecordOf<'failure'>, at: Position): void {
    const { deadLetterReasons } = this.#lifecycle;
    const location = this.#lifecycle.locate(queue, id);
    if (location === undefined) return;
    const then = { ...at, date: toDate(failedAt, at) };
    if (location.page.stateAt(location.slot) === STATES.dead)
      deadLetterReasons.record(queue, id, { reason, stack }, then);
    else if (failuresOf(location.page.recordAt(location.slot).bits) > 0)
      deadLetterReasons.recordRetry(queue, id, { reason, stack }, then);
  }

  #setSuccessor(queue: string, [id, wire]: RecordOf<'successor'>, at: Position): Rejection | undefined {
    const job = toIncomingJob(queue, wire, 0, at);
    if (job.queue !== queue || !job.fields.keep_last || this.#lifecycle.locate(queue, id) === undefined)
      return invalid(queue, id, 'it cannot have this successor');
    const refusal = checkIncomingJob(queue, job) ?? this.#lifecycle.checkBody(queue, job.body);
    if (refusal === undefined) this.#queues.successors.set(id, job);
    return refusal;
  }

  #listDeadLetter(queue: string, [id, finishedAt]: RecordOf<'dead'>, at: Position, end: ListEnd): void {
    const { messages, retention } = this.#lifecycle;
    const location = this.#lifecycle.locate(queue, id);
    if (location?.page.stateAt(location.slot) !== STATES.dead || retention.lists.get(queue, id) !== undefined) return;
    retention.addDead(queue, id, messages.getOrCreate(queue).priorityOf(location), toDate(finishedAt, at), end);
  }

  #addChild(queue: string, [id, childQueue, childId, status, pairs]: RecordOf<'child'>, at: Position) {
    const { restores, chunks } = this.#lifecycle;
    const fields = fromPairs(pairs);
    const isForeign = fields.policy !== undefined && !restores.isRestoring(childQueue);
    const problem = isForeign
      ? `queue ${childQueue} of its child is not being restored`
      : describeTagMismatch(queue, childQueue);
    if (problem !== undefined) return invalid(queue, id, problem);
    return (
      chunks.check(childQueue, fields.result) ??
      restoreChild(this.#lifecycle, this.#queues.flows, [queue, id], [childQueue, childId], status, fields, at)
    );
  }

  #addSchedule(queue: string, [schedule, start_at, end_at, next_at, overlap]: RecordOf<'schedule'>, at: Position) {
    const outcome = this.#queues.setSchedule(
      queue,
      { schedule, skips_overlap: overlap !== null, start_at, end_at },
      at,
    );
    if (outcome.form === 'rejection') return outcome;
    const [lastJobId = 0, skippedCount = 0] = overlap ?? [];
    this.#queues.schedules.resume(queue, schedule[0], next_at, { lastJobId, skippedCount }, at);
    return undefined;
  }
}

function toStateRecord(state: 'waiting' | 'dead', fields: RestoredJobFields, at: Instant): StateRecord {
  const bits = withFailures(NEW_MESSAGE_BITS, fields.failures ?? 0);
  if (state === 'dead') return { bits: withState(bits, STATES.dead), due: 0, holder: 0, expiry: 0 };
  const { due_at, expires_at, recurrence: [every_ms = 0, expire_ms = 0] = [] } = fields;
  const delayEnd = due_at !== undefined || every_ms > 0 ? toDate(due_at ?? 0, at) : 0;
  // A recurring message stores the expiry period of its copies.
  const expiry = every_ms > 0 ? expire_ms : expires_at === undefined ? 0 : toDate(expires_at, at);
  return {
    bits: withExpiryFlag(delayEnd > 0 ? withState(bits, STATES.delayed) : bits, expiry > 0),
    due: delayEnd || expiry,
    holder: every_ms,
    expiry,
  };
}
