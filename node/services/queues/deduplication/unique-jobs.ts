/**
 * Unique jobs. The unfinished jobs of a key form a doubly linked list, in which only the first job can be delivered.
 * Producers add at most one successor to the first job. Redriven dead letters can make the list longer.
 *
 * A key belongs to a message group, which already runs its jobs one at a time. Only jobs without a message group are
 * therefore blocked here, and no job is ever blocked for both reasons.
 */
import { encode } from '../../../../protocol/encoding/codec.js';
import { flag, text, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { JobOptionValues } from '../../../../protocol/schema/services/queues/job-options.js';
import { RULES_V5 } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import { type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { hasExpired, STATES } from '../../messages/state-bits.js';
import type { AddOptions, BlockReason, JobFeature, JobProperty, NewJob, RequeueCause } from '../core/job-feature.js';
import type { JobIdentities } from '../core/job-identities.js';
import {
  JOB_NUMBER_ROW,
  type JobRowCodec,
  type JobTable,
  type JobTables,
  jobRowBytes,
  NUMBER_ROW_BYTES,
} from '../core/job-table.js';
import { stateNameAt } from '../core/state-names.js';
import type { DeliveryNumbers } from '../delivery/delivery-numbers.js';
import type { GroupHolds } from '../delivery/group-holds.js';
import type { JobEvents } from '../events/events.js';

/** The part of `MessageLifecycle` that unique jobs use. */
interface UniqueJobHost {
  readonly jobTables: JobTables;
  readonly groupHolds: GroupHolds;
  readonly deliveryNumbers: DeliveryNumbers;
  readonly events: JobEvents;
  readonly identities: JobIdentities;
  locate(queue: string, id: number): MessageLocation | undefined;
  block(queue: string, location: MessageLocation): void;
  unblock(queue: string, id: number, reason: BlockReason, due: number): void;
  cancel(queue: string, location: MessageLocation, at: Instant): void;
}

interface UniqueJob {
  readonly group: string;
  readonly key: string;
  /** A dead job is in no list. It remembers its key for a redrive. */
  readonly isDead: boolean;
  /** The neighbours in the key's list. 0: none. */
  readonly previousId: number;
  readonly nextId: number;
  /** The wall-clock time at which the delay of a blocked job ends. 0: no delay. */
  readonly due: number;
}

/** The newest unfinished job of a key. */
export interface KeyHolder {
  readonly id: number;
  readonly isInFlight: boolean;
  readonly bodyBytes: number;
  /** The wall-clock time at which the job's delay or retry backoff ends. 0: no delay. */
  readonly due: number;
  readonly wasDelivered: boolean;
}

const SCOPED_KEY = tupleKey('string', 'string', 'string');
type ScopedKey = TupleKey<readonly ['string', 'string', 'string']>;

/** The size of the numbers in a job's row, and of its key's row without the names. */
const FIXED_BYTES = 64;
const NAME = text(LIMITS.name_length_max);
const JOB_ROW: JobRowCodec<UniqueJob> = {
  ...recordRow({ group: NAME, key: NAME, isDead: flag, previousId: u53, nextId: u53, due: u53 }),
  sizeOf: ({ group, key }) => sizeOfRows(group, key),
  becameDense: true,
};

export class UniqueJobs implements JobFeature {
  readonly #lifecycle: UniqueJobHost;
  /** The row of a job that was removed in flight stays until its delivery ends (see `GroupHolds`). */
  readonly #jobs: JobTable<UniqueJob>;
  /** The ID of the last job in each list, by queue, message group and key. */
  readonly #lastIds: PagedIndex<ScopedKey, number>;
  /** The wall-clock time beyond which debouncing cannot postpone a job that has a `max_wait_ms`. */
  readonly #latestDueTimes: JobTable<number>;

  constructor(tables: Tables, lifecycle: UniqueJobHost) {
    this.#lifecycle = lifecycle;
    this.#jobs = lifecycle.jobTables.open('queues.unique', JOB_ROW, { since: 5, outlivesJob: true });
    this.#latestDueTimes = lifecycle.jobTables.open('queues.unique.latest', JOB_NUMBER_ROW, { since: 6 });
    this.#lastIds = openPagedV5(tables, 'queues.unique.keys', SCOPED_KEY, {
      ...numberRow,
      since: 5,
      bytesOf: ([queue, group, key]) => FIXED_BYTES + queue.length + group.length + key.length,
    });
  }

  check(jobs: readonly NewJob[]): Rejection | undefined {
    for (const { options } of jobs) {
      const problem = describeOptionConflict(options);
      if (problem !== undefined) return rejection('INVALID', problem);
    }
    return undefined;
  }

  rowBytesOf({ queue, options: { unique, group = '', max_wait_ms } }: NewJob): number {
    if (unique === undefined) return 0;
    return jobRowBytes(queue, sizeOfRows(group, unique)) + (max_wait_ms ? jobRowBytes(queue, NUMBER_ROW_BYTES) : 0);
  }

  /** Returns the job of which `job` is a duplicate, or undefined if `job` has no key or its key is free. */
  findHolder(job: Omit<NewJob, 'body'>, date: number): KeyHolder | undefined {
    const { queue, options } = job;
    const { group = '' } = options;
    let location = this.#locateLast(job);
    while (location !== undefined && hasExpiredWaiting(location, date))
      location = this.#lifecycle.locate(queue, this.#rowOf(queue, location.id).previousId);
    if (location === undefined) return undefined;
    const { page, slot } = location;
    const state = stateNameAt(location);
    let due = 0;
    // A job in a message group has no delay to pass on.
    if (state === 'delayed' && group === '') due = page.dueAt(slot);
    if (state === 'blocked') due = this.#rowOf(queue, location.id).due;
    return {
      id: location.id,
      isInFlight: state === 'taken',
      bodyBytes: page.lengthAt(slot),
      due,
      wasDelivered: this.#wasDelivered(queue, location),
    };
  }

  /** Returns the options with which `job` replaces `holder`. Call it before the holder is deleted. */
  replacementOptions({ queue, options }: NewJob, holder: KeyHolder, at: Instant): JobOptionValues {
    // The backoff or quarantine of an old value says nothing about the new one.
    if (holder.wasDelivered && at.rulesVersion >= RULES_V5) return options;
    const delay_ms = options.on_duplicate === 'debounce' ? (options.delay_ms ?? 0) : Math.max(0, holder.due - at.date);
    const latestDue = this.#latestDueTimes.get(queue, holder.id);
    if (latestDue === undefined) return { ...options, delay_ms };
    const max_wait_ms = Math.min(options.max_wait_ms ?? latestDue, Math.max(0, latestDue - at.date));
    // The due time that `replace` keeps can be later, if the job was rescheduled.
    return {
      ...options,
      delay_ms: options.on_duplicate === 'debounce' ? Math.min(delay_ms, max_wait_ms) : delay_ms,
      max_wait_ms,
    };
  }

  /** Deletes a job. Returns a function that records the job's `replaced` event, once its replacement has an ID. */
  cancelForReplacement(queue: string, location: MessageLocation, at: Instant): (replacementId: number) => void {
    const { events, identities } = this.#lifecycle;
    const identity = identities.get(queue, location.id);
    this.#lifecycle.cancel(queue, location, at);
    return (replacementId) => {
      if (events.retentionOf(queue) > 0)
        events.record(queue, location.id, 'replaced', encode(replacementId), at, identity);
    };
  }

  /** Returns the ID of the newest unfinished job with this unique key. */
  findId(queue: string, group: string, unique: string, date: number): number | undefined {
    return this.findHolder({ queue, options: { unique, group } }, date)?.id;
  }

  /** Returns the newest job with the key of `job` if it has expired, but is still stored because it is waiting. */
  findExpired(job: NewJob, date: number): MessageLocation | undefined {
    const location = this.#locateLast(job);
    return location !== undefined && hasExpiredWaiting(location, date) ? location : undefined;
  }

  onAdded(queue: string, id: number, { unique, group = '', max_wait_ms }: AddOptions, at: Instant): void {
    if (unique === undefined) return;
    this.#join(queue, id, group, unique, true);
    if (max_wait_ms !== undefined)
      this.#latestDueTimes.put(queue, id, Math.min(at.date + max_wait_ms, Number.MAX_SAFE_INTEGER), true);
  }

  /** The worker of an unconfirmed delivery can still be about to run the job, so that job stays. */
  onRequeued(queue: string, id: number, cause: RequeueCause, at: Instant): void {
    if (cause !== 'unconfirmed') this.replaceIfOutdated(queue, id, at);
  }

  /** Under `RULES_V5`, a successor waits only for a job in flight. It replaces a job that is ready or delayed. */
  replaceIfOutdated(queue: string, id: number, at: Instant): void {
    const job = at.rulesVersion < RULES_V5 ? undefined : this.#jobs.get(queue, id);
    const location = job?.nextId ? this.#lifecycle.locate(queue, id) : undefined;
    if (job === undefined || location === undefined || !['ready', 'delayed'].includes(stateNameAt(location))) return;
    const replacementId = [this.#lastIds.get([queue, job.group, job.key]) ?? 0, job.nextId].find((otherId) => {
      const other = this.#lifecycle.locate(queue, otherId);
      // A job that was delivered before is a redriven dead letter, whose value is not newer.
      return other !== undefined && !this.#wasDelivered(queue, other) && !hasExpiredWaiting(other, at.date);
    });
    if (replacementId === undefined) return;
    this.cancelForReplacement(queue, location, at)(replacementId);
  }

  /** Returns the ID of the job with the same key that a unique job waits for, or 0. */
  previousIdOf(queue: string, id: number): number {
    return this.#rowOf(queue, id).previousId;
  }

  /** Returns the wall-clock time at which the delay of a job that is blocked by its key ends, or 0. */
  blockedDueOf(queue: string, id: number): number {
    return this.blockReasonOf(queue, id) === undefined ? 0 : this.#rowOf(queue, id).due;
  }

  blockReasonOf(queue: string, id: number): BlockReason | undefined {
    const job = this.#jobs.get(queue, id);
    return job?.group === '' && job.previousId !== 0 ? 'unique' : undefined;
  }

  /** Appends a new or redriven job to the list of its key. */
  #join(queue: string, id: number, group: string, key: string, isNew: boolean): void {
    const previousId = this.#lastIds.get([queue, group, key]) ?? 0;
    this.#lastIds.put([queue, group, key], id, previousId === 0);
    if (previousId !== 0) this.#update(queue, previousId, { nextId: id });
    const due = previousId !== 0 && group === '' ? this.#block(queue, id) : 0;
    this.#jobs.put(queue, id, { group, key, isDead: false, previousId, nextId: 0, due }, isNew);
  }

  /** True if the job has a key that only this class serializes, because the job has no message group. */
  canBlockOthers(queue: string, id: number): boolean {
    return this.#jobs.get(queue, id)?.group === '';
  }

  /** Forgets a job that no longer exists, and unblocks its successor. */
  release(queue: string, id: number): void {
    const job = this.#jobs.get(queue, id);
    if (job === undefined) return;
    if (!job.isDead) this.#leave(queue, job);
    this.#jobs.delete(queue, id);
  }

  /** Gives a key to an unfinished job that has none, unless another job has that key. */
  takeKey(queue: string, id: number, key: string): void {
    if (this.#lastIds.get([queue, '', key]) === undefined) this.#join(queue, id, '', key, true);
  }

  /** Appends a job from a backup to the list of its key. `latestDue` is the end of its `max_wait_ms`. */
  restore(queue: string, id: number, group: string, key: string, latestDue: number | null): void {
    const location = this.#lifecycle.locate(queue, id);
    if (location === undefined || this.#jobs.get(queue, id) !== undefined) return;
    if (stateNameAt(location) !== 'dead') this.#join(queue, id, group, key, true);
    else this.#jobs.put(queue, id, { group, key, isDead: true, previousId: 0, nextId: 0, due: 0 }, true);
    if (latestDue !== null) this.#latestDueTimes.put(queue, id, latestDue);
  }

  keyOf(queue: string, id: number): readonly [key: string, latestDue: number | undefined] | undefined {
    const job = this.#jobs.get(queue, id);
    return job && [job.key, this.#latestDueTimes.get(queue, id)];
  }

  /** If the job is the first existing one of its key, or is dead, yields it and its successors. */
  *listFrom(
    queue: string,
    firstId: number,
  ): Iterable<readonly [id: number, key: string, latestDue: number | undefined]> {
    const first = this.#jobs.get(queue, firstId);
    if (first === undefined || this.#lifecycle.locate(queue, first.previousId) !== undefined) return;
    for (let id = firstId; id !== 0; id = this.#rowOf(queue, id).nextId)
      yield [id, first.key, this.#latestDueTimes.get(queue, id)];
  }

  /** Makes a job that still exists an ordinary job. */
  freeKey(queue: string, id: number): void {
    const { due } = this.#jobs.get(queue, id) ?? {};
    const isBlocked = this.blockReasonOf(queue, id) !== undefined;
    this.release(queue, id);
    this.#latestDueTimes.delete(queue, id);
    if (isBlocked) this.#lifecycle.unblock(queue, id, 'unique', due ?? 0);
  }

  onCompleted(queue: string, id: number): void {
    this.release(queue, id);
  }

  onDeleted(queue: string, id: number): void {
    const isStillRunning = this.#lifecycle.groupHolds.hasJob(queue, id) && this.canBlockOthers(queue, id);
    if (!isStillRunning) this.release(queue, id);
  }

  onDead(queue: string, id: number): void {
    const job = this.#jobs.get(queue, id);
    if (job === undefined) return;
    this.#leave(queue, job);
    this.#jobs.put(queue, id, { ...job, isDead: true, previousId: 0, nextId: 0, due: 0 });
  }

  onRedriven(queue: string, ids: readonly number[]): void {
    for (const id of ids) {
      const job = this.#jobs.get(queue, id);
      if (job !== undefined) this.#join(queue, id, job.group, job.key, false);
    }
  }

  describe(queue: string, id: number): JobProperty[] {
    const job = this.#jobs.get(queue, id);
    if (job === undefined) return [];
    const properties: JobProperty[] = [['unique', job.key]];
    if (job.previousId !== 0 && job.group === '') properties.push(['blockedBy', job.previousId]);
    return properties;
  }

  #leave(queue: string, { group, key, previousId, nextId }: UniqueJob): void {
    if (previousId !== 0) this.#update(queue, previousId, { nextId });
    if (nextId !== 0) {
      this.#update(queue, nextId, { previousId });
      if (previousId === 0 && group === '')
        this.#lifecycle.unblock(queue, nextId, 'unique', this.#rowOf(queue, nextId).due);
    } else if (previousId !== 0) this.#lastIds.put([queue, group, key], previousId);
    else this.#lastIds.delete([queue, group, key]);
  }

  /** Blocks a ready or delayed job. Returns the time at which its delay ends, or 0. */
  #block(queue: string, id: number): number {
    const location = this.#lifecycle.locate(queue, id) as MessageLocation;
    const due = stateNameAt(location) === 'delayed' ? location.page.dueAt(location.slot) : 0;
    this.#lifecycle.block(queue, location);
    return due;
  }

  #wasDelivered(queue: string, { id, page, slot }: MessageLocation): boolean {
    return this.#lifecycle.deliveryNumbers.countOf(queue, id, page.recordAt(slot).bits) > 0;
  }

  #update(queue: string, id: number, change: Partial<UniqueJob>): void {
    this.#jobs.put(queue, id, { ...this.#rowOf(queue, id), ...change });
  }

  #rowOf(queue: string, id: number): UniqueJob {
    return this.#jobs.get(queue, id) as UniqueJob;
  }

  #locateLast({ queue, options: { unique, group = '' } }: Omit<NewJob, 'body'>): MessageLocation | undefined {
    const id = unique === undefined ? undefined : this.#lastIds.get([queue, group, unique]);
    return id === undefined ? undefined : this.#lifecycle.locate(queue, id);
  }
}

