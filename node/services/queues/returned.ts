/**
 * Messages that came back because the sessions of their workers had ended: one of them may have killed its worker. Which one it is shows once each is with a
 * session that has nothing else. So each is kept apart for a while: it waits for such a session, and that gets nothing else for as long.
 */

import { flag, tuple, u32, u53 } from '../../../protocol/fields.js';
import { PRIORITY } from '../../../protocol/services/queues.js';
import { comparePairs, type TupleKey, tupleKey } from '../keys.js';
import type { RowCodec } from '../stored-table.js';
import { createIndex, earliest, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';

/** For so long a message is kept apart the first time, ms. */
const APART_MS = 60_000;
/** So many times as long each further time that it was not alone when its worker died: some take longer to kill it. */
const LONGER = 4;
const APART_MS_MAX = 43_200_000;
/**
 * A message that comes back unconfirmed so often is taken for received: whoever confirms later than it looks at a message may die of it before. Of a
 * thousand idle workers that die at once, a message hardly ever goes to more than twenty, one after the other.
 */
const UNCONFIRMED_MAX = 20;

/** (queue, id). */
const MESSAGE = tupleKey('string', 'number');
type Key = TupleKey<readonly ['string', 'number']>;

/** Where a message stands in the order in which those of its queue are given out. */
export interface Rank {
  readonly priority: number;
  readonly id: number;
}
/** (queue, priority from the highest on, id). */
const RANK = tupleKey('string', 'number', 'number');

interface Mark {
  readonly priority: number;
  /** How often it has come back without having been confirmed. */
  readonly unconfirmed: number;
  /** For how long it is kept apart, ms; 0: it is not. */
  readonly apart_ms: number;
  /** It waits for a session that has nothing else. */
  readonly waits: boolean;
  /** The session that was given it alone, and gets nothing else before that counted time; 0: there is none. */
  readonly session: number;
  readonly until: number;
}

const NO_MARK: Mark = { priority: 0, unconfirmed: 0, apart_ms: 0, waits: false, session: 0, until: 0 };
const MARK = tuple(u32, u32, u53, flag, u53, u53);
const MARK_ROW: RowCodec<unknown, Mark> = {
  pack: ({ priority, unconfirmed, apart_ms, waits, session, until }) => [
    priority,
    unconfirmed,
    apart_ms,
    waits,
    session,
    until,
  ],
  unpack(packed) {
    const [priority, unconfirmed, apart_ms, waits, session, until] = MARK.check(packed);
    return { priority, unconfirmed, apart_ms, waits, session, until };
  },
  since: 4,
};

/** What a worker gets that asks: that message alone; what comes next in its queue; nothing yet. */
export type Choice = number | 'next' | 'later';

export class Returned {
  /** Sessions that need not be careful any more, since somebody last looked and took them out. */
  readonly released = new Set<number>();
  readonly #table: Table<Key, Mark>;
  /** Told from the table: those that wait, and how many of each queue; ... */
  readonly #waiting: SortedIndex<TupleKey<readonly ['string', 'number', 'number']>, null> = createIndex(RANK.compare);
  readonly #counts = new Map<string, number>();
  /** ... (until, session) -> what that has alone, and these sessions. */
  readonly #byEnd: SortedIndex<readonly [number, number], Key> = createIndex(comparePairs);
  readonly #careful = new Set<number>();

  constructor(tables: Tables) {
    this.#table = tables.open('queues.returned', MESSAGE, MARK_ROW);
  }

  /** The table was read back. */
  restored(): void {
    for (const [key, mark] of this.#table.scan()) this.#note(key, mark);
  }

  /** Nothing has come back: nobody has to be careful. */
  get isEmpty(): boolean {
    return this.#table.size === 0;
  }

  /** Messages of a queue that wait for a session that has nothing else. */
  waitingIn(queue: string): number {
    return this.#counts.get(queue) ?? 0;
  }

  /**
   * What the worker of a session gets that has so many messages, when `next` gives the first one that is ready. While some wait to be alone that stand before
   * that, as many workers get nothing new until they have done what they have: `ahead` are held back so already.
   */
  choose(queue: string, session: number, has: number, ahead: number, next: () => Rank | undefined): Choice {
    if (this.#careful.has(session)) return 'later';
    const waiting = this.waitingIn(queue);
    if (waiting === 0) return 'next';
    for (const [[, low, id]] of this.#waiting.scan([queue, 0, 0])) {
      const ready = next();
      if (ready !== undefined && (lowOf(ready.priority) - low || ready.id - id) < 0) return 'next';
      if (has === 0) return id;
      return ahead < waiting ? 'later' : 'next';
    }
    return 'next';
  }

  /** The session of a message has ended before it had confirmed it: true when that is to count as if it had. */
  unconfirmed(queue: string, id: number): boolean {
    const mark = this.#markOf(queue, id);
    if (mark.unconfirmed >= UNCONFIRMED_MAX) return true;
    this.#put([queue, id], { ...mark, unconfirmed: mark.unconfirmed + 1, session: 0, until: 0 });
    return false;
  }

  /** A message comes back from a worker that died; `alone`: that had nothing else. */
  lost(queue: string, { priority, id }: Rank, alone: boolean): void {
    const mark = this.#markOf(queue, id);
    const apart_ms = alone ? mark.apart_ms : Math.min(mark.apart_ms * LONGER, APART_MS_MAX);
    this.#put([queue, id], { ...mark, priority, apart_ms: apart_ms || APART_MS, session: 0, until: 0 });
  }

  /** The delay of a message is over: how long it waits to be alone from now on, ms; 0: it need not, or has done so. */
  wait(queue: string, id: number): number {
    const mark = this.#markOf(queue, id);
    if (mark.apart_ms === 0) return 0;
    this.#put([queue, id], { ...mark, waits: !mark.waits });
    return mark.waits ? 0 : mark.apart_ms;
  }

  /** A message that waited is given to a session that has nothing else. */
  give(queue: string, id: number, session: number, time: number): void {
    const mark = this.#markOf(queue, id);
    this.#put([queue, id], { ...mark, waits: false, session, until: time + mark.apart_ms });
  }

  /** A worker has a message again that had it before: it waits for nobody. */
  regain(queue: string, id: number): void {
    const mark = this.#markOf(queue, id);
    if (mark.waits) this.#put([queue, id], { ...mark, waits: false });
  }

  /** A message is with its worker no more. */
  leave(queue: string, id: number): void {
    const mark = this.#markOf(queue, id);
    if (mark.session > 0) this.#put([queue, id], { ...mark, session: 0, until: 0 });
  }

  /** It is known what a message does to its worker, or it is gone. */
  forget(queue: string, id: number): void {
    if (this.isEmpty) return;
    const key: Key = [queue, id];
    const mark = this.#table.get(key);
    if (mark === undefined) return;
    this.#unnote(key, mark);
    this.#table.delete(key);
  }

  /** When the next session may have more, counted time; or Infinity. */
  deadline(): number {
    return earliest(this.#byEnd);
  }

  /** Time has passed: sessions that have had a message for long may have more. */
  pass(time: number): void {
    for (let first = this.#byEnd.first(); first !== undefined; first = this.#byEnd.first()) {
      const [[until], [queue, id]] = first;
      if (until > time) return;
      this.leave(queue, id);
    }
  }

  #markOf(queue: string, id: number): Mark {
    return this.isEmpty ? NO_MARK : (this.#table.get([queue, id]) ?? NO_MARK);
  }

  #put(key: Key, mark: Mark): void {
    const before = this.#table.get(key);
    if (before !== undefined) this.#unnote(key, before);
    this.#table.put(key, mark);
    this.#note(key, mark);
  }

  #note(key: Key, { priority, waits, session, until }: Mark): void {
    const [queue, id] = key;
    if (waits) {
      this.#waiting.put([queue, lowOf(priority), id], null);
      this.#counts.set(queue, this.waitingIn(queue) + 1);
    }
    if (session === 0) return;
    this.#byEnd.put([until, session], key);
    this.#careful.add(session);
  }

  #unnote(key: Key, { priority, waits, session, until }: Mark): void {
    const [queue, id] = key;
    if (waits) {
      this.#waiting.delete([queue, lowOf(priority), id]);
      const left = this.waitingIn(queue) - 1;
      if (left > 0) this.#counts.set(queue, left);
      else this.#counts.delete(queue);
    }
    if (session === 0) return;
    this.#byEnd.delete([until, session]);
    this.#careful.delete(session);
    this.released.add(session);
  }
}

/** The highest priority comes first. */
function lowOf(priority: number): number {
  return PRIORITY.highest - priority;
}
