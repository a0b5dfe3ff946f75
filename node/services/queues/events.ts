/** Records job events for clients that ask or listen. Only queues with a `keep_ms` have events. */

import { encode } from '../../../protocol/codec.js';
import { tuple, u53 } from '../../../protocol/fields.js';
import { encodeIdBitmap, hasIdBitmap } from '../../../protocol/job-ids.js';
import { LIMITS } from '../../../protocol/limits.js';
import { BASIC_EVENTS, JOB_EVENTS, type JobEvent, QUEUE_SERVICE } from '../../../protocol/services/queues.js';
import { stringKey, tupleKey } from '../keys.js';
import {
  type Command,
  type Effects,
  type Instant,
  type Outcome,
  PENDING,
  type Position,
  rejection,
  result,
  TOO_MANY_PENDING,
} from '../machine.js';
import { fillPage } from '../paging.js';
import { RULES_V4 } from '../rules.js';
import type { RowCodec } from '../stored-table.js';
import { createIndex, earliest, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { EventListeners, type Listener } from './event-listeners.js';
import { EventLog, spanOf } from './event-log.js';
import type { QueueLimits } from './limits.js';
import { UsageRanking } from './usage-ranking.js';

/** Most bytes of values in an answer. A single value may be longer. */
const ANSWER_BYTES_MAX = 500_000;
const PAGE_EVENTS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** The longest response of release 0.2.0 that the codec accepted: 5 items for each event and 4 around them. */
const V3_EVENTS_MAX = Math.floor((LIMITS.items_max - 4) / 5);
/** Most events that are removed before an entry is applied. The others are removed before the next entry. */
const FORGOTTEN_MAX = 1000;
/** After the switch, removal also stops at this many bytes of values, because they are read from the state store. */
const FORGOTTEN_BYTES_MAX = 4 << 20;
/** After the switch, a new event evicts at most this many old ones at once. `advance` evicts the rest. */
const EVICTED_MAX = 8;
/** The stored kind of a marker that no response includes. It makes waiting listeners return and ask again. */
const WAKE_UP = 255;

/** The last event of a job, as responses have it. */
export type Report = readonly [event: JobEvent, ago_ms: number, value: Buffer | null];

type EventRow = readonly [id: number, event: JobEvent | undefined, ago_ms: number, value: Buffer | null];

/** How long a queue keeps events, and the numbers of the first and the last one; first > last when there is none. */
interface Keeping {
  readonly keep_ms: number;
  readonly first: number;
  readonly last: number;
}

const KEEPING = tuple(u53, u53, u53);
const KEEPING_ROW: RowCodec<unknown, Keeping> = {
  since: 4,
  pack: ({ keep_ms, first, last }) => [keep_ms, first, last],
  unpack(packed) {
    const [keep_ms, first, last] = KEEPING.check(packed);
    return { keep_ms, first, last };
  },
};
const BY_DATE = tupleKey('number', 'string').compare;

export class JobEvents {
  readonly #queues: Table<string, Keeping>;
  readonly #log: EventLog;
  readonly #listeners: EventListeners;
  readonly #limits: QueueLimits;
  // Derived from the rows.
  /** (date at which the first event of a queue expires, queue). */
  readonly #expiring: SortedIndex<readonly [number, string], null> = createIndex(BY_DATE);
  readonly #byCount = new UsageRanking((queue) => {
    const { first, last } = this.#queues.get(queue) ?? { first: 1, last: 0 };
    return last - first + 1;
  });
  readonly #byBytes = new UsageRanking((queue) => this.#log.bytesOf(queue));

  constructor(tables: Tables, limits: QueueLimits) {
    this.#queues = tables.open('queues.kept', stringKey, KEEPING_ROW);
    this.#log = new EventLog(tables);
    this.#listeners = new EventListeners(tables, {
      last: (queue) => this.#queues.get(queue)?.last ?? 0,
      page: (queue, after, most, allKinds, at) => this.#page(queue, after, most, allKinds, at),
    });
    this.#limits = limits;
  }

  restored(): void {
    this.#listeners.restored();
    for (const [queue, oldest] of this.#log.restored()) {
      this.#plan(queue, undefined, endOf(oldest, this.keptBy(queue)));
      this.#usageChanged(queue);
    }
  }

  /** How long a queue keeps events, ms; 0 when it records none. */
  keptBy(queue: string): number {
    return this.#queues.size === 0 ? 0 : (this.#queues.get(queue)?.keep_ms ?? 0);
  }

  /** The queues that keep events, by name. */
  *names(): IterableIterator<string> {
    for (const [queue, { keep_ms }] of this.#queues.scan()) if (keep_ms > 0) yield queue;
  }

  /** False if the queue has never retained events, and the shard has reached its limit of queues that have. */
  canKeep(queue: string): boolean {
    return this.#queues.size < this.#limits.queues_max || this.#queues.get(queue) !== undefined;
  }

  /** Sets the retention period. Event numbers continue after a change, because clients may be listening. */
  keep(queue: string, keep_ms: number, at: Instant): void {
    // Otherwise listeners would learn only at their timeout that no more events will come.
    if (keep_ms === 0 && at.rules >= RULES_V4 && this.#listeners.isWaiting(queue))
      this.#append(queue, 0, WAKE_UP, null, at);
    const before = this.#queues.get(queue);
    if (before === undefined && keep_ms === 0) return;
    const { first, last } = before ?? { first: 1, last: 0 };
    this.#queues.put(queue, { keep_ms, first, last });
    const oldest = this.#log.oldest(queue);
    this.#plan(queue, endOf(oldest, before?.keep_ms ?? 0), endOf(oldest, keep_ms));
  }

  /** Records an event. `value` is copied. */
  note(queue: string, id: number, event: JobEvent, value: Buffer | null, at: Instant): void {
    if (this.#queues.size > 0) this.#append(queue, id, JOB_EVENTS.indexOf(event), value, at);
  }

  /** Records an event that release 0.2.0 did not record, so only after the switch. */
  noteV4(queue: string, id: number, event: JobEvent, at: Instant): void {
    if (at.rules >= RULES_V4) this.note(queue, id, event, null, at);
  }

  /** Records an event for many jobs after the switch. Neighbouring jobs share a range event, to spare the store. */
  noteMany(queue: string, ids: readonly number[], event: 'purged' | 'redriven', at: Instant): void {
    if (at.rules < RULES_V4 || this.keptBy(queue) === 0) return;
    const sorted = [...ids].sort((a, b) => a - b);
    for (let from = 0, to = 0; from < sorted.length; from = to) {
      const first = sorted[from] as number;
      while (to < sorted.length && spanOf(sorted[to] as number) === spanOf(first)) to++;
      this.note(queue, first, event, to - from === 1 ? null : encodeIdBitmap(sorted.slice(from, to)), at);
    }
  }

  #append(queue: string, id: number, event: number, value: Buffer | null, { date, rules }: Instant): void {
    const keeping = this.#queues.get(queue);
    if (keeping === undefined || keeping.keep_ms === 0) return;
    const { keep_ms, first } = keeping;
    const last = keeping.last + 1;
    this.#log.append(queue, last, { date, event, id, value: value && Buffer.from(value) });
    this.#queues.put(queue, { keep_ms, first, last });
    this.#usageChanged(queue);
    if (first === last) this.#plan(queue, undefined, endOf(date, keep_ms));
    if (rules >= RULES_V4) this.#evict();
    // Release 0.2.0 evicted from the queue that records the event.
    else while (this.#isOverLimit && this.#drop(queue));
    this.#listeners.wake(queue);
  }

  /** Returns the events after a number, and waits when there are none. With null it returns only the last number, from which a client can go on. */
  listen(
    queue: string,
    who: Command,
    [after, most, wait_ms]: readonly [number | null, number, number],
    allKinds: boolean,
    at: Position,
    effects: Effects,
  ): Outcome {
    const keeping = this.#queues.get(queue);
    if (keeping === undefined || keeping.keep_ms === 0)
      return rejection('INVALID', `queue ${queue} does not retain job events: set its keep_ms first`);
    if (after === null) return result(encode([keeping.last, 0, []]));
    if (after !== keeping.last || wait_ms === 0) return this.#page(queue, after, most, allKinds, at);
    if (!effects.canWait(who.session)) return TOO_MANY_PENDING;
    if (this.#listeners.size >= this.#limits.waiters_max)
      return rejection('WAIT_LIMIT', 'too many commands are waiting for job events');
    const { session, lane } = who;
    const deadline = at.time + wait_ms;
    this.#listeners.add({ name: queue, logIndex: at.index, session, lane, deadline, after, most, allKinds });
    return PENDING;
  }

  /** The last event of a job, or null if none is retained. */
  find(queue: string, id: number, date: number): Report | null {
    const kept = this.keptBy(queue) === 0 ? undefined : this.#log.newest(queue, id);
    const event = kept && JOB_EVENTS[kept.event];
    if (kept === undefined || event === undefined) return null;
    return [event, Math.max(0, date - kept.date), hasIdBitmap(event, kept.value) ? null : kept.value];
  }

  /** The progress of jobs that were reported last, in percent, the newest first. */
  progress(queue: string): number[] {
    const keeping = this.#queues.size === 0 ? undefined : this.#queues.get(queue);
    return keeping === undefined ? [] : this.#log.progress(queue, keeping.first);
  }

  /** Answers listeners that have new events. Called at the end of each entry that may have recorded some. */
  tell(at: Position, effects: Effects): void {
    this.#listeners.answerUnread(at, effects);
  }

  /** Removes evicted and expired events, and answers listeners whose time is over. */
  advance(at: Position, effects: Effects): void {
    const bytes_min = at.rules < RULES_V4 ? -1 : this.#log.bytes - FORGOTTEN_BYTES_MAX;
    for (let i = 0; i < FORGOTTEN_MAX && this.#log.bytes > bytes_min; i++) {
      const [[end, expired]] = this.#expiring.first() ?? [[Number.POSITIVE_INFINITY]];
      const queue = end <= at.date ? expired : this.#victim();
      if (queue === undefined) break;
      this.#drop(queue);
    }
    this.#listeners.answerExpired(at, effects);
  }

  listenersOf(session: number): Iterable<Listener> {
    return this.#listeners.ofSession(session);
  }

  abandon(session: number, lane: number): void {
    this.#listeners.abandon(session, lane);
  }

  endSession(session: number): void {
    this.#listeners.endSession(session);
  }

  deadline(): number {
    return this.#isOverLimit ? 0 : this.#listeners.deadline();
  }

  dateDeadline(): number {
    return earliest(this.#expiring);
  }

  /** The response to `queue.listen`: [number of its last event, events missed, [[id, event, ms ago, value]...]]. */
  #page(queue: string, after: number, most: number, allKinds: boolean, { date, rules }: Position): Outcome {
    const { first, last } = this.#queues.get(queue) ?? { first: 1, last: 0 };
    const seen = Math.min(after, last);
    const begin = Math.max(first, seen + 1);
    const rowsUpTo = (count: number) => this.#rows(queue, begin, Math.min(last, begin + count - 1), date);
    // Release 0.2.0 ignored the declared length of the list. Its responses stay as they were unless they crashed it.
    let rows = rules < RULES_V4 ? [...rowsUpTo(Math.min(most, V3_EVENTS_MAX + 1))] : undefined;
    if (rows === undefined || rows.length > V3_EVENTS_MAX)
      rows = fillPage(rowsUpTo(Math.min(most, PAGE_EVENTS_MAX)), PAGE_EVENTS_MAX).rows;
    const visible = rows.filter(([, event]) => event !== undefined && (allKinds || isBasicEvent(event)));
    return result(encode([begin - 1 + rows.length, begin - 1 - seen, visible]));
  }

  /** The response rows of events `from` to `to` (included), up to ANSWER_BYTES_MAX bytes of values. */
  *#rows(queue: string, from: number, to: number, date: number): IterableIterator<EventRow> {
    let bytes = 0;
    for (let number = from; number <= to; number++) {
      const kept = this.#log.get(queue, number);
      bytes += kept?.value?.length ?? 0;
      if (kept === undefined || (number > from && bytes > ANSWER_BYTES_MAX)) return;
      yield [kept.id, JOB_EVENTS[kept.event], Math.max(0, date - kept.date), kept.value];
    }
  }

  get #isOverLimit(): boolean {
    return this.#log.size > this.#limits.job_events_max || this.#log.bytes > this.#limits.job_events_bytes_max;
  }

  /** The queue that must lose its oldest event: it holds the most of the exceeded resource. Undefined within limits. */
  #victim(): string | undefined {
    if (this.#log.size > this.#limits.job_events_max) return this.#byCount.largest();
    return this.#log.bytes > this.#limits.job_events_bytes_max ? this.#byBytes.largest() : undefined;
  }

  /** One large value can displace thousands of small events, so the store can exceed its limit until `advance` runs. */
  #evict(): void {
    for (let i = 0; i < EVICTED_MAX; i++) {
      const queue = this.#victim();
      if (queue === undefined) return;
      this.#drop(queue);
    }
  }

  #usageChanged(queue: string): void {
    this.#byCount.invalidate(queue);
    this.#byBytes.invalidate(queue);
  }

  /** Removes the first event of a queue; false when it has none. */
  #drop(queue: string): boolean {
    const keeping = this.#queues.get(queue);
    if (keeping === undefined || keeping.first > keeping.last) return false;
    const { keep_ms, first, last } = keeping;
    const was = endOf(this.#log.oldest(queue), keep_ms);
    this.#log.shift(queue, first, first === last);
    this.#queues.put(queue, { keep_ms, first: first + 1, last });
    this.#plan(queue, was, endOf(this.#log.oldest(queue), keep_ms));
    this.#usageChanged(queue);
    return true;
  }

  /** Moves a queue in `expiring`. Undefined: the queue has no events. */
  #plan(queue: string, was: number | undefined, is: number | undefined): void {
    if (was === is) return;
    if (was !== undefined) this.#expiring.delete([was, queue]);
    if (is !== undefined) this.#expiring.put([is, queue], null);
  }
}

/** True for the kinds of events that clients of release 0.2.0 know. */
export function isBasicEvent(event: JobEvent): boolean {
  return (BASIC_EVENTS as readonly JobEvent[]).includes(event);
}

/** The date at which an event of that date expires. */
function endOf(date: number | undefined, keep_ms: number): number | undefined {
  return date === undefined ? undefined : Math.min(date + keep_ms, Number.MAX_SAFE_INTEGER);
}