/** A blocked or delayed job has no timer for its expiry, so it is deleted only when its turn comes. */
function hasExpiredWaiting({ page, slot }: MessageLocation, date: number): boolean {
  return page.stateAt(slot) === STATES.delayed && hasExpired(page.recordAt(slot), date);
}

/** The names count twice, because they are in the job's row and in the key's row. */
function sizeOfRows(group: string, key: string): number {
  return FIXED_BYTES + 2 * (Buffer.byteLength(group) + Buffer.byteLength(key));
}

function describeOptionConflict(options: JobOptionValues): string | undefined {
  const { unique, on_duplicate, dedup, group, delay_ms = 0, max_wait_ms } = options;
  if (max_wait_ms !== undefined && (on_duplicate !== 'debounce' || max_wait_ms < delay_ms))
    return "`max_wait_ms` limits debouncing: it needs 'debounce' for duplicates, and must be at least `delay_ms`";
  if (unique === undefined)
    return on_duplicate && `'${on_duplicate}' for duplicates needs a unique key: set \`unique\``;
  if (dedup !== undefined)
    return 'a job cannot have both `unique` and `dedup`: use `unique` to hold a key until the job ends, or `dedup` to hold it for a fixed time';
  if (on_duplicate !== 'debounce' || delay_ms) return undefined;
  return group === undefined
    ? "'debounce' needs a delay greater than 0: set `delay_ms`, or use 'replace'"
    : "a job in a message group cannot be debounced, because it cannot have a delay: use 'replace'";
}
