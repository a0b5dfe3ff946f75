/** Stores the job events of a shard's queues in paged tables, with the indexes that avoid reading them. */
import { decodePlainBody } from '../../../protocol/body-value.js';
import { any, bytes, list, orNull, tuple, u32, u53 } from '../../../protocol/fields.js';
import { bitmapHasId, hasIdBitmap } from '../../../protocol/job-ids.js';
import { JOB_EVENTS, QUEUE_SERVICE } from '../../../protocol/services/queues.js';
import { stringKey, type TupleKey, tupleKey } from '../keys.js';
import type { PagedIndex, PagedRowCodec } from '../paged-table.js';
import { openPagedV5 } from '../paged-v5.js';
import { numberRow, plainRow } from '../stored-table.js';
import type { SortedIndex } from '../table.js';
import type { Tables } from '../tables.js';

const PROGRESS = JOB_EVENTS.indexOf('progress');
const COMPLETED = JOB_EVENTS.indexOf('completed');
const DEAD = JOB_EVENTS.indexOf('dead');
const PURGED = JOB_EVENTS.indexOf('purged');
const REDRIVEN = JOB_EVENTS.indexOf('redriven');
/** The jobs of one range event lie in one aligned span of this many ids. A million jobs take about 1,000 events. */
const SPAN_IDS = 1024;
/** The screen shows the progress of this many jobs, found in the last event and this many before it. */
const SHOWN_MAX = 3;
const LOOKED_BACK = 50;
/** Longest encoding of a number in MessagePack. */
const NUMBER_BYTES = 9;
/** Consecutive message ids that share a row of the index by job. Jobs end roughly in order, so this saves most I/O. */
const BLOCK_IDS = 32;
const EMPTY_BLOCK: readonly number[] = new Array(BLOCK_IDS).fill(0);

export interface StoredEvent {
  /** Date of the event, ms. */
  readonly date: number;
  /** Index in JOB_EVENTS. */
  readonly event: number;
  /** Id of the message. */
  readonly id: number;
  /** Progress, result or error as a MessagePack value; the bitmap of a range event; or null. */
  readonly value: Buffer | null;
}

type Progress = readonly [number: number, id: number, percent: unknown];

/** What a start and the status need to know about the events of one queue. */
interface Summary {
  /** Total size of the values. */
  readonly bytes: number;
  /** Date of the first event, ms. */
  readonly oldest: number;
  /** Recent progress events that are the last event of their job, oldest first. */
  readonly progress: readonly Progress[];
}

const PAIR = tupleKey('string', 'number');
type Pair = TupleKey<readonly ['string', 'number']>;

/** (queue, kind of event, span of ids, number of the event). */
const RANGE = tupleKey('string', 'number', 'number', 'number');
type Range = TupleKey<readonly ['string', 'number', 'number', 'number']>;
const RANGE_ROW: PagedRowCodec<Range, number> = { ...numberRow, bytesOf: ([queue]) => 50 + queue.length };

const EVENT = tuple(u53, u32, u53, orNull(bytes(QUEUE_SERVICE.limits.job_value_bytes_max.value)));
const EVENT_ROW: PagedRowCodec<Pair, StoredEvent> = {
  since: 4,
  bytesOf: ([queue], { value }) => 100 + queue.length + (value === null ? 0 : 100 + value.length),
  pack: ({ date, event, id, value }) => [date, event, id, value],
  unpack(packed) {
    const [date, event, id, value] = EVENT.check(packed);
    return { date, event, id, value };
  },
};
const NEWEST_ROW: PagedRowCodec<Pair, readonly number[]> = {
  ...plainRow<readonly number[]>(list(u53, BLOCK_IDS)),
  bytesOf: ([queue]) => 50 + queue.length + 8 * BLOCK_IDS,
};
const SUMMARY = tuple(u53, u53, list(tuple(u53, u53, any), LOOKED_BACK + 1));
const SUMMARY_ROW: PagedRowCodec<string, Summary> = {
  bytesOf: (queue, { progress }) => 100 + queue.length + 80 * progress.length,
  pack: ({ bytes, oldest, progress }) => [bytes, oldest, progress],
  unpack(packed) {
    const [bytes, oldest, progress] = SUMMARY.check(packed);
    return { bytes, oldest, progress };
  },
};

/** The events of a queue have consecutive numbers, which the caller keeps. */
export class EventLog {
  /** By queue and number. */
  readonly #events: PagedIndex<Pair, StoredEvent>;
  /** Derived: (queue, block of message ids) -> the number of each message's last event, or 0. */
  readonly #newest: SortedIndex<Pair, readonly number[]>;
  /** Derived: the range events. They are not in `#newest`, which would need a write for each of their jobs. */
  readonly #ranges: PagedIndex<Range, number>;
  /** Derived, for each queue that has events. */
  readonly #summaries: SortedIndex<string, Summary>;
  #bytes = 0;

