/** Tracks the deliveries that sessions have not confirmed yet, and the requests of waiting consumers. */
import { flag, list, text, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { indexBy } from '../../../engine/tables/indexes.js';
import type { RowCodec } from '../../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../../engine/tables/table.js';
import { pairKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

/**
 * How a command consumes messages. `dequeue`: one message, deleted immediately. `take` (one message) and `takeAll`
 * (several): deleted once the session confirms the response. `consume`: several, which the worker must acknowledge.
 * `work`: like `consume`, with the jobs' properties. `prefetch`: like `work`, but the worker confirms each message
 * separately, when it starts the message's handler.
 */
export const CONSUME_MODES = { dequeue: 0, take: 1, takeAll: 2, consume: 3, prefetch: 4, work: 5 } as const;

/** True if the messages of a request stay in flight until the worker acknowledges them. */
export function needsAck(request: ConsumeRequest): boolean {
  return request.mode === CONSUME_MODES.consume || includesProperties(request);
}

/** True if the response has the properties of its jobs, such as headers. Released operations cannot have them. */
export function includesProperties({ mode }: ConsumeRequest): boolean {
  return mode === CONSUME_MODES.work || mode === CONSUME_MODES.prefetch;
}

export interface ConsumeRequest {
  readonly mode: number;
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
const NO_DELIVERIES: readonly UnconfirmedDelivery[] = [];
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
  readonly #table: Table<readonly [number, number], UnconfirmedDelivery>;
  /** The rows of the commands that did not wait, so that a cumulative confirmation does not scan the other rows. */
  readonly #nonWaiting: ReadonlyIndex<readonly [number, number], UnconfirmedDelivery>;

  constructor(tables: Tables) {
    this.#table = tables.open('queues.loans', pairKey, DELIVERY_ROW);
    this.#nonWaiting = indexBy(this.#table, pairKey, (key, { didCommandWait }) => (didCommandWait ? undefined : key));
  }

  get(session: number, lane: number): UnconfirmedDelivery | undefined {
    return this.#table.size === 0 ? undefined : this.#table.get([session, lane]);
  }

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
  removeUpTo(session: number, lane: number): readonly UnconfirmedDelivery[] {
    if (this.#nonWaiting.size === 0) return NO_DELIVERIES;
    const deliveries: UnconfirmedDelivery[] = [];
    for (const [key, delivery] of this.#nonWaiting.scan([session, 0], [session, lane + 1])) {
      this.#table.delete(key);
      deliveries.push(delivery);
    }
    return deliveries;
  }

  removeSessions(sessions: readonly number[]): UnconfirmedDelivery[] {
    if (this.#table.size === 0) return [];
    const deliveries: UnconfirmedDelivery[] = [];
    for (const session of sessions) {
      for (const [key, delivery] of this.#table.scan([session, 0], [session + 1, 0])) {
        this.#table.delete(key);
        deliveries.push(delivery);
      }
    }
    return deliveries;
  }
}
