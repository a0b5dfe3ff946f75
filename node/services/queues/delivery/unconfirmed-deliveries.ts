/** Tracks the deliveries that sessions have not confirmed yet, and the requests of waiting consumers. */
import { flag, list, text, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { getOrInsert } from '../../../../protocol/util/maps.js';
import type { RowCodec } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { pairKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

/**
 * How a command consumes messages. `dequeue`: one message, deleted immediately. `take` (one message) and `takeAll`
 * (several): deleted once the session confirms the response. `consume`: several, which the worker must acknowledge.
 * `work`: like `consume`, with the jobs' properties. `prefetch`: like `work`, but the worker confirms each message
 * separately, when it starts the message's handler. `notify`: none; the wait only ends once a message is deliverable.
 * `sessionless`: like `prefetch`, for a worker that shares the session with others.
 */
export const CONSUME_MODES = {
  dequeue: 0,
  take: 1,
  takeAll: 2,
  consume: 3,
  prefetch: 4,
  work: 5,
  notify: 6,
  sessionless: 7,
} as const;

/** True if the messages of a request stay in flight until the worker acknowledges them. */
export function needsAck(request: ConsumeRequest): boolean {
  return request.mode === CONSUME_MODES.consume || includesProperties(request);
}

/** True if the response has the properties of its jobs, such as headers. Released operations cannot have them. */
export function includesProperties({ mode }: ConsumeRequest): boolean {
  return mode === CONSUME_MODES.work || mode === CONSUME_MODES.notify || isPrefetch(mode);
}

/** True if confirming the response leaves its messages unconfirmed. */
export function isPrefetch(mode: number): boolean {
  return mode === CONSUME_MODES.prefetch || mode === CONSUME_MODES.sessionless;
}

export interface ConsumeRequest<M extends number = number> {
  readonly mode: M;
  readonly messages_max: number;
  readonly visibility_ms: number;
}

export interface UnconfirmedDelivery {
  readonly queue: string;
  readonly request: ConsumeRequest;
  /** Flattened (message ID, delivery number) pairs. Empty if the command is waiting, or was already confirmed. */
  readonly messages: readonly number[];
  /** True if the command waited for messages. It is then confirmed individually, not by a cumulative confirmation. */
  readonly didCommandWait: boolean;
}

const NO_MESSAGES: readonly number[] = [];
type NumberedDelivery = readonly [lane: number, delivery: UnconfirmedDelivery];
const NO_DELIVERIES: readonly NumberedDelivery[] = [];
const CONFIRMED_PLACEHOLDER: UnconfirmedDelivery = {
  queue: '',
  request: { mode: CONSUME_MODES.take, messages_max: 0, visibility_ms: 0 },
  messages: NO_MESSAGES,
  didCommandWait: false,
};

const DELIVERY_FIELDS = tuple(text(LIMITS.name_length_max), u32, u32, u32, list(u53, LIMITS.items_max), flag);
const DELIVERY_ROW: RowCodec<unknown, UnconfirmedDelivery> = {
  pack: ({ queue, request: { mode, messages_max, visibility_ms }, messages, didCommandWait }) => [
    queue,
    mode,
    messages_max,
    visibility_ms,
    messages,
    didCommandWait,
  ],
  unpack(packed) {
    const [queue, mode, messages_max, visibility_ms, messages, didCommandWait] = DELIVERY_FIELDS.check(packed);
    return { queue, request: { mode, messages_max, visibility_ms }, messages, didCommandWait };
  },
  since: 3,
};

/** Unconfirmed deliveries by (session, sequence number). Bounded by each session's limit on such responses. */
export class UnconfirmedDeliveries {
  /** Confirmed deliveries whose messages the work budget has left to a later log entry. They outlive their session. */
  readonly arrivals: Table<readonly [session: number, lane: number], UnconfirmedDelivery>;
  readonly #table: Table<readonly [number, number], UnconfirmedDelivery>;
  /**
   * For each session, the ascending sequence numbers of its commands that did not wait. Every command reads it, and
   * scanning a sorted index would be slower.
   */
  readonly #nonWaitingLanesBySession = new Map<number, number[]>();

  constructor(tables: Tables) {
    this.arrivals = tables.open('queues.arrivals', pairKey, { ...DELIVERY_ROW, since: 7 });
    this.#table = tables.open('queues.loans', pairKey, DELIVERY_ROW);
    this.#table.observe(([session, lane], previous, delivery) => {
      if (delivery?.didCommandWait === false && previous?.didCommandWait !== false)
        getOrInsert(this.#nonWaitingLanesBySession, session, () => []).push(lane);
    });
  }

  get(session: number, lane: number): UnconfirmedDelivery | undefined {
    return this.#table.size === 0 ? undefined : this.#table.get([session, lane]);
  }

  /** A session's commands must be added in ascending sequence number, except for commands that waited. */
  put(session: number, lane: number, delivery: UnconfirmedDelivery): void {
    this.#table.put([session, lane], delivery);
  }

  delete(session: number, lane: number): void {
    if (this.#table.size > 0) this.#table.delete([session, lane]);
  }

  /** Empties the row of a confirmed command that did not wait. A missing row would mean that it got no messages. */
  markConfirmed(session: number, lane: number): void {
    this.#table.put([session, lane], CONFIRMED_PLACEHOLDER);
  }

  /** Removes and returns the deliveries to commands that did not wait, up to the given sequence number. */
  removeUpTo(session: number, lane: number): readonly NumberedDelivery[] {
    const sequenceNumbers = this.#nonWaitingLanesBySession.get(session);
    if (sequenceNumbers === undefined) return NO_DELIVERIES;
    const deliveries: NumberedDelivery[] = [];
    const count = sequenceNumbers.findIndex((sequence) => sequence > lane);
    for (const sequence of sequenceNumbers.splice(0, count === -1 ? sequenceNumbers.length : count)) {
      const delivery = this.#table.get([session, sequence]);
      this.#table.delete([session, sequence]);
      if (delivery !== undefined) deliveries.push([sequence, delivery]);
    }
    if (sequenceNumbers.length === 0) this.#nonWaitingLanesBySession.delete(session);
    return deliveries;
  }

  /** Removes each delivery as it yields it. */
  *removeSessions(sessions: readonly number[]): Iterable<UnconfirmedDelivery> {
    // The index can still have sequence numbers whose rows were deleted, so check both.
    if (this.#table.size === 0 && this.#nonWaitingLanesBySession.size === 0) return;
    for (const session of sessions) {
      for (const [key, delivery] of this.#table.scan([session, 0], [session + 1, 0])) {
        this.#table.delete(key);
        yield delivery;
      }
      this.#nonWaitingLanesBySession.delete(session);
    }
  }
}

/** Yields the pairs of `UnconfirmedDelivery.messages`. */
export function* toReceipts(numbers: readonly number[]): Iterable<readonly [id: number, delivery: number]> {
  for (let i = 0; i < numbers.length; i += 2) yield [numbers[i] as number, numbers[i + 1] as number];
}
