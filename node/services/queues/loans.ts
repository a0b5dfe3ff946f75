/** What commands were given that their sessions have not confirmed yet, and what those ask for that wait. */
import { flag, list, text, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { pairKey } from '../keys.js';
import type { RowCodec } from '../stored-table.js';
import type { Table } from '../table.js';
import type { Tables } from '../tables.js';

/**
 * How messages are asked for. `dequeue`: one, which is gone at once. `take` one, `takeAll` several: they are gone once the command is confirmed.
 * `work`: several, which the worker has to acknowledge.
 */
export const CONSUME_MODES = { dequeue: 0, take: 1, takeAll: 2, work: 3 } as const;

/** What a command asks for. */
export interface ConsumeRequest {
  readonly mode: number;
  /** Messages, at most. */
  readonly messages_max: number;
  /** How long a worker has for them. */
  readonly visibility_ms: number;
}

/** What a command was given. */
export interface UnconfirmedDelivery {
  readonly queue: string;
  readonly request: ConsumeRequest;
  /** Id and delivery of each message, one behind the other. Nothing: it waits; or has confirmed what it had, and may not have more. */
  readonly messages: readonly number[];
  /** It was not given at once: then it is confirmed by name, not with all that came before another command. */
  readonly waited: boolean;
}

const NO_MESSAGES: readonly number[] = [];
const NO_DELIVERIES: readonly UnconfirmedDelivery[] = [];
const CONFIRMED_PLACEHOLDER: UnconfirmedDelivery = {
  queue: '',
  request: { mode: CONSUME_MODES.take, messages_max: 0, visibility_ms: 0 },
  messages: NO_MESSAGES,
  waited: false,
};

const DELIVERY_FIELDS = tuple(text(LIMITS.name_length_max), u32, u32, u32, list(u53, LIMITS.items_max), flag);
const DELIVERY_ROW: RowCodec<unknown, UnconfirmedDelivery> = {
  pack: ({ queue, request: { mode, messages_max, visibility_ms }, messages, waited }) => [
    queue,
    mode,
    messages_max,
    visibility_ms,
    messages,
    waited,
  ],
  unpack(packed) {
    const [queue, mode, messages_max, visibility_ms, messages, waited] = DELIVERY_FIELDS.check(packed);
    return { queue, request: { mode, messages_max, visibility_ms }, messages, waited };
  },
  since: 3,
};

/** Loans by (session, lane number). As bounded as the answers that a session leaves unconfirmed. */
export class UnconfirmedDeliveries {
  readonly #table: Table<readonly [number, number], UnconfirmedDelivery>;
  /** Told from the table: by session the numbers of those that did not wait, ascending. */
  readonly #immediateBySession = new Map<number, number[]>();

  constructor(tables: Tables) {
    this.#table = tables.open('queues.loans', pairKey, DELIVERY_ROW);
  }

  /** The table was read back. */
  restored(): void {
    for (const [[session, lane], { waited }] of this.#table.scan()) if (!waited) this.#indexImmediate(session, lane);
  }

  get(session: number, lane: number): UnconfirmedDelivery | undefined {
    return this.#table.size === 0 ? undefined : this.#table.get([session, lane]);
  }

  /** A command was given something, or has begun to wait. Numbers of a session rise, but for those that waited. */
  put(session: number, lane: number, delivery: UnconfirmedDelivery): void {
    this.#table.put([session, lane], delivery);
    if (!delivery.waited) this.#indexImmediate(session, lane);
  }

  /** A command that waited has nothing any more. */
  delete(session: number, lane: number): void {
    if (this.#table.size > 0) this.#table.delete([session, lane]);
  }

  /** A command that did not wait may have nothing any more, and its number stays known: it is not as if it had never been given anything. */
  markConfirmed(session: number, lane: number): void {
    this.#table.put([session, lane], CONFIRMED_PLACEHOLDER);
  }

  /** Takes out what was lent at once to commands up to a number. */
  removeUpTo(session: number, lane: number): readonly UnconfirmedDelivery[] {
    const sequenceNumbers = this.#immediateBySession.get(session);
    if (sequenceNumbers === undefined) return NO_DELIVERIES;
    const deliveries: UnconfirmedDelivery[] = [];
    const count = sequenceNumbers.findIndex((sequence) => sequence > lane);
    for (const sequence of sequenceNumbers.splice(0, count === -1 ? sequenceNumbers.length : count)) {
      const delivery = this.#table.get([session, sequence]);
      this.#table.delete([session, sequence]);
      if (delivery !== undefined) deliveries.push(delivery);
    }
    if (sequenceNumbers.length === 0) this.#immediateBySession.delete(session);
    return deliveries;
  }

  /** Takes out all that these sessions have. */
  removeSessions(sessions: readonly number[]): UnconfirmedDelivery[] {
    // Numbers may be left of commands that have nothing any more.
    if (this.#table.size === 0 && this.#immediateBySession.size === 0) return [];
    const deliveries: UnconfirmedDelivery[] = [];
    for (const session of sessions) {
      for (const [key, delivery] of this.#table.scan([session, 0], [session + 1, 0])) {
        this.#table.delete(key);
        deliveries.push(delivery);
      }
      this.#immediateBySession.delete(session);
    }
    return deliveries;
  }

  #indexImmediate(session: number, lane: number): void {
    const sequenceNumbers = this.#immediateBySession.get(session);
    if (sequenceNumbers === undefined) this.#immediateBySession.set(session, [lane]);
    else sequenceNumbers.push(lane);
  }
}
