/** Records events of jobs (progress, completed, failed, dead) for clients that ask or listen. Only queues with a `keep_ms` have events. */
import { decode, encode } from '../../../protocol/codec.js';
import { bytes, orNull, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { JOB_EVENTS, type JobEvent, QUEUES } from '../../../protocol/services/queues.js';
import { type KeyOf, stringKey, tupleKey } from '../keys.js';
import {
  type Command,
  type Effects,
  type Outcome,
  PENDING,
  type Position,
  refusal,
  result,
  TOO_MANY_PENDING,
} from '../machine.js';
import { pageOf } from '../paging.js';
import { RULES_V4 } from '../rules.js';
import type { RowForm } from '../stored-table.js';
import { type Index, makeIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { NULL_VALUE } from '../values.js';
import { EventListeners } from './event-listeners.js';
import type { QueueLimits } from './limits.js';

/** Most bytes of values in an answer. A single value may be longer. */
const ANSWER_BYTES_MAX = 500_000;
const PAGE_EVENTS_MAX = QUEUES.limits.messages_per_command_max.value;
/** The longest response of release 0.2.0 that the codec accepted: 5 items for each event and 4 around them. */
const V3_EVENTS_MAX = Math.floor((LIMITS.items_max - 4) / 5);
/** Most events that are removed before an entry is applied. The others are removed before the next entry. */
const FORGOTTEN_MAX = 1000;

const PROGRESS = JOB_EVENTS.indexOf('progress');
/** The screen shows the progress of this many jobs, found among this many newest events. */
const SHOWN_MAX = 3;
const LOOKED_BACK = 50;
/** Longest encoding of a number in MessagePack. */
const NUMBER_BYTES = 9;

/** How long a queue keeps events, and the numbers of the first and the last one; first > last when there is none. */
interface Keeping {
  readonly keep_ms: number;
  readonly first: number;
  readonly last: number;
}

interface Kept {
  /** Date of the event, ms. */
  readonly date: number;
  /** Index in JOB_EVENTS. */
  readonly event: number;
  /** Id of the message. */
  readonly id: number;
  /** Progress, result or error as a MessagePack value, or null. */
  readonly value: Buffer | null;
}

const KEEPING = tuple(u53, u53, u53);
const KEEPING_ROW: RowForm<unknown, Keeping> = {
  since: 4,
  pack: ({ keep_ms, first, last }) => [keep_ms, first, last],
  unpack(packed) {
    const [keep_ms, first, last] = KEEPING.check(packed);
    return { keep_ms, first, last };
  },
};
const KEPT = tuple(u53, u32, u53, orNull(bytes(QUEUES.limits.job_value_bytes_max.value)));
const KEPT_ROW: RowForm<unknown, Kept> = {
  since: 4,
  pack: ({ date, event, id, value }) => [date, event, id, value],
  unpack(packed) {
    const [date, event, id, value] = KEPT.check(packed);
    return { date, event, id, value };
  },
};

const PAIR = tupleKey('string', 'number');
type Pair = KeyOf<readonly ['string', 'number']>;
const BY_DATE = tupleKey('number', 'string').compare;

export class JobEvents {
  private readonly queues: Table<string, Keeping>;
  /** By queue and number. */
  private readonly events: Table<Pair, Kept>;
  private readonly listeners: EventListeners;
  private readonly limits: QueueLimits;
  // Derived from the rows.
  /** (queue, id of a message) -> number of its last event. */
  private readonly newest: Index<Pair, number> = makeIndex(PAIR.compare);
  /** (date at which the first event of a queue expires, queue). */
  private readonly expiring: Index<readonly [number, string], null> = makeIndex(BY_DATE);
  private bytes = 0;

  constructor(tables: Tables, limits: QueueLimits) {
    this.queues = tables.open('queues.kept', stringKey, KEEPING_ROW);
    this.events = tables.open('queues.events', PAIR, KEPT_ROW);
    this.listeners = new EventListeners(tables, {
      last: (queue) => this.queues.get(queue)?.last ?? 0,
      page: (queue, after, most, at) => this.page(queue, after, most, at),
    });
    this.limits = limits;
  }

  restored(): void {
    this.listeners.restored();
    for (const [[queue, number], { id, value }] of this.events.scan()) {
      this.newest.put([queue, id], number);
      this.bytes += value?.length ?? 0;
    }
    for (const [queue, keeping] of this.queues.scan()) this.plan(queue, keeping);
  }

  /** How long a queue keeps events, ms; 0 when it records none. */
  keptBy(queue: string): number {
    return this.queues.size === 0 ? 0 : (this.queues.get(queue)?.keep_ms ?? 0);
  }

  /** Sets how long a queue keeps events. Returns a refusal, or undefined. Numbers go on after a change, because clients may be listening. */
  keep(queue: string, keep_ms: number): Outcome | undefined {
    const before = this.queues.get(queue);
    if (before === undefined) {
      if (keep_ms === 0) return undefined;
      if (this.queues.size >= this.limits.queues_max)
        return refusal('QUEUE_LIMIT', `${this.limits.queues_max} queues of this shard keep events, and no more may`);
    }
    const { first, last } = before ?? { first: 1, last: 0 };
    this.change(queue, { keep_ms, first, last }, before);
    return undefined;
  }

  /** Records an event. `value` is copied. */
  note(queue: string, id: number, event: JobEvent, value: Buffer | null, date: number): void {
    const keeping = this.queues.size === 0 ? undefined : this.queues.get(queue);
    if (keeping === undefined || keeping.keep_ms === 0) return;
    const number = keeping.last + 1;
    this.events.put([queue, number], {
      date,
      event: JOB_EVENTS.indexOf(event),
      id,
      value: value && Buffer.from(value),
    });
    this.newest.put([queue, id], number);
    this.bytes += value?.length ?? 0;
    this.change(queue, { ...keeping, last: number }, keeping);
    // When there is no room, the oldest events go. Listeners are told how many they have missed.
    const { job_events_max, job_events_bytes_max } = this.limits;
    while ((this.events.size > job_events_max || this.bytes > job_events_bytes_max) && this.drop(queue));
    this.listeners.wake(queue);
  }

  /** Returns the events after a number, and waits when there are none. With null it returns only the last number, from which a client can go on. */
  listen(
    queue: string,
    who: Command,
    [after, most, wait_ms]: readonly [number | null, number, number],
    at: Position,
    effects: Effects,
  ): Outcome {
    const keeping = this.queues.get(queue);
    if (keeping === undefined || keeping.keep_ms === 0)
      return refusal('INVALID', `queue ${queue} keeps no events: set first for how long it is to`);
    if (after === null) return result(encode([keeping.last, 0, []]));
    if (after !== keeping.last || wait_ms === 0) return this.page(queue, after, most, at);
    if (!effects.mayWait(who.session)) return TOO_MANY_PENDING;
    if (this.listeners.size >= this.limits.waiters_max)
      return refusal('WAIT_LIMIT', 'too many commands wait for events');
    const { session, lane } = who;
    this.listeners.add({ name: queue, place: at.index, session, lane, deadline: at.time + wait_ms, after, most });
    return PENDING;
  }

  /** The last event of a job: [event, ms ago, value], or nil. */
  find(queue: string, id: number, date: number): Outcome {
    const number = this.keptBy(queue) === 0 ? undefined : this.newest.get([queue, id]);
    const kept = number === undefined ? undefined : this.events.get([queue, number]);
    if (kept === undefined) return result(NULL_VALUE);
    return result(encode([JOB_EVENTS[kept.event], Math.max(0, date - kept.date), kept.value]));
  }

  /** The progress of jobs that were reported last, in percent, the newest first. */
  progress(queue: string): number[] {
    const found: number[] = [];
    const { first, last } = (this.queues.size === 0 ? undefined : this.queues.get(queue)) ?? { first: 1, last: 0 };
    for (let number = last; number >= Math.max(first, last - LOOKED_BACK) && found.length < SHOWN_MAX; number--) {
      const kept = this.events.get([queue, number]);
      if (kept?.event !== PROGRESS || this.newest.get([queue, kept.id]) !== number) continue;
      const percent = percentOf(kept.value);
      if (percent !== undefined) found.push(percent);
    }
    return found;
  }

  /** Answers listeners that have new events. Called at the end of each entry that may have recorded some. */
  tell(at: Position, effects: Effects): void {
    this.listeners.answerUnread(at, effects);
  }

  /** Removes expired events, and answers listeners whose time is over. */
  advance(at: Position, effects: Effects): void {
    for (let i = 0; i < FORGOTTEN_MAX; i++) {
      const [next] = this.expiring.first() ?? [];
      if (next === undefined || next[0] > at.date) break;
      this.drop(next[1]);
    }
    this.listeners.answerExpired(at, effects);
  }

  abandon(session: number, lane: number): void {
    this.listeners.abandon(session, lane);
  }

  endSession(session: number): void {
    this.listeners.endSession(session);
  }

  deadline(): number {
    return this.listeners.deadline();
  }

  dateDeadline(): number {
    return this.expiring.first()?.[0][0] ?? Number.POSITIVE_INFINITY;
  }

  /** The response to `queue.listen`: [number of its last event, events missed, [[id, event, ms ago, value]...]]. */
  private page(queue: string, after: number, most: number, { date, rules }: Position): Outcome {
    const { first, last } = this.queues.get(queue) ?? { first: 1, last: 0 };
    const seen = Math.min(after, last);
    const begin = Math.max(first, seen + 1);
    const rowsUpTo = (count: number) => this.rows(queue, begin, Math.min(last, begin + count - 1), date);
    // Release 0.2.0 ignored the declared length of the list. Its responses stay as they were unless they crashed it.
    let rows = rules < RULES_V4 ? [...rowsUpTo(Math.min(most, V3_EVENTS_MAX + 1))] : undefined;
    if (rows === undefined || rows.length > V3_EVENTS_MAX)
      rows = pageOf(rowsUpTo(Math.min(most, PAGE_EVENTS_MAX)), PAGE_EVENTS_MAX).rows;
    return result(encode([begin - 1 + rows.length, begin - 1 - seen, rows]));
  }

  /** The response rows of events `from` to `to` (included), up to ANSWER_BYTES_MAX bytes of values. */
  private *rows(queue: string, from: number, to: number, date: number): IterableIterator<unknown> {
    let bytes = 0;
    for (let number = from; number <= to; number++) {
      const kept = this.events.get([queue, number]);
      bytes += kept?.value?.length ?? 0;
      if (kept === undefined || (number > from && bytes > ANSWER_BYTES_MAX)) return;
      yield [kept.id, JOB_EVENTS[kept.event], Math.max(0, date - kept.date), kept.value];
    }
  }

  /** Removes the first event of a queue; false when it has none. */
  private drop(queue: string): boolean {
    const keeping = this.queues.get(queue);
    if (keeping === undefined || keeping.first > keeping.last) return false;
    const { first } = keeping;
    const kept = this.events.get([queue, first]);
    // Has to come before the deletion, because it reads the date of the old first event.
    this.change(queue, { ...keeping, first: first + 1 }, keeping);
    this.events.delete([queue, first]);
    if (kept === undefined) return true;
    this.bytes -= kept.value?.length ?? 0;
    if (this.newest.get([queue, kept.id]) === first) this.newest.delete([queue, kept.id]);
    return true;
  }

  private change(queue: string, keeping: Keeping, before: Keeping | undefined): void {
    const was = before && this.end(queue, before);
    const is = this.end(queue, keeping);
    this.queues.put(queue, keeping);
    if (was === is) return;
    if (was !== undefined) this.expiring.delete([was, queue]);
    if (is !== undefined) this.expiring.put([is, queue], null);
  }

  private plan(queue: string, keeping: Keeping): void {
    const end = this.end(queue, keeping);
    if (end !== undefined) this.expiring.put([end, queue], null);
  }

  /** When the first event of a queue expires; undefined when it has none. */
  private end(queue: string, { keep_ms, first, last }: Keeping): number | undefined {
    const kept = first > last ? undefined : this.events.get([queue, first]);
    return kept && Math.min(kept.date + keep_ms, Number.MAX_SAFE_INTEGER);
  }
}

/** The percentage in a progress value, if it is one. Values are opaque bytes from clients, so they may not decode. */
function percentOf(value: Buffer | null): number | undefined {
  if (value === null || value.length > NUMBER_BYTES) return undefined;
  try {
    const percent = decode(value);
    return typeof percent === 'number' && percent >= 0 && percent <= 100 ? percent : undefined;
  } catch {
    return undefined;
  }
}
