/** Events that changed a session's holds without its doing. They are kept until the session confirms them. */
import { encode } from '../../../protocol/codec.js';
import { text, tuple, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { addCount } from '../../../protocol/maps.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { comparePairs, numberKey, pairKey, stringKey } from '../keys.js';
import {
  type CommandId,
  type Effects,
  type Outcome,
  PENDING,
  result,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../machine.js';
import { numberRow, type RowCodec } from '../stored-table.js';
import { createIndex, earliest, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import type { Moment } from './granting.js';
import type { LockLimits, Owner } from './rows.js';

/** An event. */
export interface NewsRow {
  /** One of LOCK_NEWS. */
  readonly kind: number;
  readonly owner: number;
  readonly lock: string;
  readonly token: number;
  /** How long the lock was held, or how long it may still be held. */
  readonly ms: number;
}

/** A command that waits for news. */
interface Listener {
  readonly lane: number;
  /** Cluster time until which it waits, ms. */
  readonly deadline: number;
}

type Pair = readonly [number, number];

const EVENT = tuple(u53, u53, text(LIMITS.name_length_max), u53, u53);
const EVENT_ROW: RowCodec<unknown, NewsRow> = {
  pack: ({ kind, owner, lock, token, ms }) => [kind, owner, lock, token, ms],
  unpack(packed) {
    const [kind, owner, lock, token, ms] = EVENT.check(packed);
    return { kind, owner, lock, token, ms };
  },
};

const LISTENER = tuple(u53, u53);
const LISTENER_ROW: RowCodec<unknown, Listener> = {
  pack: ({ lane, deadline }) => [lane, deadline],
  unpack(packed) {
    const [lane, deadline] = LISTENER.check(packed);
    return { lane, deadline };
  },
};

const NUMBERED = 'news';
const NO_NEWS = result(encode([]));

/** The news of all sessions. */
export class News {
  /** (session, seq) -> event. Sequence numbers rise over all sessions together. */
  readonly #rows: Table<Pair, NewsRow>;
  readonly #numbers: Table<string, number>;
  /** session -> listener. */
  readonly #listeners: Table<number, Listener>;
  /** Derived from `listeners`: (deadline, session). */
  readonly #byDeadline: SortedIndex<Pair, null> = createIndex(comparePairs);
  readonly #limits: LockLimits;
  /** Derived from `rows`: how many events each session has. */
  readonly #counts = new Map<number, number>();
  /** Sessions with a listener that have got an event in this entry. */
  #told: number[] = [];

  constructor(tables: Tables, limits: LockLimits) {
    this.#rows = openNews(tables);
    this.#numbers = tables.open('locks.numbers', stringKey, numberRow);
    this.#listeners = tables.open('locks.listeners', numberKey, LISTENER_ROW);
    this.#limits = limits;
  }

  /** Rebuilds the derived fields after the rows were read back. */
  restored(): void {
    for (const [[session]] of this.#rows.scan()) addCount(this.#counts, session, 1);
    for (const [session, { deadline }] of this.#listeners.scan()) this.#byDeadline.put([deadline, session], null);
  }

  /** Number of events. */
  get size(): number {
    return this.#rows.size;
  }

  /** True while a command of the session waits for news. */
  isListening(session: number): boolean {
    return this.#listeners.get(session) !== undefined;
  }

  /** Adds an event about a hold of that owner. */
  add({ session, number }: Owner, kind: number, lock: string, token: number, ms: number): void {
    const count = this.#counts.get(session) ?? 0;
    if (count >= this.#limits.session_news_max || this.#rows.size >= this.#limits.lock_news_max) {
      if (count === 0) return;
      for (const [key] of this.#rows.scan([session, 0])) {
        this.#forget(key);
        break;
      }
    }
    const seq = (this.#numbers.get(NUMBERED) ?? 0) + 1;
    this.#numbers.put(NUMBERED, seq);
    this.#rows.put([session, seq], { kind, owner: number, lock, token, ms });
    addCount(this.#counts, session, 1);
    if (this.#listeners.get(session) !== undefined) this.#told.push(session);
  }

  /** `lock.news`: forgets the confirmed events, then answers with the others, or waits for one. Only one command of a session waits at a time. */
  listen(
    { session, lane }: CommandId,
    [confirmed, wait_ms]: ArgumentOf<'lock.news'>,
    { at, effects }: Moment,
  ): Outcome {
    for (const [key] of this.#rows.scan([session, 0], [session, confirmed + 1])) this.#forget(key);
    const before = this.#listeners.get(session);
    if (before !== undefined) {
      this.#remove(session, before);
      effects.settle(session, before.lane, NO_NEWS);
    }
    if (wait_ms === 0 || this.#counts.has(session)) return this.#newsOf(session);
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    const listener = { lane, deadline: at.time + wait_ms };
    this.#listeners.put(session, listener);
    this.#byDeadline.put([listener.deadline, session], null);
    return PENDING;
  }

  /** Answers listeners whose sessions have got events. Called after everything that may add events. */
  deliver(effects: Effects): void {
    for (const session of this.#told) {
      const listener = this.#listeners.get(session);
      if (listener === undefined) continue;
      this.#remove(session, listener);
      const room = effects.hasCapacity(session);
      effects.settle(session, listener.lane, room ? this.#newsOf(session) : TOO_MANY_UNCONFIRMED);
    }
    this.#told = [];
  }

  /** Answers listeners whose deadline has passed. */
  expire(time: number, effects: Effects): void {
    for (const [[deadline, session]] of this.#byDeadline.scan()) {
      if (deadline > time) return;
      const listener = this.#listeners.get(session);
      this.#byDeadline.delete([deadline, session]);
      this.#listeners.delete(session);
      if (listener !== undefined) effects.settle(session, listener.lane, NO_NEWS);
    }
  }

  /** Removes a waiting command; false when there is no such command. */
  abandon(session: number, lane: number): boolean {
    const listener = this.#listeners.get(session);
    if (listener?.lane !== lane) return false;
    this.#remove(session, listener);
    return true;
  }

  /** The session has ended. */
  endSession(session: number): void {
    for (const [key] of this.#rows.scan([session, 0], [session + 1, 0])) this.#forget(key);
    const listener = this.#listeners.get(session);
    if (listener !== undefined) this.#remove(session, listener);
  }

  /** The earliest deadline of a listener, in cluster time, or Infinity. */
  deadline(): number {
    return earliest(this.#byDeadline);
  }

  #newsOf(session: number): Outcome {
    const rows = [...this.#rows.scan([session, 0], [session + 1, 0])];
    return result(
      encode(rows.map(([[, seq], { kind, owner, lock, token, ms }]) => [seq, kind, owner, lock, token, ms])),
    );
  }

  #remove(session: number, { deadline }: Listener): void {
    this.#listeners.delete(session);
    this.#byDeadline.delete([deadline, session]);
  }

  #forget(key: Pair): void {
    const [session] = key;
    if (this.#rows.delete(key)) addCount(this.#counts, session, -1);
  }
}

/** The events by session and sequence number. */
export function openNews(tables: Tables): Table<Pair, NewsRow> {
  return tables.open('locks.news', pairKey, EVENT_ROW);
}
