/**
 * Isolates poison messages. A message that was in flight when its worker's session ended may have crashed the worker.
 * It is therefore quarantined: it waits for an idle session, which then gets no other message for a limited time.
 */

import { flag, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import { indexBy, totalsBy } from '../../../engine/tables/indexes.js';
import { type RowCodec, recordRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement, type ReadonlyIndex, type Table } from '../../../engine/tables/table.js';
import { numberKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature } from '../core/job-feature.js';

const QUARANTINE_MS = 60_000;
/** Factor by which each further worker crash lengthens a quarantine, because a poison message can act slowly. */
const QUARANTINE_GROWTH = 4;
const QUARANTINE_MS_MAX = 43_200_000;
/**
 * After this many unconfirmed deliveries, a message counts as received, because it can crash a client that runs the
 * handler before confirming. Even if 1,000 idle workers die together, a message rarely passes through more than 20.
 */
const UNCONFIRMED_DELIVERIES_MAX = 20;

/** Maximum number of quarantined messages that a delivery skips because their partitions are at a limit. */
const SKIPPED_MESSAGES_MAX = 32;

const MESSAGE_KEY = tupleKey('string', 'number');
type QuarantineKey = TupleKey<readonly ['string', 'number']>;

/** The position of a message in its queue's delivery order. */
export interface DeliveryRank {
  readonly priority: number;
  readonly id: number;
}
/** The delivery order of quarantined messages: (queue, inverted priority, message ID). */
const DELIVERY_ORDER_KEY = tupleKey('string', 'number', 'number');
const ISOLATION_END_KEY = tupleKey('number', 'number', 'string', 'number');

interface QuarantineRecord {
  readonly priority: number;
  /** How many sessions have ended without confirming that the message arrived. */
  readonly unconfirmedDeliveryCount: number;
  /** Duration of the message's quarantine. 0: the message is not quarantined. */
  readonly quarantine_ms: number;
  readonly awaitsIdleSession: boolean;
  /** The session that is processing the message alone and gets no other until `isolatedUntil` (cluster time), or 0. */
  readonly session: number;
  readonly isolatedUntil: number;
}

const EMPTY_RECORD: QuarantineRecord = {
  priority: 0,
  unconfirmedDeliveryCount: 0,
  quarantine_ms: 0,
  awaitsIdleSession: false,
  session: 0,
  isolatedUntil: 0,
};
const RECORD_ROW: RowCodec<unknown, QuarantineRecord> = {
  ...recordRow({
    priority: u32,
    unconfirmedDeliveryCount: u32,
    quarantine_ms: u53,
    awaitsIdleSession: flag,
    session: u53,
    isolatedUntil: u53,
  }),
  since: 4,
};

/** What a worker receives: only the quarantined message with this ID, the next ready messages, or nothing yet. */
export type DeliveryChoice = number | 'next' | 'later';

export class PoisonQuarantine implements JobFeature {
  /** Sessions whose isolation has ended. The code that reads this set must clear it. */
  readonly isolationEndedSessions = new Set<number>();
  readonly #table: Table<QuarantineKey, QuarantineRecord>;
  /** The quarantined messages that wait for an idle session, in delivery order. */
  readonly #waitingMessages: ReadonlyIndex<readonly [string, number, number], unknown>;
  readonly #waitingCountByQueue: ReadonlyMap<string, number>;
  /** The messages that sessions have in isolation, by (end of the isolation, session, queue, message ID). */
  readonly #byIsolationEnd: ReadonlyIndex<readonly [number, number, string, number], unknown>;
  readonly #byIsolatedSession: ReadonlyIndex<number, unknown>;

  constructor(tables: Tables) {
    const table = tables.open('queues.returned', MESSAGE_KEY, RECORD_ROW);
    this.#table = table;
    this.#waitingMessages = indexBy(table, DELIVERY_ORDER_KEY, ([queue, id], { awaitsIdleSession, priority }) =>
      awaitsIdleSession ? [queue, invertPriority(priority), id] : undefined,
    );
    this.#waitingCountByQueue = totalsBy(
      table,
      ([queue]) => queue,
      (record) => Number(record.awaitsIdleSession),
    );
    this.#byIsolationEnd = indexBy(table, ISOLATION_END_KEY, (message, { session, isolatedUntil }) =>
      session > 0 ? [isolatedUntil, session, ...message] : undefined,
    );
    this.#byIsolatedSession = indexBy(table, numberKey, (_, { session }) => session || undefined);
    table.observe((_, previous) => {
      if (previous?.session) this.isolationEndedSessions.add(previous.session);
    });
  }

  get isEmpty(): boolean {
    return this.#table.size === 0;
  }

  has(queue: string, id: number): boolean {
    return this.#recordOf(queue, id).quarantine_ms > 0;
  }

  /** A quarantined message is first delayed, and then waits for an idle session. */
  phaseOf(queue: string, id: number): 'delayed' | 'waiting' | undefined {
    if (!this.has(queue, id)) return undefined;
    return this.#recordOf(queue, id).awaitsIdleSession ? 'waiting' : 'delayed';
  }

  firstWaitingId(queue: string): number | undefined {
    if (this.waitingCountOf(queue) > 0) for (const [[, , id]] of this.#waitingMessages.scan([queue, 0, 0])) return id;
    return undefined;
  }

  waitingCountOf(queue: string): number {
    return this.#waitingCountByQueue.get(queue) ?? 0;
  }

  /**
   * Chooses what a worker receives. If quarantined messages precede the first ready message, an idle worker gets one,
   * and one busy worker per quarantined message is held back until it is idle. `heldBack` counts those already held.
   * A message that fails `canDeliver` holds back no worker.
   */
  chooseDelivery(
    queue: string,
    session: number,
    inFlightCount: number,
    heldBack: number,
    peekReady: () => DeliveryRank | undefined,
    canDeliver: (id: number) => boolean,
  ): DeliveryChoice {
    if (this.#byIsolatedSession.get(session) !== undefined) return 'later';
    const waitingCount = this.waitingCountOf(queue);
    if (waitingCount === 0) return 'next';
    let skipped = 0;
    for (const [[, invertedPriority, id]] of this.#waitingMessages.scan([queue, 0, 0])) {
      if (!canDeliver(id)) {
        if (++skipped === Math.min(waitingCount, SKIPPED_MESSAGES_MAX)) break;
        continue;
      }
      const ready = peekReady();
      if (ready !== undefined && (invertPriority(ready.priority) - invertedPriority || ready.id - id) < 0)
        return 'next';
      if (inFlightCount === 0) return id;
      return heldBack < waitingCount - skipped ? 'later' : 'next';
    }
    return 'next';
  }

  /** Records that a session ended before confirming the message. Returns true if it counts as received anyway. */
  recordUnconfirmed(queue: string, id: number): boolean {
    const record = this.#recordOf(queue, id);
    if (record.unconfirmedDeliveryCount >= UNCONFIRMED_DELIVERIES_MAX) return true;
    this.#table.put([queue, id], {
      ...record,
      unconfirmedDeliveryCount: record.unconfirmedDeliveryCount + 1,
      session: 0,
      isolatedUntil: 0,
    });
    return false;
  }

  /** Quarantines a message whose worker's session ended. `wasAlone`: the worker had no other message in flight. */
  recordWorkerLoss(queue: string, { priority, id }: DeliveryRank, wasAlone: boolean): void {
    const record = this.#recordOf(queue, id);
    const quarantine_ms = wasAlone
      ? record.quarantine_ms
      : Math.min(record.quarantine_ms * QUARANTINE_GROWTH, QUARANTINE_MS_MAX);
    this.#table.put([queue, id], {
      ...record,
      priority,
      quarantine_ms: quarantine_ms || QUARANTINE_MS,
      session: 0,
      isolatedUntil: 0,
    });
  }

  /** When a message's delay ends, starts or ends its wait for an idle session. Returns the wait in ms, or 0. */
  toggleIdleSessionWait(queue: string, id: number): number {
    const record = this.#recordOf(queue, id);
    if (record.quarantine_ms === 0) return 0;
    this.#table.put([queue, id], { ...record, awaitsIdleSession: !record.awaitsIdleSession });
    return record.awaitsIdleSession ? 0 : record.quarantine_ms;
  }

  startIsolation(queue: string, id: number, session: number, time: number): void {
    const record = this.#recordOf(queue, id);
    this.#table.put([queue, id], {
      ...record,
      awaitsIdleSession: false,
      session,
      isolatedUntil: time + record.quarantine_ms,
    });
  }

  /** Ends a message's wait for an idle session, because its previous worker holds it again. */
  cancelIdleSessionWait(queue: string, id: number): void {
    const record = this.#recordOf(queue, id);
    if (record.awaitsIdleSession) this.#table.put([queue, id], { ...record, awaitsIdleSession: false });
  }

  setPriority(queue: string, id: number, priority: number): void {
    const record = this.#recordOf(queue, id);
    if (record !== EMPTY_RECORD) this.#table.put([queue, id], { ...record, priority });
  }

  endIsolation(queue: string, id: number): void {
    const record = this.#recordOf(queue, id);
    if (record.session > 0) this.#table.put([queue, id], { ...record, session: 0, isolatedUntil: 0 });
  }

  /** Ends the quarantine of a message that was deleted, or whose effect on workers is now known. */
  remove(queue: string, id: number): void {
    if (!this.isEmpty) this.#table.delete([queue, id]);
  }

  /** The cluster time at which the next session's isolation ends, or Infinity. */
  deadline(): number {
    return lowestKeyElement(this.#byIsolationEnd);
  }

  /** Ends the isolations that have expired. */
  advance(at: Instant): void {
    for (let ended = 0; this.deadline() <= at.time && hasBudget(at, ended); ended++) {
      const [[, , queue, id]] = this.#byIsolationEnd.first() as [readonly [number, number, string, number], unknown];
      this.endIsolation(queue, id);
    }
  }

  #recordOf(queue: string, id: number): QuarantineRecord {
    return this.isEmpty ? EMPTY_RECORD : (this.#table.get([queue, id]) ?? EMPTY_RECORD);
  }
}

function invertPriority(priority: number): number {
  return PRIORITY.highest - priority;
}
