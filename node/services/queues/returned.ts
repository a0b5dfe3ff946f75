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
const QUARANTINE_MS = 60_000;
/** So many times as long each further time that it was not alone when its worker died: some take longer to kill it. */
const QUARANTINE_GROWTH = 4;
const QUARANTINE_MS_MAX = 43_200_000;
/**
 * A message that comes back unconfirmed so often is taken for received: whoever confirms later than it looks at a message may die of it before. Of a
 * thousand idle workers that die at once, a message hardly ever goes to more than twenty, one after the other.
 */
const UNCONFIRMED_DELIVERIES_MAX = 20;

/** (queue, id). */
const MESSAGE_KEY = tupleKey('string', 'number');
type MessageKey = TupleKey<readonly ['string', 'number']>;

/** Where a message stands in the order in which those of its queue are given out. */
export interface DeliveryRank {
  readonly priority: number;
  readonly id: number;
}
/** (queue, priority from the highest on, id). */
const RANK_KEY = tupleKey('string', 'number', 'number');

interface QuarantineRecord {
  readonly priority: number;
  /** How often it has come back without having been confirmed. */
  readonly unconfirmedCount: number;
  /** For how long it is kept apart, ms; 0: it is not. */
  readonly quarantine_ms: number;
  /** It waits for a session that has nothing else. */
  readonly awaitsIdleSession: boolean;
  /** The session that was given it alone, and gets nothing else before that counted time; 0: there is none. */
  readonly session: number;
  readonly isolatedUntil: number;
}

const EMPTY_RECORD: QuarantineRecord = {
  priority: 0,
  unconfirmedCount: 0,
  quarantine_ms: 0,
  awaitsIdleSession: false,
  session: 0,
  isolatedUntil: 0,
};
const RECORD_FIELDS = tuple(u32, u32, u53, flag, u53, u53);
const RECORD_ROW: RowCodec<unknown, QuarantineRecord> = {
  pack: ({ priority, unconfirmedCount, quarantine_ms, awaitsIdleSession, session, isolatedUntil }) => [
    priority,
    unconfirmedCount,
    quarantine_ms,
    awaitsIdleSession,
    session,
    isolatedUntil,
  ],
  unpack(packed) {
    const [priority, unconfirmedCount, quarantine_ms, awaitsIdleSession, session, isolatedUntil] =
      RECORD_FIELDS.check(packed);
    return { priority, unconfirmedCount, quarantine_ms, awaitsIdleSession, session, isolatedUntil };
  },
  since: 4,
};

/** What a worker gets that asks: that message alone; what comes next in its queue; nothing yet. */
export type DeliveryChoice = number | 'next' | 'later';

