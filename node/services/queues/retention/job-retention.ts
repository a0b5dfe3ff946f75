/**
 * Decides which completed jobs and dead letters a queue keeps, and drops the others, oldest first. The jobs that have
 * the same retention options form a class, and those without options follow the queue's settings. A job's options
 * therefore never drop a job that has other options.
 */
import {
  FINISHED_JOBS_MAX,
  type QueueSettingsChange,
} from '../../../../protocol/schema/services/queues/queue-settings.js';
import { EntryBudget, hasBudget, TIMERS_PER_ENTRY_MAX } from '../../../engine/entry-budget.js';
import { RULES_V7 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import { maintainIndex } from '../../../engine/tables/indexes.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement, type Table } from '../../../engine/tables/table.js';
import { numberKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { JobChunks } from '../chunks/job-chunks.js';
import type { AddOptions, JobFeature, JobFeatures, JobKey, JobProperty, NewJob } from '../core/job-feature.js';
import { type JobTable, type JobTables, jobRowBytes } from '../core/job-table.js';
import type { QueueLimits } from '../core/limits.js';
import { type DropCause, EarlyDrops } from './early-drops.js';
import {
  CLASS_KEY_ELEMENTS,
  classOf,
  type FinishedJob,
  FinishedLists,
  type FinishedState,
  type ListEnd,
  NEWEST,
  OLDEST,
  type RetentionClass,
} from './finished-lists.js';
import { HistoryLimits } from './history-limits.js';
import {
  type BullMQSettings,
  hasBullMQSettings,
  openRequestedRetentions,
  type RequestedRetention,
} from './requested-retentions.js';
import { bytesOf, type RetainedJob, RetainedJobs } from './retained-jobs.js';
import { hasRetentionOptions, OPTIONS_ROW, pickRetentionOptions, type RetentionOptions } from './retention-options.js';

/** The part of `MessageLifecycle` that retention uses. */
interface RetentionHost {
  readonly limits: QueueLimits;
  readonly counts: { droppedCompletedJobs: number };
  readonly jobTables: JobTables;
  readonly chunks: JobChunks;
  readonly features: JobFeatures;
  readonly restores: { isRestoring(queue: string): boolean };
  readonly events: { retentionOf(queue: string): number };
  readonly settings: { get(queue: string): Readonly<Record<keyof RetentionOptions, number>> & BullMQSettings };
  locate(queue: string, id: number): MessageLocation | undefined;
  cancel(queue: string, location: MessageLocation, at: Instant): void;
}

/** A `countCode` is the job's own count plus 1, or this value if the job has none. */
const NO_COUNT = 0;
const UNLIMITED = Number.POSITIVE_INFINITY;
/** Sequence numbers grow from here for new jobs, and shrink from here for the jobs of earlier releases. */
const SEQUENCE_ORIGIN = 2 ** 32;
/** Dropping this many bytes counts as much as dropping one job, because deleting a stored row reads it. */
const BYTES_PER_DROP = 4096;

/** How long the due drops of a queue are postponed each time, while that queue is being restored. */
const RESTORE_WAIT_MS = 5000;

export class JobRetention implements JobFeature {
  readonly lists: FinishedLists;
  readonly completed: RetainedJobs;
  readonly historyLimits: HistoryLimits;
  readonly earlyDrops = new EarlyDrops();
  readonly #host: RetentionHost;
  readonly #requested: Table<string, RequestedRetention>;
  readonly #options: JobTable<RetentionOptions>;
  #lastOptions: RetentionOptions = {};
  /** The last sequence number at each end of the lists. */
  readonly #sequences: Table<number, number>;
  /** The wall-clock time at which each class must drop its oldest job. Classes that need not have no row. */
  readonly #dueTimes: PagedIndex<RetentionClass, number>;
  readonly #classesByDueTime: PagedIndex<readonly [number, ...RetentionClass], number>;
  readonly #budget = new EntryBudget(TIMERS_PER_ENTRY_MAX);

  constructor(tables: Tables, host: RetentionHost) {
    this.#host = host;
    this.lists = new FinishedLists(tables);
    this.completed = new RetainedJobs(tables, host.chunks.usage);
    this.historyLimits = new HistoryLimits(this.lists, this.completed, host.jobTables, host.limits);
    this.#requested = openRequestedRetentions(tables);
    this.#options = host.jobTables.open('queues.retention_options', OPTIONS_ROW, { since: 6 });
    this.#sequences = tables.open('queues.finished.sequences', numberKey, { ...numberRow, since: 6 });
    const row = { ...numberRow, since: 6, bytesOf: () => 120 };
    this.#dueTimes = openPagedV5(tables, 'queues.finished.due', tupleKey(...CLASS_KEY_ELEMENTS), row);
    const dueKey = tupleKey('number', ...CLASS_KEY_ELEMENTS);
    this.#classesByDueTime = openPagedV5(tables, 'queues.finished.by_due', dueKey, row, true);
    maintainIndex(
      this.#dueTimes,
      this.#classesByDueTime,
      (key, due) => [due, ...key] as const,
      () => 0,
    );
  }

  rowBytesOf({ queue, options }: NewJob): number {
    return hasRetentionOptions(options) ? jobRowBytes(queue, OPTIONS_ROW.sizeOf(options)) : 0;
  }

  onAdded(queue: string, id: number, options: AddOptions): void {
    if (!hasRetentionOptions(options)) return;
    this.#lastOptions = pickRetentionOptions(options, this.#lastOptions);
    this.#options.put(queue, id, this.#lastOptions, true);
  }

  describe(queue: string, id: number): JobProperty[] {
    return Object.entries(this.#options.get(queue, id) ?? {}).filter(([, value]) => value !== undefined);
  }

  /** True if the queue's settings retain its completed jobs. */
  isEnabled(queue: string): boolean {
    const { keep_completed, keep_completed_ms } = this.#host.settings.get(queue);
    return keep_completed > 0 || keep_completed_ms > 0 || this.#host.events.retentionOf(queue) > 0;
  }

  /** True if the queue retains completed jobs, or has a job with retention options. */
  isUsedBy(queue: string): boolean {
    return this.isEnabled(queue) || this.#options.hasRowsOf(queue) || this.lists.countOf(queue, 'completed') > 0;
  }

  /** True if the queue must record the times of all its jobs. */
  needsTimes(queue: string): boolean {
    return this.isEnabled(queue) || this.#host.settings.get(queue).keep_dead_ms > 0;
  }

  isCompleted(queue: string, id: number): boolean {
    return this.lists.get(queue, id)?.state === 'completed';
  }

  /** True if the job will be retained when it completes. */
  willRetain(queue: string, id: number): boolean {
    const { keep_completed, keep_completed_ms = 0 } = this.#options.get(queue, id) ?? {};
    return keep_completed === undefined ? keep_completed_ms > 0 || this.isEnabled(queue) : keep_completed > 0;
  }

  /** Returns the `Instant.date` at which a finished job reaches its maximum age, or Infinity. */
  expiryOf(queue: string, job: FinishedJob): number {
    return job.finishedAt + (this.#limitsOf(classOf(queue, job)).age_ms || UNLIMITED);
  }

  /** True if the job has finished, and is about to be dropped. It must be the oldest job of its list. */
  exceedsRetention(queue: string, id: number, { date }: Instant): boolean {
    const job = this.lists.get(queue, id);
    return job !== undefined && (this.#dueTimes.get(classOf(queue, job)) ?? UNLIMITED) <= date;
  }

  /** Retains a job that `willRetain` has accepted. `end` is `OLDEST` for a job that finished under an earlier release. */
  addCompleted(
    queue: string,
    id: number,
    job: RetainedJob,
    finishedAt: number,
    at: Instant,
    end: ListEnd = NEWEST,
  ): void {
    const finished = this.#addToLists(queue, id, 'completed', job.priority, finishedAt, end);
    this.completed.add(queue, id, finished.sequence, job);
    const retentionClass = classOf(queue, finished);
    // This is the usual way in which a job is dropped. Doing it now spares the class a timer.
    const { oldestId, size } = this.lists.summaryOf(retentionClass);
    if (size > this.#limitsOf(retentionClass).count && oldestId !== id) this.dropCompleted(queue, oldestId, at);
    else this.#updateDueTime(retentionClass);
    // A large acknowledgement leaves `afterCommand` no budget, and a series of them would outrun the shard's limits.
    // The new job stays, because the caller still adds rows for it.
    if (at.work?.isSpent && end === NEWEST) this.#dropExcess(at, [queue, id]);
  }

  /** Notes the `removeOnComplete` with which a BullMQ worker has completed a job. */
  noteRequest(queue: string, id: number, count: number | undefined, age_ms: number | undefined, at: Instant): void {
    if (at.rulesVersion < RULES_V7 || (count ?? age_ms) === undefined) return;
    const sequence = this.lists.get(queue, id)?.sequence;
    if (sequence !== undefined) this.#requested.put(queue, { count: count ?? null, age_ms: age_ms ?? null, sequence });
  }

  /** Drops a completed job because the shard lacks space. Returns the cost of that, in jobs. */
  evict([queue, id]: JobKey, cause: DropCause, at: Instant): number {
    if (this.#isWithinSetRetention(queue, id, at)) this.earlyDrops.record(queue, cause, at.time);
    return this.dropCompleted(queue, id, at);
  }

  /** The job must be the oldest completed job of its queue. */
  #isWithinSetRetention(queue: string, id: number, { date }: Instant): boolean {
    const job = this.lists.get(queue, id) as FinishedJob;
    const requested = this.#requested.get(queue);
    if (requested !== undefined && job.sequence <= requested.sequence) {
      const isCounted = this.lists.countOf(queue, 'completed') <= (requested.count ?? UNLIMITED);
      return isCounted && date < job.finishedAt + (requested.age_ms ?? UNLIMITED);
    }
    const retentionClass = classOf(queue, job);
    const { count, age_ms } = this.#limitsOf(retentionClass);
    if (count === FINISHED_JOBS_MAX && age_ms === 0 && hasBullMQSettings(this.#host.settings.get(queue))) return false;
    return this.lists.summaryOf(retentionClass).size <= count && date < job.finishedAt + (age_ms || UNLIMITED);
  }

  /** Returns a retained job, which stops being one. Its rows in job tables stay. */
  takeCompleted(queue: string, id: number): RetainedJob {
    const { sequence } = this.remove(queue, id) as FinishedJob;
    if (this.#requested.size > 0 && this.lists.idAt(queue, 'completed', OLDEST) === 0) this.#requested.delete(queue);
    return this.completed.remove(queue, id, sequence);
  }

  /** Deletes a retained job and frees its key. Returns the cost of that, in jobs. */
  dropCompleted(queue: string, id: number, at: Instant): number {
    const job = this.takeCompleted(queue, id);
    this.#host.chunks.releaseJob(queue, id);
    this.#host.features.discard(queue, id, at);
    return 1 + bytesOf(job) / BYTES_PER_DROP;
  }

  /** Drops one page of the queue's jobs that completed at or before the `Instant.date` given as `until`. */
  purgeCompleted(queue: string, until: number, at: Instant): { readonly count: number; readonly hasMore: boolean } {
    for (let count = 0, cost = 0; ; count++) {
      const id = this.lists.idAt(queue, 'completed', OLDEST);
      const hasMore = (this.lists.get(queue, id)?.finishedAt ?? Number.POSITIVE_INFINITY) <= until;
      if (
        !hasMore ||
        !hasBudget(at, count) ||
        cost >= Math.min(TIMERS_PER_ENTRY_MAX, this.#host.limits.moves_per_command_max)
      )
        return { count, hasMore };
      cost += this.dropCompleted(queue, id, at);
    }
  }

  /** The dead letter is dropped only by `advance`, because the caller can still need the job. */
  addDead(queue: string, id: number, priority: number, finishedAt: number, end: ListEnd = NEWEST): void {
    this.#updateDueTime(classOf(queue, this.#addToLists(queue, id, 'dead', priority, finishedAt, end)));
  }

  /** Call when a dead letter is redriven or deleted. */
  remove(queue: string, id: number): FinishedJob | undefined {
    const job = this.lists.remove(queue, id);
    if (job !== undefined) this.#updateDueTime(classOf(queue, job));
    return job;
  }

  onSettingsChanged(queue: string, change: QueueSettingsChange): void {
    if (!hasRetentionOptions(change) && change.keep_ms === undefined) return;
    for (const state of ['completed', 'dead']) this.#updateDueTime([queue, state, NO_COUNT, 0]);
  }

  deadline(): number {
    return this.historyLimits.isExceeded ? 0 : Number.POSITIVE_INFINITY;
  }

  dateDeadline(): number {
    return this.#dueTimes.size === 0 ? Number.POSITIVE_INFINITY : lowestKeyElement(this.#classesByDueTime);
  }

  advance(at: Instant): void {
    while ((this.dateDeadline() <= at.date || this.historyLimits.isExceeded) && this.#budget.isAvailable(at))
      this.#budget.spend(this.dateDeadline() <= at.date ? this.#dropDue(at) : this.#dropExcess(at));
  }

  afterCommand(at: Instant): void {
    this.advance(at);
  }

  /** Returns the cost of the drop, in jobs. */
  #dropDue(at: Instant): number {
    const [[, ...retentionClass]] = this.#classesByDueTime.first() as [readonly [number, ...RetentionClass], number];
    const [queue] = retentionClass;
    if (this.#host.restores.isRestoring(queue)) {
      this.#dueTimes.put(retentionClass, at.date + RESTORE_WAIT_MS);
      return 1;
    }
    const id = this.lists.summaryOf(retentionClass).oldestId;
    const deadLetter = this.#host.locate(queue, id);
    if (deadLetter === undefined) return this.dropCompleted(queue, id, at);
    this.#host.cancel(queue, deadLetter, at);
    return 1;
  }

  /** Returns the cost of the drop, in jobs. */
  #dropExcess(at: Instant, [sparedQueue, sparedId]: JobKey = ['', 0]): number {
    const excess = this.historyLimits.findExcess();
    if (excess === undefined || (excess.job[0] === sparedQueue && excess.job[1] === sparedId)) return 0;
    this.#host.counts.droppedCompletedJobs++;
    return this.evict(excess.job, excess.cause, at);
  }

  #addToLists(queue: string, id: number, state: FinishedState, priority: number, finishedAt: number, end: ListEnd) {
    const own = this.#options.get(queue, id);
    const count = state === 'dead' ? own?.keep_dead : own?.keep_completed;
    const age_ms = (state === 'dead' ? own?.keep_dead_ms : own?.keep_completed_ms) ?? 0;
    const sequence = (this.#sequences.get(end) ?? SEQUENCE_ORIGIN) + (end === NEWEST ? 1 : -1);
    this.#sequences.put(end, sequence);
    const job = {
      state,
      countCode: count === undefined ? NO_COUNT : count + 1,
      age_ms,
      sequence,
      finishedAt,
      priority,
    };
    this.lists.add(queue, id, job, end);
    return job;
  }

  /** An `age_ms` of 0 means no limit. */
  #limitsOf([queue, state, countCode, age_ms]: RetentionClass): { readonly count: number; readonly age_ms: number } {
    if (countCode !== NO_COUNT || age_ms > 0)
      return { count: countCode === NO_COUNT ? UNLIMITED : countCode - 1, age_ms };
    const { keep_completed, keep_completed_ms, keep_dead, keep_dead_ms } = this.#host.settings.get(queue);
    if (state === 'dead') return { count: keep_dead, age_ms: keep_dead_ms };
    if (keep_completed > 0) return { count: keep_completed, age_ms: keep_completed_ms };
    const period_ms = keep_completed_ms || this.#host.events.retentionOf(queue);
    return { count: period_ms > 0 ? UNLIMITED : 0, age_ms: period_ms };
  }

  #updateDueTime(retentionClass: RetentionClass): void {
    const { oldestId, size } = this.lists.summaryOf(retentionClass);
    const { count, age_ms } = this.#limitsOf(retentionClass);
    let due: number | undefined;
    // The highest count keeps all dead letters. Before `RULES_V6`, no queue could have more.
    const keepsAll = count === FINISHED_JOBS_MAX && retentionClass[1] === 'dead';
    if (size > count && !keepsAll) due = 0;
    else if (size > 0 && age_ms > 0) {
      const { finishedAt } = this.lists.get(retentionClass[0], oldestId) as FinishedJob;
      due = Math.min(finishedAt + age_ms, Number.MAX_SAFE_INTEGER);
    }
    if (due === (this.#dueTimes.size === 0 ? undefined : this.#dueTimes.get(retentionClass))) return;
    if (due === undefined) this.#dueTimes.delete(retentionClass);
    else this.#dueTimes.put(retentionClass, due);
  }
}