  constructor(tables: Tables) {
    this.#events = openPagedV5(tables, 'queues.events', PAIR, {
      ...EVENT_ROW,
      index: ([queue, number], event) => this.#index(queue, number, event),
    });
    this.#newest = openPagedV5(tables, 'queues.events.newest', PAIR, NEWEST_ROW, true);
    this.#ranges = openPagedV5(tables, 'queues.events.ranges', RANGE, RANGE_ROW, true);
    this.#summaries = openPagedV5(tables, 'queues.events.summaries', stringKey, SUMMARY_ROW, true);
  }

  /** Returns each queue that has events, with the date of its first one. */
  restored(): [queue: string, oldest: number][] {
    const queues: [string, number][] = [];
    for (const [queue, { bytes, oldest }] of this.#summaries.scan()) {
      this.#bytes += bytes;
      queues.push([queue, oldest]);
    }
    return queues;
  }

  /** Number of events of all queues. */
  get size(): number {
    return this.#events.size;
  }

  /** Total size of the values of all queues. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Total size of the values of one queue. */
  bytesOf(queue: string): number {
    return this.#summaries.get(queue)?.bytes ?? 0;
  }

  get(queue: string, number: number): StoredEvent | undefined {
    return this.#events.get([queue, number]);
  }

  /** The last event of a job. */
  newest(queue: string, id: number): StoredEvent | undefined {
    const number = this.#newestOf(queue, id);
    const single = number === 0 ? undefined : this.get(queue, number);
    if (this.#ranges.size === 0 || single?.event === COMPLETED) return single;
    // Nothing follows a purge, and a redrive can follow only a death.
    const purged = this.#findRange(queue, PURGED, id, number);
    return purged ?? (single?.event === DEAD ? this.#findRange(queue, REDRIVEN, id, number) : undefined) ?? single;
  }

  /** Date of the queue's first event, ms. */
  oldest(queue: string): number | undefined {
    return this.#summaries.get(queue)?.oldest;
  }

  /** The percentages that the queue's jobs reported last, newest first. `first`: number of its first event. */
  progress(queue: string, first: number): number[] {
    const recent = this.#summaries.get(queue)?.progress.filter(([number]) => number >= first) ?? [];
    return recent
      .slice(-SHOWN_MAX)
      .reverse()
      .map(([, , percent]) => Number(percent));
  }

  append(queue: string, number: number, event: StoredEvent): void {
    this.#events.put([queue, number], event, true);
    this.#bytes += event.value?.length ?? 0;
    this.#index(queue, number, event);
  }

  /** Removes the queue's first event, which has that number. */
  shift(queue: string, number: number, isLast: boolean): void {
    const event = this.get(queue, number);
    const summary = this.#summaries.get(queue);
    if (event === undefined || summary === undefined) return;
    const bytes = event.value?.length ?? 0;
    this.#events.delete([queue, number]);
    this.#bytes -= bytes;
    if (isRange(event)) this.#ranges.delete([queue, event.event, spanOf(event.id), number]);
    else if (this.#newestOf(queue, event.id) === number) this.#setNewest(queue, event.id, 0);
    const next = isLast ? undefined : this.get(queue, number + 1);
    if (next === undefined) this.#summaries.delete(queue);
    else this.#summaries.put(queue, { bytes: summary.bytes - bytes, oldest: next.date, progress: summary.progress });
  }

  /** The range event of that kind after event `after` that covers a job. A span has fewer purges than the limit here. */
  #findRange(queue: string, kind: number, id: number, after: number): StoredEvent | undefined {
    const span = spanOf(id);
    let looked = 0;
    for (const [[, , , number]] of this.#ranges.scan([queue, kind, span, after], [queue, kind, span + 1, 0])) {
      const event = this.get(queue, number);
      if (event !== undefined && covers(event, id)) return event;
      if (++looked === SPAN_IDS) break;
    }
    return undefined;
  }

  #newestOf(queue: string, id: number): number {
    return this.#newest.get([queue, Math.floor(id / BLOCK_IDS)])?.[id % BLOCK_IDS] ?? 0;
  }

  #setNewest(queue: string, id: number, number: number): void {
    const key: Pair = [queue, Math.floor(id / BLOCK_IDS)];
    const block = (this.#newest.get(key) ?? EMPTY_BLOCK).slice();
    block[id % BLOCK_IDS] = number;
    if (number > 0 || block.some((one) => one > 0)) this.#newest.put(key, block);
    else this.#newest.delete(key);
  }

  #index(queue: string, number: number, stored: StoredEvent): void {
    const { date, event, id, value } = stored;
    const summary = this.#summaries.get(queue);
    if (isRange(stored)) this.#ranges.put([queue, event, spanOf(id), number], 0, true);
    else this.#setNewest(queue, id, number);
    let progress = summary?.progress ?? [];
    if (progress.length > 0)
      progress = progress.filter(([at, job]) => !covers(stored, job) && at >= number - LOOKED_BACK);
    const percent = event === PROGRESS ? percentOf(value) : undefined;
    if (percent !== undefined) progress = [...progress, [number, id, percent]];
    const bytes = (summary?.bytes ?? 0) + (value?.length ?? 0);
    this.#summaries.put(queue, { bytes, oldest: summary?.oldest ?? date, progress });
  }
}

export function spanOf(id: number): number {
  return Math.floor(id / SPAN_IDS);
}

function isRange({ event, value }: StoredEvent): boolean {
  return hasIdBitmap(JOB_EVENTS[event], value);
}

function covers({ event, id, value }: StoredEvent, job: number): boolean {
  return hasIdBitmap(JOB_EVENTS[event], value) ? bitmapHasId(id, value, job) : id === job;
}

/** The percentage in a progress value, if it is one. Values are opaque bytes from clients, so they may not decode. */
function percentOf(value: Buffer | null): number | undefined {
  if (value === null || value.length > NUMBER_BYTES) return undefined;
  const percent = decodePlainBody(value);
  return typeof percent === 'number' && percent >= 0 && percent <= 100 ? percent : undefined;
}
