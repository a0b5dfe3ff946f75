/** Records job events for clients that query or listen to them. Only queues with a `keep_ms` have events. */

import { u53 } from '../../../../protocol/encoding/fields.js';
import { toOwned } from '../../../../protocol/encoding/owned-bytes.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { encodeIdBitmap, hasIdBitmap } from '../../../../protocol/schema/job-ids.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import {
  JOB_EVENTS,
  type JobEventKind,
  LEGACY_EVENTS,
  STATUS_EVENTS,
  type StatusEventKind,
} from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { ChangeFeed } from '../../../engine/change-feed.js';
import type { Encoded } from '../../../engine/encoded.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import { fillPage } from '../../../engine/paging.js';
import { RULES_V4, RULES_V5, RULES_V10, RULES_V11, rowsVersionOf, StateMachineRules } from '../../../engine/rules.js';
import {
  type Command,
  type Effects,
  encodeResult,
  type GroupResourceUsage,
  type Instant,
  type OutcomeOf,
  PENDING,
  type Position,
  type Rejection,
  type Result,
  rejection,
  TOO_MANY_PENDING,
} from '../../../engine/service.js';
import { indexBy } from '../../../engine/tables/indexes.js';
import { numberRow, type RowCodec, recordRow } from '../../../engine/tables/stored-table.js';
import {
  createIndex,
  lowestKeyElement,
  type ReadonlyIndex,
  type SortedIndex,
  type Table,
} from '../../../engine/tables/table.js';
import { numberKey, stringKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { counterIndexOf } from '../../messages/message-ids.js';
import type { JobFeature } from '../core/job-feature.js';
import type { JobIdentity } from '../core/job-identities.js';
import { type JobTimeline, JobTimes } from '../core/job-times.js';
import type { QueueLimits } from '../core/limits.js';
import { UsageRanking } from '../core/usage-ranking.js';
import type { RetainedJob } from '../retention/retained-jobs.js';
import { INLINE_BODY_BYTES_MAX, LargeBodies } from './completed-jobs.js';
import { EventListeners, type JobEventListener } from './event-listeners.js';
import { JobEventLog, rangeSpanOf, type StoredEvent } from './event-log.js';

/** Maximum total size of the event values in one response, unless a single value is larger. */
export const EVENT_BYTES_PER_PAGE_MAX = 500_000;
const PAGE_EVENTS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** The most events that release 0.2.0 could encode in a response: 5 codec items per event, plus 4. */
const V3_RESPONSE_EVENTS_MAX = Math.floor((LIMITS.items_max - 4) / 5);
/** Maximum number of job events removed before one log entry is applied. The next entry continues. */
const REMOVED_EVENTS_PER_ENTRY_MAX = 1000;
/** Under `RULES_V4`, removal also stops at this many value bytes, because values are read from the state store. */
const REMOVED_BYTES_PER_ENTRY_MAX = 4 << 20;
/** Under `RULES_V4`, a new job event evicts at most this many old events. `advance` evicts the rest. */
const EVICTIONS_PER_EVENT_MAX = 8;
/** What the row of a job event takes in the state store, without its value. */
const EVENT_ROW_BYTES = 120;
/** The stored kind of a marker event that responses omit. It makes waiting listeners return and poll again. */
const WAKE_UP_KIND = 255;
const COMPLETED_KIND = JOB_EVENTS.indexOf('completed');

export type LastJobEvent = readonly [event: StatusEventKind, ago_ms: number, value: Buffer | null];

type EventRow<K = JobEventKind | undefined> = readonly [id: number, event: K, ago_ms: number, value: Buffer | null];

/** The numbers of a queue's first and last job events. `first` > `last` if it has none. */
interface EventRange {
  readonly firstEventNumber: number;
  readonly lastEventNumber: number;
}

interface EventRetention extends EventRange {
  readonly keep_ms: number;
}

const NO_EVENTS: EventRange = { firstEventNumber: 1, lastEventNumber: 0 };

const FLOOR_KEY = 0;

const RETENTION_ROW: RowCodec<unknown, EventRetention> = {
  ...recordRow({ keep_ms: u53, firstEventNumber: u53, lastEventNumber: u53 }),
  since: 4,
};
const compareExpiryKeys = tupleKey('number', 'string').compare;

/** The part of `MessageLifecycle` that events use. */
interface EventHost {
  readonly identities: { get(queue: string, id: number): JobIdentity | undefined };
  readonly retention: { needsTimes(queue: string): boolean };
  readonly pressure: { readonly isStopped: boolean };
  readonly counts: { readonly droppedHistory: { event: number } };
  readonly lifecycleEvents: { flush(queue: string, id: number, at: Instant): void };
}

export class JobEvents implements JobFeature {
  /** Reports each event with its queue and job ID. */
  readonly changes = new ChangeFeed();
  readonly #retentionByQueue: Table<string, EventRetention>;
  /** The highest event number of the queues whose retention rows were evicted. Empty if there are none. */
  readonly #eventNumberFloor: Table<number, number>;
  /** The highest event number of the queues whose unused retention rows were deleted, by `counterIndexOf` their names. */
  readonly #lastNumberByCounter: Table<number, number>;
  readonly #rules: StateMachineRules;
  readonly #log: JobEventLog;
  readonly #times: JobTimes;
  readonly #largeBodies: LargeBodies;
  readonly #listeners: EventListeners;
  readonly #limits: QueueLimits;
  readonly #host: EventHost;
  // The fields below are derived from the tables, and are not stored.
  /** The queues whose retention rows only remember their last event number. */
  readonly #formerQueues: ReadonlyIndex<string, unknown>;
  /** The queues by the wall-clock time at which their oldest job event expires. */
  readonly #queuesByExpiry: SortedIndex<readonly [number, string], null> = createIndex(compareExpiryKeys);
  readonly #queuesByEventCount = new UsageRanking((queue) => this.#eventCountOf(queue));
  readonly #queuesByEventBytes = new UsageRanking((queue) => this.#log.valueBytesOf(queue), { isPaged: true });

  constructor(tables: Tables, limits: QueueLimits, host: EventHost) {
    this.#host = host;
    this.#retentionByQueue = tables.open('queues.kept', stringKey, RETENTION_ROW);
    this.#formerQueues = indexBy(this.#retentionByQueue, stringKey, (queue, row) =>
      isUnused(row) ? queue : undefined,
    );
    // A queue's retention row changes whenever one of its events is added or removed.
    this.#retentionByQueue.observe((queue, _, row) => {
      this.#queuesByEventCount.invalidate(queue);
      if (row === undefined) this.#queuesByEventBytes.remove(queue);
      else this.#queuesByEventBytes.invalidate(queue);
    });
    this.#eventNumberFloor = tables.open('queues.kept.floor', numberKey, { ...numberRow, since: 6 });
    this.#lastNumberByCounter = tables.open('queues.kept.numbers', numberKey, {
      ...numberRow,
      since: rowsVersionOf(RULES_V11),
    });
    this.#rules = new StateMachineRules(tables);
    this.#log = new JobEventLog(tables);
    this.#times = new JobTimes(
      tables,
      limits,
      // When `keep_ms` returns to 0, the queue keeps its retention row until that is evicted or deleted.
      (queue) => this.#eventNumberFloor.size > 0 || this.eventRangeOf(queue) !== NO_EVENTS,
    );
    this.#largeBodies = new LargeBodies(tables, limits.completed_bodies_bytes_max);
    this.#listeners = new EventListeners(tables, {
      lastEventNumber: (queue) => this.eventRangeOf(queue).lastEventNumber,
      readPage: (queue, after, limit, at) => this.#readPage(queue, after, limit, LEGACY_EVENTS, at),
    });
    this.#limits = limits;
  }

  onRestored(): void {
    this.#listeners.onRestored();
    for (const [queue, oldest] of this.#log.onRestored())
      this.#updateExpiry(queue, undefined, expiryOf(oldest, this.retentionOf(queue)));
  }

  /** The queue's retention period for job events, in ms. 0 if the queue records none. */
  retentionOf(queue: string): number {
    return this.#retentionByQueue.size === 0 ? 0 : (this.#retentionByQueue.get(queue)?.keep_ms ?? 0);
  }

  get retainingQueueCount(): number {
    return this.#retentionByQueue.size - this.#formerQueues.size;
  }

  resourceUsage(): GroupResourceUsage {
    return {
      queue_events: { held: this.#log.size, limit: this.#limits.job_events_max },
      queue_event_bytes: { held: this.#log.totalValueBytes, limit: this.#limits.job_events_bytes_max },
      queue_job_time_rows: { held: this.#times.size, limit: this.#limits.job_time_rows_max },
    };
  }

  *retainingQueues(): IterableIterator<string> {
    for (const [queue, { keep_ms }] of this.#retentionByQueue.scan()) if (keep_ms > 0) yield queue;
  }

  /** False if the queue has no retention row, and the shard has no space for one. */
  canRetain(queue: string, { rulesVersion }: Instant): boolean {
    if (this.#retentionByQueue.size < this.#limits.queues_max || this.#retentionByQueue.get(queue) !== undefined)
      return true;
    return rulesVersion >= RULES_V5 && this.#formerQueues.size > 0;
  }

  /** Sets the queue's retention period. Event numbers are not reset, because clients may be listening. */
  setRetention(queue: string, keep_ms: number, at: Instant): void {
    // Wake the listeners, which would otherwise learn only at their timeout that no more events will come.
    if (keep_ms === 0 && at.rulesVersion >= RULES_V4 && this.#listeners.hasListeners(queue))
      this.#append(queue, 0, WAKE_UP_KIND, null, at);
    if (keep_ms === 0) this.changes.report(queue);
    const previous = this.#retentionByQueue.get(queue);
    if (previous === undefined && keep_ms === 0) return;
    const { firstEventNumber, lastEventNumber } = previous ?? this.#allocateEventRange(queue);
    this.#retentionByQueue.put(queue, { keep_ms, firstEventNumber, lastEventNumber });
    const oldest = this.#log.oldestTimestamp(queue);
    this.#updateExpiry(queue, expiryOf(oldest, previous?.keep_ms ?? 0), expiryOf(oldest, keep_ms));
  }

  /** At the limit, evicts the row of a queue that no longer retains events. Its event numbers are never used again. */
  #allocateEventRange(queue: string): EventRange {
    let floor = this.#eventNumberFloor.get(FLOOR_KEY) ?? 0;
    const [former] = this.#formerQueues.first() ?? [];
    if (former !== undefined && this.#retentionByQueue.size >= this.#limits.queues_max) {
      floor = Math.max(floor, this.eventRangeOf(former).lastEventNumber);
      this.#eventNumberFloor.put(FLOOR_KEY, floor);
      this.#retentionByQueue.delete(former);
    }
    return emptyRangeAfter(Math.max(floor, this.eventRangeOf(queue).lastEventNumber));
  }

  get #hasDeletableRows(): boolean {
    return this.#formerQueues.size > 0 && this.#rules.version >= RULES_V11;
  }

  /** An unused row would keep the name of a deleted queue. A listener's cursor needs only its last event number. */
  #deleteUnusedRows(at: Instant): void {
    for (let steps = 0; this.#hasDeletableRows && hasBudget(at, steps); steps++) {
      const [queue] = this.#formerQueues.first() as [string, unknown];
      const counter = counterIndexOf(queue);
      const { lastEventNumber } = this.eventRangeOf(queue);
      this.#lastNumberByCounter.put(counter, Math.max(lastEventNumber, this.#lastNumberByCounter.get(counter) ?? 0));
      this.#retentionByQueue.delete(queue);
    }
  }

  /** Records a job event if the queue retains events. Copies `value`. Pass `identity` if the job's rows are gone. */
  record(
    queue: string,
    id: number,
    event: JobEventKind,
    value: Buffer | null,
    at: Instant,
    identity?: JobIdentity,
  ): void {
    if (this.retentionOf(queue) === 0) return;
    // Stopping the deliveries bounds all other events.
    if (this.#host.pressure.isStopped && (event === 'progress' || event === 'custom')) {
      this.#host.counts.droppedHistory.event++;
      return;
    }
    // A redrive is recorded after it has changed the job's state.
    if (event !== 'added' && event !== 'redriven') this.#host.lifecycleEvents.flush(queue, id, at);
    const jobIdentity = hasIdBitmap(event, value) ? undefined : (identity ?? this.#host.identities.get(queue, id));
    this.#append(queue, id, JOB_EVENTS.indexOf(event), value, at, { identity: jobIdentity });
    if (event === 'progress' && this.retainsJobs(queue, at))
      this.#times.set(queue, id, 'progressEvent', this.eventRangeOf(queue).lastEventNumber);
  }

  /** True if the queue's `keep_ms` applies to its completed jobs too. */
  retainsJobs(queue: string, { rulesVersion }: Instant): boolean {
    return this.retentionOf(queue) > 0 && rulesVersion >= RULES_V4;
  }

  /** `isForced`: the job has its times recorded even if its queue needs none. */
  recordCreation(queue: string, id: number, isForced: boolean, at: Instant): void {
    if (isForced || this.#needsTimes(queue, at)) this.#times.set(queue, id, 'created', at.wall ?? 0);
  }

  restoreCreation(queue: string, id: number, created: number): void {
    this.#times.set(queue, id, 'created', created);
  }

  restoreTimes(queue: string, id: number, times: JobTimeline): void {
    for (const field of ['created', 'started', 'finished'] as const) this.#times.set(queue, id, field, times[field]);
  }

  recordTime(queue: string, id: number, field: 'started' | 'finished', at: Instant): void {
    if (this.#needsTimes(queue, at) || this.#hasOwnTimes(queue, id, at))
      this.#times.set(queue, id, field, at.wall ?? 0);
  }

  /** Records the start of a job even if its queue needs no times. Its later times are then recorded too. */
  recordStart(queue: string, id: number, at: Instant): void {
    this.#times.set(queue, id, 'started', at.wall ?? 0);
  }

  #hasOwnTimes(queue: string, id: number, { rulesVersion }: Instant): boolean {
    if (rulesVersion < RULES_V5) return false;
    const { created, started } = this.#times.get(queue, id);
    return created > 0 || (started > 0 && rulesVersion >= RULES_V10);
  }

  #needsTimes(queue: string, { rulesVersion }: Instant): boolean {
    return rulesVersion >= RULES_V4 && this.#host.retention.needsTimes(queue);
  }

  /** Under `RULES_V4`, records a `completed` event that contains the job itself. `retainsJobs` must be true. */
  recordCompletedJob(
    queue: string,
    id: number,
    { result: jobResult, body, ...fields }: RetainedJob,
    at: Instant,
  ): void {
    const isLarge = body !== null && body.length > INLINE_BODY_BYTES_MAX;
    const job = {
      ...fields,
      body: isLarge ? null : toOwned(body),
      bodyNumber: isLarge ? this.#largeBodies.add(body) : 0,
    };
    this.#append(queue, id, COMPLETED_KIND, jobResult, at, { job });
  }

  /** Returns the job that `recordCompletedJob` has put into an event. Its body is null if that has been dropped. */
  completedJobOf(event: StoredEvent | undefined): RetainedJob | undefined {
    if (event?.job === undefined) return undefined;
    const { bodyNumber, body, ...fields } = event.job;
    return { ...fields, body: body ?? this.#largeBodies.get(bodyNumber) ?? null, result: event.value };
  }

  /** Deletes the times of a job that leaves its queue. */
  onJobDeleted(queue: string, id: number): void {
    this.#times.delete(queue, id);
  }

  timelineOf(queue: string, id: number): JobTimeline {
    return this.#times.get(queue, id);
  }

  eventRangeOf(queue: string): EventRange {
    const row = this.#retentionByQueue.get(queue);
    if (row !== undefined || this.#lastNumberByCounter.size === 0) return row ?? NO_EVENTS;
    const last = this.#lastNumberByCounter.get(counterIndexOf(queue));
    return last === undefined ? NO_EVENTS : emptyRangeAfter(last);
  }

  /** Returns the event with this number, unless it has been removed or the queue no longer retains events. */
  eventAt(queue: string, eventNumber: number): StoredEvent | undefined {
    return eventNumber === 0 || this.retentionOf(queue) === 0 ? undefined : this.#log.get(queue, eventNumber);
  }

  /** Also finds the events of a queue whose retention was just disabled, until a later entry removes them. */
  storedEventAt(queue: string, eventNumber: number): StoredEvent | undefined {
    return this.#log.get(queue, eventNumber);
  }

  /** Returns the number of the job's last event other than a purge or redrive of several jobs, or 0. */
  lastEventNumberOf(queue: string, id: number): number {
    return this.retentionOf(queue) === 0 ? 0 : this.#log.lastEventNumberOf(queue, id);
  }

  /** Records a job event only under `RULES_V4`, because release 0.2.0 did not record it. */
  recordSinceV4(queue: string, id: number, event: JobEventKind, at: Instant): void {
    if (at.rulesVersion >= RULES_V4) this.record(queue, id, event, null, at);
  }

  /** Records an event for many jobs, under `RULES_V4` only. Nearby job IDs share one range event, to save space. */
  recordMany(queue: string, ids: readonly number[], event: 'purged' | 'redriven', at: Instant): void {
    if (at.rulesVersion < RULES_V4 || this.retentionOf(queue) === 0) return;
    const sorted = [...ids].sort((a, b) => a - b);
    for (let from = 0, to = 0; from < sorted.length; from = to) {
      const first = sorted[from] as number;
      while (to < sorted.length && rangeSpanOf(sorted[to] as number) === rangeSpanOf(first)) to++;
      this.record(queue, first, event, to - from === 1 ? null : encodeIdBitmap(sorted.slice(from, to)), at);
    }
  }

  #append(
    queue: string,
    jobId: number,
    kind: number,
    value: Buffer | null,
    { date, rulesVersion }: Instant,
    { job, identity }: Pick<StoredEvent, 'job' | 'identity'> = {},
  ): void {
    const retention = this.#retentionByQueue.get(queue);
    if (retention === undefined || retention.keep_ms === 0) return;
    const { keep_ms, firstEventNumber } = retention;
    const lastEventNumber = retention.lastEventNumber + 1;
    this.#log.append(queue, lastEventNumber, {
      timestamp: date,
      kind,
      jobId,
      value,
      job,
      identity,
    });
    this.#retentionByQueue.put(queue, { keep_ms, firstEventNumber, lastEventNumber });
    if (firstEventNumber === lastEventNumber) this.#updateExpiry(queue, undefined, expiryOf(date, keep_ms));
    if (rulesVersion >= RULES_V4) this.#evict();
    // Release 0.2.0 evicted from the queue that records the event.
    else while (this.#isOverLimit() && this.#removeOldest(queue));
    this.#listeners.onEventRecorded(queue);
    this.changes.report(queue, hasIdBitmap(JOB_EVENTS[kind], value) ? undefined : jobId);
  }

  /** Serves `queue.events`: returns the job events after number `after`, or only the last number if that is null. */
  readAfter(queue: string, after: number | null, now: Instant): OutcomeOf<'queue.events'> {
    const last = this.eventRangeOf(queue).lastEventNumber;
    return (
      this.checkCursor(queue, after ?? last) ??
      (after !== null && after < last
        ? this.#readPage(queue, after, PAGE_EVENTS_MAX, STATUS_EVENTS, now)
        : encodeResult([last, 0, []]))
    );
  }

  /** Returns an error response if no events can follow the event number `after`. */
  checkCursor(queue: string, after: number): Rejection | undefined {
    const last = this.eventRangeOf(queue).lastEventNumber;
    // Event numbers never decrease, so the cursor is from another cluster. Lowering it would hide the lost events.
    if (after > last)
      return rejection('INVALID', `queue ${queue} has not reached event ${after}: listen again without a cursor`);
    // The last events of a queue whose retention was disabled are still delivered, or reported as missed.
    return after === last && this.retentionOf(queue) === 0 ? rejectNotRetained(queue) : undefined;
  }

  /** Returns the job events after number `after`, or waits for one. If `after` is null, returns the last number. */
  listen(
    queue: string,
    command: Command,
    { after, most: limit, wait_ms }: FieldsOf<'queue.listen'>,
    at: Position,
    effects: Effects,
  ): OutcomeOf<'queue.listen'> {
    const retention = this.#retentionByQueue.get(queue);
    if (retention === undefined || retention.keep_ms === 0) return rejectNotRetained(queue);
    if (after === null) return encodeResult([retention.lastEventNumber, 0, []]);
    if (after !== retention.lastEventNumber || wait_ms === 0)
      return this.#readPage(queue, after, limit, LEGACY_EVENTS, at);
    if (!effects.canWait(command.session)) return TOO_MANY_PENDING;
    if (this.#listeners.size >= this.#limits.waiters_max)
      return rejection('WAIT_LIMIT', 'too many commands are waiting for job events');
    const { session, lane } = command;
    const deadline = at.time + wait_ms;
    this.#listeners.add({ name: queue, logIndex: at.index, session, lane, deadline, after, limit });
    return PENDING;
  }

  lastEventOf(queue: string, id: number, date: number): LastJobEvent | null {
    return this.retentionOf(queue) === 0 ? null : this.lastStoredEventOf(queue, id, date);
  }

  /** Also finds the events of a queue whose retention was just disabled, until a later entry removes them. */
  lastStoredEventOf(queue: string, id: number, date: number): LastJobEvent | null {
    const stored = this.#log.lastEventOf(queue, id);
    const event = stored && STATUS_EVENTS[stored.kind];
    if (stored === undefined || event === undefined) return null;
    return [event, Math.max(0, date - stored.timestamp), hasIdBitmap(event, stored.value) ? null : stored.value];
  }

  recentProgress(queue: string): number[] {
    const retention = this.#retentionByQueue.size === 0 ? undefined : this.#retentionByQueue.get(queue);
    return retention === undefined ? [] : this.#log.recentProgress(queue, retention.firstEventNumber);
  }

  /** Responds to listeners with unread job events. Call at the end of each log entry that can record events. */
  notifyListeners(at: Position, effects: Effects): void {
    this.#listeners.respondToUnread(at, effects);
  }

  /** Removes expired job events and those over the shard's limits, and responds to listeners that have timed out. */
  advance(at: Position, effects: Effects): void {
    const bytes_min = at.rulesVersion < RULES_V4 ? -1 : this.#storedBytes - REMOVED_BYTES_PER_ENTRY_MAX;
    for (let i = 0; i < REMOVED_EVENTS_PER_ENTRY_MAX && this.#storedBytes > bytes_min && hasBudget(at, i); i++) {
      const [[expiresAt, oldestQueue]] = this.#queuesByExpiry.first() ?? [[Number.POSITIVE_INFINITY]];
      const queue = expiresAt <= at.date ? oldestQueue : this.#chooseEvictionQueue();
      if (queue === undefined) break;
      this.#removeOldest(queue);
    }
    this.#listeners.respondToExpired(at, effects);
    this.#deleteUnusedRows(at);
  }

  findListener(session: number, lane: number): JobEventListener | undefined {
    return this.#listeners.find(session, lane);
  }

  /** Estimates the disk space of all job events. */
  get diskBytes(): number {
    return this.#storedBytes + this.#log.size * EVENT_ROW_BYTES;
  }

  diskBytesOf(queue: string): number {
    return this.#log.valueBytesOf(queue) + this.#eventCountOf(queue) * EVENT_ROW_BYTES;
  }

  #eventCountOf(queue: string): number {
    const { firstEventNumber, lastEventNumber } = this.eventRangeOf(queue);
    return lastEventNumber - firstEventNumber + 1;
  }

  /** Returns the queue with the largest event values, and the queue with the most events. */
  findLargestQueues(): string[] {
    return [this.#queuesByEventBytes.largest(), this.#queuesByEventCount.largest()].filter(
      (queue) => queue !== undefined,
    );
  }

  /** Removes the oldest event of one queue, preferably the largest. Returns false if it finds none before `date`. */
  dropOneBefore(date: number): boolean {
    const [[, nextToExpire]] = this.#queuesByExpiry.first() ?? [[]];
    return [...this.findLargestQueues(), nextToExpire].some(
      (queue) => queue !== undefined && this.dropOldestBefore(queue, date),
    );
  }

  dropOldestBefore(queue: string, date: number): boolean {
    return (this.#log.oldestTimestamp(queue) ?? date) < date && this.#removeOldest(queue);
  }

  /** Removes a queue's oldest events down to `kept`, as far as the work budget allows. */
  trim(queue: string, kept: number, at: Instant): readonly [count: number, hasMore: boolean] {
    const { firstEventNumber, lastEventNumber } = this.eventRangeOf(queue);
    const excess = lastEventNumber + 1 - firstEventNumber - kept;
    let count = 0;
    while (count < excess && hasBudget(at, count) && this.#removeOldest(queue)) count++;
    return [count, count < excess];
  }

  /** Erases the stored `event`. Its number stays taken, because a gap would count as missed events. */
  erase(queue: string, eventNumber: number, event: StoredEvent): void {
    if (event.job !== undefined) this.#largeBodies.delete(event.job.bodyNumber);
    this.#log.erase(queue, eventNumber, event);
    this.#queuesByEventBytes.invalidate(queue);
  }

  cancelListener(session: number, lane: number): void {
    this.#listeners.cancelListener(session, lane);
  }

  endSession(session: number): void {
    this.#listeners.endSession(session);
  }

  deadline(): number {
    return this.#isOverLimit() || this.#hasDeletableRows ? 0 : this.#listeners.deadline();
  }

  dateDeadline(): number {
    return lowestKeyElement(this.#queuesByExpiry);
  }

  /** Builds a page of job events: [last event number, missed events, [[id, event, ms ago, value]...]]. */
  #readPage<K extends JobEventKind>(
    queue: string,
    after: number,
    limit: number,
    kinds: readonly K[],
    { date, rulesVersion }: Instant,
  ): Result<Encoded<readonly [last: number, missed: number, events: EventRow<K>[]]>> {
    const { firstEventNumber, lastEventNumber } = this.eventRangeOf(queue);
    const lastSeen = Math.min(after, lastEventNumber);
    const start = Math.max(firstEventNumber, lastSeen + 1);
    const rowsUpTo = (count: number) =>
      this.#responseRows(queue, start, Math.min(lastEventNumber, start + count - 1), date);
    // Release 0.2.0 ignored the list's declared maximum length. Keep its responses, except those that crashed it.
    let rows = rulesVersion < RULES_V4 ? [...rowsUpTo(Math.min(limit, V3_RESPONSE_EVENTS_MAX + 1))] : undefined;
    if (rows === undefined || rows.length > V3_RESPONSE_EVENTS_MAX)
      rows = fillPage(rowsUpTo(Math.min(limit, PAGE_EVENTS_MAX)), PAGE_EVENTS_MAX).rows;
    const visible = rows.filter((row): row is EventRow<K> => isOneOf(kinds, row[1]));
    return encodeResult([start - 1 + rows.length, start - 1 - lastSeen, visible]);
  }

  /** Yields the response rows of events `from` to `to` inclusive, up to `EVENT_BYTES_PER_PAGE_MAX` bytes of values. */
  *#responseRows(queue: string, from: number, to: number, date: number): IterableIterator<EventRow> {
    let bytes = 0;
    for (let eventNumber = from; eventNumber <= to; eventNumber++) {
      const stored = this.#log.get(queue, eventNumber);
      bytes += stored?.value?.length ?? 0;
      if (stored === undefined || (eventNumber > from && bytes > EVENT_BYTES_PER_PAGE_MAX)) return;
      yield [stored.jobId, JOB_EVENTS[stored.kind], Math.max(0, date - stored.timestamp), stored.value];
    }
  }

  get #storedBytes(): number {
    return this.#log.totalValueBytes + this.#largeBodies.totalBytes;
  }

  #isOverLimit(): boolean {
    return (
      this.#log.size > this.#limits.job_events_max || this.#log.totalValueBytes > this.#limits.job_events_bytes_max
    );
  }

  /** Returns the queue that uses the most of an exceeded limit, or undefined if the shard is within its limits. */
  #chooseEvictionQueue(): string | undefined {
    if (this.#log.size > this.#limits.job_events_max) return this.#queuesByEventCount.largest();
    return this.#log.totalValueBytes > this.#limits.job_events_bytes_max
      ? this.#queuesByEventBytes.largest()
      : undefined;
  }

  /** Evicts a few job events. The shard can stay over its limit until `advance` runs, if a large value was added. */
  #evict(): void {
    for (let i = 0; i < EVICTIONS_PER_EVENT_MAX; i++) {
      const queue = this.#chooseEvictionQueue();
      if (queue === undefined) return;
      this.#removeOldest(queue);
    }
  }

  #removeOldest(queue: string): boolean {
    const retention = this.#retentionByQueue.get(queue);
    if (retention === undefined || retention.firstEventNumber > retention.lastEventNumber) return false;
    const { keep_ms, firstEventNumber, lastEventNumber } = retention;
    const oldExpiry = expiryOf(this.#log.oldestTimestamp(queue), keep_ms);
    const removed = this.#log.removeOldest(queue, firstEventNumber);
    if (removed?.job !== undefined) this.#largeBodies.delete(removed.job.bodyNumber);
    this.#retentionByQueue.put(queue, { keep_ms, firstEventNumber: firstEventNumber + 1, lastEventNumber });
    this.#updateExpiry(queue, oldExpiry, expiryOf(this.#log.oldestTimestamp(queue), keep_ms));
    return true;
  }

  /** Updates a queue's position in the expiry index. An undefined time means that the queue has no job events. */
  #updateExpiry(queue: string, oldExpiry: number | undefined, newExpiry: number | undefined): void {
    if (oldExpiry === newExpiry) return;
    if (oldExpiry !== undefined) this.#queuesByExpiry.delete([oldExpiry, queue]);
    if (newExpiry !== undefined) this.#queuesByExpiry.put([newExpiry, queue], null);
  }
}

export function rejectNotRetained(queue: string): Rejection {
  return rejection('INVALID', `queue ${queue} does not retain job events: set its keep_ms first`);
}

/** True for the kinds of job events that clients of release 0.2.0 know. */
export function isLegacyEvent(event: JobEventKind) {
  return isOneOf(LEGACY_EVENTS, event);
}

function isOneOf<K>(kinds: readonly K[], event: unknown): event is K {
  return (kinds as readonly unknown[]).includes(event);
}

function emptyRangeAfter(lastEventNumber: number): EventRange {
  return { firstEventNumber: lastEventNumber + 1, lastEventNumber };
}

function isUnused({ keep_ms, firstEventNumber, lastEventNumber }: EventRetention): boolean {
  return keep_ms === 0 && firstEventNumber > lastEventNumber;
}

function expiryOf(timestamp: number | undefined, keep_ms: number): number | undefined {
  return timestamp === undefined ? undefined : Math.min(timestamp + keep_ms, Number.MAX_SAFE_INTEGER);
}
