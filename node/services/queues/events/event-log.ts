/** Stores the job events of a shard's queues in paged tables, with indexes that avoid reading the events. */
import { decodePlainBody } from '../../../../protocol/encoding/body-value.js';
import { any, bytes, type Field, list, orNull, text, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { bitmapHasId, hasIdBitmap } from '../../../../protocol/schema/job-ids.js';
import {
  JOB_EVENTS,
  JOB_KEY_BYTES_MAX,
  STATUS_EVENTS,
} from '../../../../protocol/schema/services/queues/queue-model.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, plainRow, recordRow } from '../../../engine/tables/stored-table.js';
import type { SortedIndex } from '../../../engine/tables/table.js';
import { stringKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobIdentity } from '../core/job-identities.js';
import { bytesOfCompletedJob, type CompletedJob, packCompletedJob, unpackCompletedJob } from './completed-jobs.js';

const PROGRESS_KIND = JOB_EVENTS.indexOf('progress');
const COMPLETED_KIND = JOB_EVENTS.indexOf('completed');
const DEAD_KIND = JOB_EVENTS.indexOf('dead');
const PURGED_KIND = JOB_EVENTS.indexOf('purged');
const REDRIVEN_KIND = JOB_EVENTS.indexOf('redriven');
/** The stored kind of an erased event, which responses omit. */
const ERASED_KIND = 254;
/** A range event (one event for many jobs) covers IDs within one aligned span of this size. */
const IDS_PER_RANGE_SPAN = 1024;
/** The node status shows the progress of this many jobs, taken from the last `PROGRESS_LOOKBACK_EVENTS` + 1 events. */
const PROGRESS_JOBS_SHOWN_MAX = 3;
const PROGRESS_LOOKBACK_EVENTS = 50;
const ENCODED_NUMBER_BYTES_MAX = 9;
/** Number of consecutive job IDs per row of the last-event index. Jobs end roughly in order, so this saves I/O. */
const JOBS_PER_LAST_EVENT_ROW = 32;
const EMPTY_LAST_EVENT_ROW: readonly number[] = new Array(JOBS_PER_LAST_EVENT_ROW).fill(0);

export interface StoredEvent {
  /** Wall-clock time of the job event, in ms. */
  readonly timestamp: number;
  /** The kind of event, as an index into `JOB_EVENTS`. */
  readonly kind: number;
  readonly jobId: number;
  /** Progress, result or error as a MessagePack value; the bitmap of a range event; or null. */
  readonly value: Buffer | null;
  /** Set only in a `completed` event that was recorded under `RULES_V4`. */
  readonly job?: CompletedJob | undefined;
  readonly identity?: JobIdentity | undefined;
}

type ProgressReport = readonly [eventNumber: number, id: number, percent: unknown];

/** Summarizes the job events of one queue, so that startup and status need not read them. */
interface EventSummary {
  readonly valueBytes: number;
  /** Wall-clock time of the queue's oldest job event, in ms. */
  readonly oldestTimestamp: number;
  /** Recent progress events that are the last event of their job, oldest first. */
  readonly progress: readonly ProgressReport[];
}

const QUEUE_NUMBER_KEY = tupleKey('string', 'number');
type QueueNumberKey = TupleKey<readonly ['string', 'number']>;

/** The key of a range event: (queue, kind of event, span of job IDs, event number). */
const RANGE_KEY = tupleKey('string', 'number', 'number', 'number');
type RangeKey = TupleKey<readonly ['string', 'number', 'number', 'number']>;
const RANGE_EVENT_ROW: PagedRowCodec<RangeKey, number> = { ...numberRow, bytesOf: ([queue]) => 50 + queue.length };

type PackedEvent = readonly [number, number, number, Buffer | null, jobOrName?: unknown, key?: string];
const EVENT_VALUE = orNull(bytes(LIMITS.body_bytes_max));
const PLAIN_EVENT = tuple(u53, u32, u53, EVENT_VALUE);
/** A stored event is told apart by its length, because `either` would throw and catch an error for most rows. */
const EVENT_FIELDS_BY_LENGTH: Readonly<Record<number, Field<PackedEvent>>> = {
  5: tuple(u53, u32, u53, EVENT_VALUE, any),
  6: tuple(u53, u32, u53, EVENT_VALUE, text(LIMITS.name_length_max), text(JOB_KEY_BYTES_MAX)),
};
const EVENT_ROW: PagedRowCodec<QueueNumberKey, StoredEvent> = {
  since: 4,
  bytesOf: ([queue], { value, job, identity }) =>
    100 +
    queue.length +
    (value === null ? 0 : 100 + value.length) +
    (job === undefined ? 0 : bytesOfCompletedJob(job)) +
    (identity === undefined ? 0 : 50 + identity.name.length + identity.key.length),
  pack({ timestamp, kind, jobId, value, job, identity }) {
    if (identity !== undefined) return [timestamp, kind, jobId, value, identity.name, identity.key];
    return job === undefined ? [timestamp, kind, jobId, value] : [timestamp, kind, jobId, value, packCompletedJob(job)];
  },
  unpack(packed) {
    const fields: Field<PackedEvent> = (Array.isArray(packed) && EVENT_FIELDS_BY_LENGTH[packed.length]) || PLAIN_EVENT;
    const [timestamp, kind, jobId, value, jobOrName, key] = fields.check(packed);
    const identity = key === undefined ? undefined : { name: jobOrName as string, key };
    const job = identity !== undefined || jobOrName === undefined ? undefined : unpackCompletedJob(jobOrName);
    return { timestamp, kind, jobId, value, job, identity };
  },
};
const LAST_EVENT_ROW: PagedRowCodec<QueueNumberKey, readonly number[]> = {
  ...plainRow<readonly number[]>(list(u53, JOBS_PER_LAST_EVENT_ROW)),
  bytesOf: ([queue]) => 50 + queue.length + 8 * JOBS_PER_LAST_EVENT_ROW,
};
const SUMMARY_ROW: PagedRowCodec<string, EventSummary> = {
  ...recordRow({
    valueBytes: u53,
    oldestTimestamp: u53,
    progress: list(tuple(u53, u53, any), PROGRESS_LOOKBACK_EVENTS + 1),
  }),
  bytesOf: (queue, { progress }) => 100 + queue.length + 80 * progress.length,
};

/** The job events of each queue have consecutive numbers, which the caller assigns and tracks. */
export class JobEventLog {
  readonly #events: PagedIndex<QueueNumberKey, StoredEvent>;
  /** Derived index: (queue, block of message IDs) -> the number of each message's last event, or 0. */
  readonly #lastEventByJob: SortedIndex<QueueNumberKey, readonly number[]>;
  /** Derived index of range events. They are not in `#lastEventByJob`, which would need one write per job. */
  readonly #rangeEvents: PagedIndex<RangeKey, number>;
  readonly #summaryByQueue: SortedIndex<string, EventSummary>;
  #totalValueBytes = 0;

  constructor(tables: Tables) {
    this.#events = openPagedV5(tables, 'queues.events', QUEUE_NUMBER_KEY, EVENT_ROW);
    this.#lastEventByJob = openPagedV5(tables, 'queues.events.newest', QUEUE_NUMBER_KEY, LAST_EVENT_ROW, true);
    this.#rangeEvents = openPagedV5(tables, 'queues.events.ranges', RANGE_KEY, RANGE_EVENT_ROW, true);
    this.#summaryByQueue = openPagedV5(tables, 'queues.events.summaries', stringKey, SUMMARY_ROW, true);
    this.#events.observe(([queue, eventNumber], removed, added) => {
      if (removed !== undefined && added !== undefined) this.#unindexValue(queue, eventNumber, removed);
      else if (removed !== undefined) this.#unindexOldest(queue, eventNumber, removed);
      else if (added !== undefined) this.#indexEvent(queue, eventNumber, added);
    });
  }

  /** Restores the totals. Returns each queue that has job events, with the wall-clock time of its oldest event. */
  onRestored(): [queue: string, oldestTimestamp: number][] {
    const queues: [string, number][] = [];
    for (const [queue, { valueBytes, oldestTimestamp }] of this.#summaryByQueue.scan()) {
      this.#totalValueBytes += valueBytes;
      queues.push([queue, oldestTimestamp]);
    }
    return queues;
  }

  get size(): number {
    return this.#events.size;
  }

  get totalValueBytes(): number {
    return this.#totalValueBytes;
  }

  valueBytesOf(queue: string): number {
    return this.#summaryByQueue.get(queue)?.valueBytes ?? 0;
  }

  get(queue: string, eventNumber: number): StoredEvent | undefined {
    return this.#events.get([queue, eventNumber]);
  }

  lastEventOf(queue: string, id: number): StoredEvent | undefined {
    const eventNumber = this.lastEventNumberOf(queue, id);
    const ownEvent = eventNumber === 0 ? undefined : this.get(queue, eventNumber);
    if (this.#rangeEvents.size === 0 || ownEvent?.kind === COMPLETED_KIND) return ownEvent;
    // No event can follow a purge, and a redrive event can follow only a `dead` event.
    const purged = this.#findRange(queue, PURGED_KIND, id, eventNumber);
    return (
      purged ??
      (ownEvent?.kind === DEAD_KIND ? this.#findRange(queue, REDRIVEN_KIND, id, eventNumber) : undefined) ??
      ownEvent
    );
  }

  oldestTimestamp(queue: string): number | undefined {
    return this.#summaryByQueue.get(queue)?.oldestTimestamp;
  }

  /** Returns the latest progress percentages of the queue's jobs, newest first, from event `firstNumber` on. */
  recentProgress(queue: string, firstNumber: number): number[] {
    const recent =
      this.#summaryByQueue.get(queue)?.progress.filter(([eventNumber]) => eventNumber >= firstNumber) ?? [];
    return recent
      .slice(-PROGRESS_JOBS_SHOWN_MAX)
      .reverse()
      .map(([, , percent]) => Number(percent));
  }

  append(queue: string, eventNumber: number, event: StoredEvent): void {
    this.#events.put([queue, eventNumber], event, true);
    this.#totalValueBytes += event.value?.length ?? 0;
  }

  /** Removes and returns the queue's oldest job event, whose number must be `eventNumber`. */
  removeOldest(queue: string, eventNumber: number): StoredEvent | undefined {
    const event = this.get(queue, eventNumber);
    this.#events.delete([queue, eventNumber]);
    this.#totalValueBytes -= event?.value?.length ?? 0;
    return event;
  }

  /** Replaces `event`, which must not be a range event, with one that has only its time and job ID. */
  erase(queue: string, eventNumber: number, { timestamp, jobId, value }: StoredEvent): void {
    const kind = this.lastEventNumberOf(queue, jobId) === eventNumber ? PURGED_KIND : ERASED_KIND;
    this.#events.put([queue, eventNumber], { timestamp, kind, jobId, value: null });
    this.#totalValueBytes -= value?.length ?? 0;
  }

  #unindexValue(queue: string, eventNumber: number, erased: StoredEvent): void {
    const summary = this.#summaryByQueue.get(queue) as EventSummary;
    this.#summaryByQueue.put(queue, {
      ...summary,
      valueBytes: summary.valueBytes - (erased.value?.length ?? 0),
      progress: summary.progress.filter(([reportNumber]) => reportNumber !== eventNumber),
    });
  }

  #unindexOldest(queue: string, eventNumber: number, event: StoredEvent): void {
    if (isRangeEvent(event)) this.#rangeEvents.delete([queue, event.kind, rangeSpanOf(event.jobId), eventNumber]);
    else if (this.lastEventNumberOf(queue, event.jobId) === eventNumber)
      this.#setLastEventNumber(queue, event.jobId, 0);
    const next = this.get(queue, eventNumber + 1);
    if (next === undefined) {
      this.#summaryByQueue.delete(queue);
      return;
    }
    const summary = this.#summaryByQueue.get(queue) as EventSummary;
    const valueBytes = summary.valueBytes - (event.value?.length ?? 0);
    this.#summaryByQueue.put(queue, { valueBytes, oldestTimestamp: next.timestamp, progress: summary.progress });
  }

  /** Finds a range event of `kind`, later than event `after`, that covers job `id`. The scan limit is never reached. */
  #findRange(queue: string, kind: number, id: number, after: number): StoredEvent | undefined {
    const span = rangeSpanOf(id);
    let scanned = 0;
    for (const [[, , , eventNumber]] of this.#rangeEvents.scan(
      [queue, kind, span, after],
      [queue, kind, span + 1, 0],
    )) {
      const event = this.get(queue, eventNumber);
      if (event !== undefined && coversJob(event, id)) return event;
      if (++scanned === IDS_PER_RANGE_SPAN) break;
    }
    return undefined;
  }

  /** Returns the number of the job's last event other than a range event, or 0. */
  lastEventNumberOf(queue: string, id: number): number {
    return (
      this.#lastEventByJob.get([queue, Math.floor(id / JOBS_PER_LAST_EVENT_ROW)])?.[id % JOBS_PER_LAST_EVENT_ROW] ?? 0
    );
  }

  #setLastEventNumber(queue: string, id: number, eventNumber: number): void {
    const key: QueueNumberKey = [queue, Math.floor(id / JOBS_PER_LAST_EVENT_ROW)];
    const block = (this.#lastEventByJob.get(key) ?? EMPTY_LAST_EVENT_ROW).slice();
    block[id % JOBS_PER_LAST_EVENT_ROW] = eventNumber;
    if (eventNumber > 0 || block.some((other) => other > 0)) this.#lastEventByJob.put(key, block);
    else this.#lastEventByJob.delete(key);
  }

  #indexEvent(queue: string, eventNumber: number, stored: StoredEvent): void {
    const { timestamp, kind, jobId, value } = stored;
    const summary = this.#summaryByQueue.get(queue);
    if (isRangeEvent(stored)) this.#rangeEvents.put([queue, kind, rangeSpanOf(jobId), eventNumber], 0, true);
    else if (!isLifecycleEvent(stored) && kind !== ERASED_KIND) this.#setLastEventNumber(queue, jobId, eventNumber);
    let progress = summary?.progress ?? [];
    if (progress.length > 0)
      progress = progress.filter(
        ([reportNumber, job]) => !coversJob(stored, job) && reportNumber >= eventNumber - PROGRESS_LOOKBACK_EVENTS,
      );
    const percent = kind === PROGRESS_KIND ? parsePercent(value) : undefined;
    if (percent !== undefined) progress = [...progress, [eventNumber, jobId, percent]];
    const valueBytes = (summary?.valueBytes ?? 0) + (value?.length ?? 0);
    this.#summaryByQueue.put(queue, { valueBytes, oldestTimestamp: summary?.oldestTimestamp ?? timestamp, progress });
  }
}

export function rangeSpanOf(id: number): number {
  return Math.floor(id / IDS_PER_RANGE_SPAN);
}

/** These events are never the status of a job. */
export function isLifecycleEvent({ kind }: StoredEvent): boolean {
  return kind >= STATUS_EVENTS.length && kind < JOB_EVENTS.length;
}

export function isRangeEvent({ kind, value }: StoredEvent): boolean {
  return hasIdBitmap(JOB_EVENTS[kind], value);
}

export function coversJob({ kind, jobId, value }: StoredEvent, job: number): boolean {
  return hasIdBitmap(JOB_EVENTS[kind], value) ? bitmapHasId(jobId, value, job) : jobId === job;
}

/** Returns the progress value if it is a percentage. Values are opaque client bytes, so they may not decode. */
function parsePercent(value: Buffer | null): number | undefined {
  if (value === null || value.length > ENCODED_NUMBER_BYTES_MAX) return undefined;
  const percent = decodePlainBody(value);
  return typeof percent === 'number' && percent >= 0 && percent <= 100 ? percent : undefined;
}