export class PoisonQuarantine {
  /** Sessions that need not be careful any more, since somebody last looked and took them out. */
  readonly releasedSessions = new Set<number>();
  readonly #table: Table<MessageKey, QuarantineRecord>;
  /** Told from the table: those that wait, and how many of each queue; ... */
  readonly #waitingMessages: SortedIndex<TupleKey<readonly ['string', 'number', 'number']>, null> = createIndex(
    RANK_KEY.compare,
  );
  readonly #waitingCounts = new Map<string, number>();
  /** ... (until, session) -> what that has alone, and these sessions. */
  readonly #byIsolationEnd: SortedIndex<readonly [number, number], MessageKey> = createIndex(comparePairs);
  readonly #isolatedSessions = new Set<number>();

  constructor(tables: Tables) {
    this.#table = tables.open('queues.returned', MESSAGE_KEY, RECORD_ROW);
  }

  /** The table was read back. */
  restored(): void {
    for (const [key, record] of this.#table.scan()) this.#addToIndexes(key, record);
  }

  /** Nothing has come back: nobody has to be careful. */
  get isEmpty(): boolean {
    return this.#table.size === 0;
  }

  /** Messages of a queue that wait for a session that has nothing else. */
  waitingCountOf(queue: string): number {
    return this.#waitingCounts.get(queue) ?? 0;
  }

  /**
   * What the worker of a session gets that has so many messages, when `next` gives the first one that is ready. While some wait to be alone that stand before
   * that, as many workers get nothing new until they have done what they have: `ahead` are held back so already.
   */
  chooseDelivery(
    queue: string,
    session: number,
    inFlightCount: number,
    heldBack: number,
    peekReady: () => DeliveryRank | undefined,
  ): DeliveryChoice {
    if (this.#isolatedSessions.has(session)) return 'later';
    const waitingCount = this.waitingCountOf(queue);
    if (waitingCount === 0) return 'next';
    for (const [[, invertedPriority, id]] of this.#waitingMessages.scan([queue, 0, 0])) {
      const ready = peekReady();
      if (ready !== undefined && (invertPriority(ready.priority) - invertedPriority || ready.id - id) < 0)
        return 'next';
      if (inFlightCount === 0) return id;
      return heldBack < waitingCount ? 'later' : 'next';
    }
    return 'next';
  }

  /** The session of a message has ended before it had confirmed it: true when that is to count as if it had. */
  recordUnconfirmed(queue: string, id: number): boolean {
    const record = this.#recordOf(queue, id);
    if (record.unconfirmedCount >= UNCONFIRMED_DELIVERIES_MAX) return true;
    this.#put([queue, id], { ...record, unconfirmedCount: record.unconfirmedCount + 1, session: 0, isolatedUntil: 0 });
    return false;
  }

  /** A message comes back from a worker that died; `alone`: that had nothing else. */
  recordWorkerLoss(queue: string, { priority, id }: DeliveryRank, wasAlone: boolean): void {
    const record = this.#recordOf(queue, id);
    const quarantine_ms = wasAlone
      ? record.quarantine_ms
      : Math.min(record.quarantine_ms * QUARANTINE_GROWTH, QUARANTINE_MS_MAX);
    this.#put([queue, id], {
      ...record,
      priority,
      quarantine_ms: quarantine_ms || QUARANTINE_MS,
      session: 0,
      isolatedUntil: 0,
    });
  }

  /** The delay of a message is over: how long it waits to be alone from now on, ms; 0: it need not, or has done so. */
  toggleIdleWait(queue: string, id: number): number {
    const record = this.#recordOf(queue, id);
    if (record.quarantine_ms === 0) return 0;
    this.#put([queue, id], { ...record, awaitsIdleSession: !record.awaitsIdleSession });
    return record.awaitsIdleSession ? 0 : record.quarantine_ms;
  }

  /** A message that waited is given to a session that has nothing else. */
  startIsolation(queue: string, id: number, session: number, time: number): void {
    const record = this.#recordOf(queue, id);
    this.#put([queue, id], {
      ...record,
      awaitsIdleSession: false,
      session,
      isolatedUntil: time + record.quarantine_ms,
    });
  }

  /** A worker has a message again that had it before: it waits for nobody. */
  cancelIdleWait(queue: string, id: number): void {
    const record = this.#recordOf(queue, id);
    if (record.awaitsIdleSession) this.#put([queue, id], { ...record, awaitsIdleSession: false });
  }

  /** A message is with its worker no more. */
  endIsolation(queue: string, id: number): void {
    const record = this.#recordOf(queue, id);
    if (record.session > 0) this.#put([queue, id], { ...record, session: 0, isolatedUntil: 0 });
  }

  /** It is known what a message does to its worker, or it is gone. */
  remove(queue: string, id: number): void {
    if (this.isEmpty) return;
    const key: MessageKey = [queue, id];
    const record = this.#table.get(key);
    if (record === undefined) return;
    this.#removeFromIndexes(key, record);
    this.#table.delete(key);
  }

  /** When the next session may have more, counted time; or Infinity. */
  deadline(): number {
    return earliest(this.#byIsolationEnd);
  }

  /** Time has passed: sessions that have had a message for long may have more. */
  expireIsolations(time: number): void {
    for (let first = this.#byIsolationEnd.first(); first !== undefined; first = this.#byIsolationEnd.first()) {
      const [[isolatedUntil], [queue, id]] = first;
      if (isolatedUntil > time) return;
      this.endIsolation(queue, id);
    }
  }

  #recordOf(queue: string, id: number): QuarantineRecord {
    return this.isEmpty ? EMPTY_RECORD : (this.#table.get([queue, id]) ?? EMPTY_RECORD);
  }

  #put(key: MessageKey, record: QuarantineRecord): void {
    const previous = this.#table.get(key);
    if (previous !== undefined) this.#removeFromIndexes(key, previous);
    this.#table.put(key, record);
    this.#addToIndexes(key, record);
  }

  #addToIndexes(key: MessageKey, { priority, awaitsIdleSession, session, isolatedUntil }: QuarantineRecord): void {
    const [queue, id] = key;
    if (awaitsIdleSession) {
      this.#waitingMessages.put([queue, invertPriority(priority), id], null);
      this.#waitingCounts.set(queue, this.waitingCountOf(queue) + 1);
    }
    if (session === 0) return;
    this.#byIsolationEnd.put([isolatedUntil, session], key);
    this.#isolatedSessions.add(session);
  }

  #removeFromIndexes(key: MessageKey, { priority, awaitsIdleSession, session, isolatedUntil }: QuarantineRecord): void {
    const [queue, id] = key;
    if (awaitsIdleSession) {
      this.#waitingMessages.delete([queue, invertPriority(priority), id]);
      const remaining = this.waitingCountOf(queue) - 1;
      if (remaining > 0) this.#waitingCounts.set(queue, remaining);
      else this.#waitingCounts.delete(queue);
    }
    if (session === 0) return;
    this.#byIsolationEnd.delete([isolatedUntil, session]);
    this.#isolatedSessions.delete(session);
    this.releasedSessions.add(session);
  }
}

/** The highest priority comes first. */
function invertPriority(priority: number): number {
  return PRIORITY.highest - priority;
}
