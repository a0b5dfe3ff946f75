/** Stores events about a session's holds that it did not cause, such as revocations, until it confirms them. */

import { text, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { LEASE_SESSION } from '../../../protocol/schema/services/locks.js';
import { withinBudget } from '../../engine/entry-budget.js';
import {
  type CommandId,
  type Effects,
  encodeResult,
  type Instant,
  type OutcomeOf,
  PENDING,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../../engine/service.js';
import { indexBy, totalsBy } from '../../engine/tables/indexes.js';
import { numberRow, type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import { lowestKeyElement, type ReadonlyIndex, type Table } from '../../engine/tables/table.js';
import { numberKey, pairKey, stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { ApplyContext } from './grant-rules.js';
import type { LockLimits, LockOwner } from './model.js';

export interface LockEventRow {
  /** The kind of lock event: a value of `LOCK_EVENT_KINDS`, or `PERMISSION_LOST_EVENT`. */
  readonly kind: number;
  readonly owner: number;
  readonly lock: string;
  readonly token: number;
  /** How long the lock was held, or for a pending revocation, how much longer it can be held. */
  readonly hold_ms: number;
}

interface LockEventListener {
  readonly lane: number;
  readonly deadline: number;
}

type NumberPair = readonly [number, number];

const EVENT_ROW: RowCodec<unknown, LockEventRow> = recordRow({
  kind: u53,
  owner: u53,
  lock: text(LIMITS.name_length_max),
  token: u53,
  hold_ms: u53,
});

const LISTENER_ROW: RowCodec<unknown, LockEventListener> = recordRow({ lane: u53, deadline: u53 });

const SEQUENCE_KEY = 'news';
const NO_EVENTS = encodeResult([]);

export class LockEvents {
  /** Lock events by (session, sequence number). All sessions share one sequence counter. */
  readonly #events: Table<NumberPair, LockEventRow>;
  readonly #sequenceCounter: Table<string, number>;
  readonly #listenersBySession: Table<number, LockEventListener>;
  /** Index of the listeners by (deadline in cluster time, session). */
  readonly #listenersByDeadline: ReadonlyIndex<NumberPair, LockEventListener>;
  readonly #limits: LockLimits;
  readonly #countsBySession: ReadonlyMap<number, number>;
  /** Sessions that have a waiting listener and received a lock event in the current log entry. */
  #sessionsToNotify: number[] = [];

  constructor(tables: Tables, limits: LockLimits) {
    this.#events = openLockEvents(tables);
    this.#sequenceCounter = tables.open('locks.numbers', stringKey, numberRow);
    this.#listenersBySession = tables.open('locks.listeners', numberKey, LISTENER_ROW);
    this.#listenersByDeadline = indexBy(this.#listenersBySession, pairKey, (session, row) => [row.deadline, session]);
    this.#countsBySession = totalsBy(this.#events, ([session]) => session);
    this.#limits = limits;
  }

  get size(): number {
    return this.#events.size;
  }

  isListening(session: number): boolean {
    return this.#listenersBySession.get(session) !== undefined;
  }

  add({ session, number }: LockOwner, kind: number, lock: string, token: number, hold_ms: number): void {
    if (session === LEASE_SESSION) return;
    const count = this.#countsBySession.get(session) ?? 0;
    if (count >= this.#limits.session_news_max || this.#events.size >= this.#limits.lock_news_max) {
      if (count === 0) return;
      for (const [key] of this.#events.scan([session, 0])) {
        this.#events.delete(key);
        break;
      }
    }
    const seq = (this.#sequenceCounter.get(SEQUENCE_KEY) ?? 0) + 1;
    this.#sequenceCounter.put(SEQUENCE_KEY, seq);
    this.#events.put([session, seq], { kind, owner: number, lock, token, hold_ms });
    if (this.#listenersBySession.get(session) !== undefined) this.#sessionsToNotify.push(session);
  }

  /** Deletes confirmed events, then returns the rest or waits for one. Replaces the session's previous listener. */
  listen(
    { session, lane }: CommandId,
    { seq: confirmed, wait_ms }: FieldsOf<'lock.news'>,
    { at, effects }: ApplyContext,
  ): OutcomeOf<'lock.news'> {
    for (const [key] of this.#events.scan([session, 0], [session, confirmed + 1])) this.#events.delete(key);
    const previous = this.#listenersBySession.get(session);
    if (previous !== undefined) {
      this.#listenersBySession.delete(session);
      effects.settle<'lock.news'>(session, previous.lane, NO_EVENTS);
    }
    if (wait_ms === 0 || this.#countsBySession.has(session)) return this.#encodeEvents(session);
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    this.#listenersBySession.put(session, { lane, deadline: at.time + wait_ms });
    return PENDING;
  }

  /** Responds to the listeners that have new lock events. Must be called after any step that can add events. */
  deliver(effects: Effects): void {
    for (const session of this.#sessionsToNotify) {
      const listener = this.#listenersBySession.get(session);
      if (listener === undefined) continue;
      this.#listenersBySession.delete(session);
      const hasCapacity = effects.hasCapacity(session);
      effects.settle<'lock.news'>(
        session,
        listener.lane,
        hasCapacity ? this.#encodeEvents(session) : TOO_MANY_UNCONFIRMED,
      );
    }
    this.#sessionsToNotify = [];
  }

  expireListeners(at: Instant, effects: Effects): void {
    for (const [[deadline, session], { lane }] of withinBudget(at, this.#listenersByDeadline.scan())) {
      if (deadline > at.time) return;
      this.#listenersBySession.delete(session);
      effects.settle<'lock.news'>(session, lane, NO_EVENTS);
    }
  }

  /** Removes a waiting `lock.news` command. Returns false if that command is not waiting. */
  cancelListener(session: number, lane: number): boolean {
    const listener = this.#listenersBySession.get(session);
    if (listener?.lane !== lane) return false;
    this.#listenersBySession.delete(session);
    return true;
  }

  endSessions(sessions: readonly number[], at: Instant): void {
    for (const session of sessions) {
      for (const [key] of withinBudget(at, this.#events.scan([session, 0], [session + 1, 0]))) this.#events.delete(key);
      this.#listenersBySession.delete(session);
    }
  }

  hasEvents(session: number): boolean {
    return this.#countsBySession.has(session);
  }

  deadline(): number {
    return lowestKeyElement(this.#listenersByDeadline);
  }

  #encodeEvents(session: number): OutcomeOf<'lock.news'> {
    const rows = [...this.#events.scan([session, 0], [session + 1, 0])];
    return encodeResult(
      rows.map(([[, seq], { kind, owner, lock, token, hold_ms }]) => [seq, kind, owner, lock, token, hold_ms]),
    );
  }
}

export function openLockEvents(tables: Tables): Table<NumberPair, LockEventRow> {
  return tables.open('locks.news', pairKey, EVENT_ROW);
}
