/**
 * Exactly once: the lanes of one group. Each session numbers its commands 1, 2, 3, ...; command n runs only after n - 1, and its reply is kept until the
 * session confirms it. So a repeat is answered from the record, wherever and whenever it arrives.
 *
 * When a session is over a limit, its command is refused with WINDOW_FULL; when a number before it is missing, with LANE_GAP. Neither refusal uses up the
 * number. Otherwise a pipeline that outran its confirmations would lose one command in its middle and still run the next ones, and the client could not slow
 * down without breaking its order. As it is, n stays open, all later commands meet a gap, and the client sends n and the rest again with a newer watermark. A
 * number that was sent once must never be used for another command before it is closed: a late copy of the first command could run in its place. A client that
 * gives up such a command closes its number by `lane.void`.
 */
import { decode, encode } from '../../protocol/codec.js';
import { type ErrorDetails, isErrorCode } from '../../protocol/errors.js';
import { any, text, tuple } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { LANE_SERVICE } from '../../protocol/services/lanes.js';
import { type LimitValues, toLimitValues } from '../../protocol/services/service.js';
import { numberKey, pairKey } from './keys.js';
import { type Holdings, type Outcome, PENDING, refusal, result } from './machine.js';
import { Replies } from './replies.js';
import { RULES_V3, RULES_V4 } from './rules.js';
import type { RowForm } from './stored-table.js';
import type { Table } from './table.js';
import type { Tables } from './tables.js';

/** Limits for the replies. They may be exceeded by one reply, because they are checked before a command runs. Tests may set lower limits. */
export type LaneLimits = LimitValues<typeof LANE_SERVICE.limits>;

export const LANE_LIMITS: LaneLimits = toLimitValues(LANE_SERVICE.limits);

/** The lane of a session. Only `Lanes` changes it. */
export interface Lane {
  readonly session: number;
  readonly replies: Replies;
  /** Number of the session's rows in `outcomes`: commands that were answered PENDING and whose outcome is not confirmed. Derived. */
  pending: number;
  /** Bytes of the outcomes in these rows. Derived. */
  outcomeBytes: number;
  /** Number of refusals in `replies`. Derived. */
  refusals: number;
  /** Encoded size of the messages of these refusals. Derived. */
  messageBytes: number;
  /** The generation of the table in which the row of the lane was last touched; 0 when it was not. */
  touched: number;
}

/** Kinds of records. */
const RESULT = 0;
const REFUSED = 1;
const WAITED = 2;

const NO_BYTES = Buffer.alloc(0);
/** Bytes that a refusal counts for. */
const REFUSAL_BYTES = 128;

/** MessagePack: a short string has its length in the type byte. `str 8` is followed by `str 16` and `str 32`. */
const FIXSTR_LENGTH_MASK = 0x1f;
const STR_8 = 0xd9;

/** Release 0.2.0 stored messages that are longer than a response may be. */
const STORED_REFUSAL = tuple(text(32), text(Number.POSITIVE_INFINITY), any);

const LANE_ROW: RowForm<number, Lane> = {
  pack: ({ replies }) => replies.pack(),
  unpack: (packed, session) => laneOf(session, Replies.unpack(packed)),
  logical: ({ replies }) => [replies.last, replies.confirmed, logicalRecords(replies)],
};
const OUTCOME_ROW: RowForm<unknown, Outcome> = {
  pack: packOutcome,
  unpack: unpackOutcome,
  logical: (outcome) => packOutcome(withoutWording(outcome)),
};

export const FORGOTTEN = refusal('LANE_FORGOTTEN');
/** Recorded for every delivery. Under RULES_V3 its size counts towards the limits, so the text is that of release 0.2.0. */
export const VOIDED = refusal('VOID', 'The command was closed before it ran.');
const VOIDED_RECORD = encode([VOIDED.code, VOIDED.message, VOIDED.details]);
const WINDOW_FULL = refusal('WINDOW_FULL');

/** The lanes of one group. */
export class Lanes {
  readonly #lanes: Table<number, Lane>;
  /** (session, number) -> the outcome of a command that was answered PENDING; `pending` until it has one. */
  readonly #outcomes: Table<readonly [number, number], Outcome>;
  readonly #limits: LaneLimits;
  /** Bytes that all lanes hold: the sum of `held`. */
  #bytes = 0;
  /** The sum of `wordingBytes` over all lanes. */
  #wordingBytes = 0;
  readonly #rules: () => number;

  /** `rules` returns the version of the active apply behaviour. */
  constructor(tables: Tables, limits: LaneLimits = LANE_LIMITS, rules = () => RULES_V3) {
    this.#rules = rules;
    this.#lanes = tables.open('lanes', numberKey, LANE_ROW);
    this.#outcomes = tables.open('outcomes', pairKey, OUTCOME_ROW);
    this.#limits = limits;
  }

  /** Rebuilds the counts after lanes and outcomes were read back. */
  restored(): void {
    for (const [[session], outcome] of this.#outcomes.scan()) {
      const lane = this.#lanes.get(session);
      if (lane === undefined) continue;
      lane.pending++;
      lane.outcomeBytes += outcomeBytes(outcome);
    }
    for (const [, lane] of this.#lanes.scan()) {
      this.#bytes += held(lane);
      for (let n = lane.replies.confirmed + 1; n <= lane.replies.last; n++) this.#countWording(lane, n, 1);
    }
  }

  /** The lane of a session that has run a command here. */
  find(session: number): Lane | undefined {
    return this.#lanes.get(session);
  }

  /** An empty lane. It gets a row with its first record. */
  start(session: number): Lane {
    return laneOf(session, new Replies());
  }

  /** True when no other session can get a lane. */
  get full(): boolean {
    return this.#lanes.size >= this.#limits.lanes_max;
  }

  holdings(): Holdings {
    const { lanes_max, lane_bytes_max } = this.#limits;
    return {
      lanes: { held: this.#lanes.size, limit: lanes_max },
      lane_bytes: { held: this.#counted(this.#bytes, this.#wordingBytes), limit: lane_bytes_max },
    };
  }

  /** Sessions with a lane, ascending. */
  *sessions(): IterableIterator<number> {
    for (const [session] of this.#lanes.scan()) yield session;
  }

  /**
   * Returns undefined when the command with that number may run now; otherwise the answer: the outcome that it has, or a refusal that changes nothing. First
   * forgets the replies up to the watermark `confirmed`. `frees`: the command makes room, so limits of bytes do not stop it.
   */
  admit(lane: Lane, number: number, confirmed: number, frees: boolean): Outcome | undefined {
    const { replies } = lane;
    this.#forget(lane, confirmed);
    if (number <= replies.last) return this.#recorded(lane, number);
    if (number > replies.last + 1) return refusal('LANE_GAP', undefined, { expected: replies.last + 1 });
    if (replies.size >= LIMITS.window_max) return WINDOW_FULL;
    return frees || this.#roomIn(lane) ? undefined : WINDOW_FULL;
  }

  /** Records the outcome of the admitted command, under the next number. */
  record(lane: Lane, outcome: Outcome): void {
    this.#touch(lane);
    const before = held(lane);
    switch (outcome.form) {
      case 'result':
        // A lent result is kept by its service. If the service takes it back, the command is as if it had been given up.
        if (outcome.lent) lane.replies.append(REFUSED, VOIDED_RECORD);
        else lane.replies.append(RESULT, outcome.bytes);
        break;
      case 'refusal':
        lane.replies.append(REFUSED, encode([outcome.code, outcome.message, outcome.details]));
        break;
      case 'pending':
        lane.replies.append(WAITED, NO_BYTES);
        lane.pending++;
        this.#outcomes.put([lane.session, lane.replies.last], PENDING);
        break;
    }
    this.#bytes += held(lane) - before;
    this.#countWording(lane, lane.replies.last, 1);
  }

  /** The outcome of a command that has run, to answer a repeat; undefined when it has not run. */
  outcome(session: number, number: number): Outcome | undefined {
    const lane = this.#lanes.get(session);
    return lane === undefined || number > lane.replies.last ? undefined : this.#recorded(lane, number);
  }

  /** Sets the outcome of a pending command; false when it is not pending. A lent result is kept by its service, and the command stays pending here. */
  settle(session: number, number: number, outcome: Outcome): boolean {
    const lane = this.#lanes.get(session);
    if (lane === undefined || this.#outcomes.get([session, number])?.form !== 'pending') return false;
    if (outcome.form === 'result' && outcome.lent) return true;
    this.#outcomes.put([session, number], outcome);
    this.#count(lane, outcomeBytes(outcome));
    return true;
  }

  /** Forgets the outcomes of commands that were pending. */
  confirm(lane: Lane, numbers: readonly number[]): void {
    for (const number of numbers) {
      const outcome = this.#outcomes.get([lane.session, number]);
      if (outcome === undefined || outcome.form === 'pending') continue;
      this.#outcomes.delete([lane.session, number]);
      this.#count(lane, -outcomeBytes(outcome));
      lane.pending--;
    }
  }

  /** Forgets a pending command whose lent result is confirmed. */
  confirmLent(lane: Lane, number: number): void {
    if (this.#outcomes.delete([lane.session, number])) lane.pending--;
  }

  /** True while the session may have another pending command. */
  mayWait(session: number): boolean {
    return (this.#lanes.get(session)?.pending ?? 0) < LIMITS.window_max;
  }

  /** True while another outcome can be kept for the session. */
  hasRoom(session: number): boolean {
    const lane = this.#lanes.get(session);
    return lane === undefined || this.#roomIn(lane);
  }

  /** Removes the lane of a session with all its records; false when there was none. */
  drop(session: number): boolean {
    const lane = this.#lanes.get(session);
    if (lane === undefined) return false;
    this.#bytes -= held(lane);
    this.#wordingBytes -= wordingBytes(lane);
    this.#lanes.delete(session);
    for (const [key] of this.#outcomes.scan([session, 0], [session + 1, 0])) this.#outcomes.delete(key);
    return true;
  }

  #recorded(lane: Lane, number: number): Outcome {
    const { replies } = lane;
    const waited = lane.pending > 0 ? this.#outcomes.get([lane.session, number]) : undefined;
    if (waited !== undefined) return waited;
    if (!replies.has(number)) return FORGOTTEN;
    switch (replies.kindOf(number)) {
      case RESULT:
        return result(replies.bytesOf(number));
      case REFUSED:
        return refusalOf(decode(replies.bytesOf(number)));
      default:
        return FORGOTTEN; // The command was pending, and its outcome is confirmed.
    }
  }

  #roomIn(lane: Lane): boolean {
    return (
      this.#counted(held(lane), wordingBytes(lane)) < this.#limits.session_bytes_max &&
      this.#counted(this.#bytes, this.#wordingBytes) < this.#limits.lane_bytes_max
    );
  }

  /**
   * The size that the limits apply to. Releases may word an error differently, so from RULES_V4 on every message counts
   * as REFUSAL_BYTES. Release 0.2.0 counts its actual size.
   */
  #counted(stored: number, wording: number): number {
    return this.#rules() >= RULES_V4 ? stored - wording : stored;
  }

  /** If the record is a refusal, adds its message to the counts or subtracts it. */
  #countWording(lane: Lane, number: number, sign: 1 | -1): void {
    if (lane.replies.kindOf(number) !== REFUSED) return;
    const bytes = encodedMessageBytes(lane.replies, number);
    lane.refusals += sign;
    lane.messageBytes += sign * bytes;
    this.#wordingBytes += sign * (bytes - REFUSAL_BYTES);
  }

  #forget(lane: Lane, confirmed: number): void {
    if (confirmed <= lane.replies.confirmed || lane.replies.size === 0) return;
    this.#touch(lane);
    const before = held(lane);
    const last = Math.min(confirmed, lane.replies.last);
    for (let n = lane.replies.confirmed + 1; n <= last && lane.refusals > 0; n++) this.#countWording(lane, n, -1);
    lane.replies.forget(confirmed);
    this.#bytes += held(lane) - before;
  }

  #count(lane: Lane, bytes: number): void {
    lane.outcomeBytes += bytes;
    this.#bytes += bytes;
  }

  /** Called before the replies of a lane change in place, for every command. A new lane gets its row. Once in a generation is enough. */
  #touch(lane: Lane): void {
    const { generation } = this.#lanes;
    if (lane.touched === generation) return;
    lane.touched = generation;
    this.#lanes.put(lane.session, lane);
  }
}

function laneOf(session: number, replies: Replies): Lane {
  return { session, replies, pending: 0, outcomeBytes: 0, refusals: 0, messageBytes: 0, touched: 0 };
}

/** Bytes that a lane holds for its session. */
function held(lane: Lane): number {
  return lane.replies.bytes + lane.outcomeBytes;
}

/** By how much the stored messages of a lane exceed REFUSAL_BYTES each. Negative if they are shorter. */
function wordingBytes(lane: Lane): number {
  return lane.messageBytes - lane.refusals * REFUSAL_BYTES;
}

/** Size of the message in a record `[code, message, details]`. Reads only the headers, because it runs for every delivery. */
function encodedMessageBytes(replies: Replies, number: number): number {
  return encodedStringBytes(replies, number, 1 + encodedStringBytes(replies, number, 1));
}

/** Size of the MessagePack string at offset `at` of a record, including its header. */
function encodedStringBytes(replies: Replies, number: number, at: number): number {
  const type = replies.byteAt(number, at);
  if (type < STR_8) return 1 + (type & FIXSTR_LENGTH_MASK);
  const lengthBytes = 1 << (type - STR_8);
  let length = 0;
  for (let i = 1; i <= lengthBytes; i++) length = length * 256 + replies.byteAt(number, at + i);
  return 1 + lengthBytes + length;
}

function outcomeBytes(outcome: Outcome): number {
  switch (outcome.form) {
    case 'result':
      return outcome.bytes.length;
    case 'refusal':
      return REFUSAL_BYTES + valueBytes(outcome.details);
    case 'pending':
      return 0;
  }
}

/** Bytes of the value in a refusal: `line.write` tells the present value when it was not the expected one. */
function valueBytes({ value }: ErrorDetails): number {
  return Buffer.isBuffer(value) ? value.length : 0;
}

function refusalOf(packed: unknown): Outcome {
  const [code, message, details] = STORED_REFUSAL.check(packed);
  return refusal(isErrorCode(code) ? code : 'INTERNAL', message, details as Record<string, unknown>);
}

/** Releases may word the same error differently, so replicas are compared without the message. */
function withoutWording(outcome: Outcome): Outcome {
  return outcome.form === 'refusal' ? { ...outcome, message: '' } : outcome;
}

function logicalRecords(replies: Replies): unknown[] {
  return Array.from({ length: replies.size }, (_, i) => {
    const kind = replies.kindOf(replies.confirmed + 1 + i);
    const bytes = replies.bytesOf(replies.confirmed + 1 + i);
    return [kind, kind === REFUSED ? encode(packOutcome(withoutWording(refusalOf(decode(bytes))))) : bytes];
  });
}

function packOutcome(outcome: Outcome): unknown {
  switch (outcome.form) {
    case 'result':
      return outcome.bytes;
    case 'refusal':
      return [outcome.code, outcome.message, outcome.details];
    case 'pending':
      return null;
  }
}

function unpackOutcome(packed: unknown): Outcome {
  if (packed === null) return PENDING;
  return Buffer.isBuffer(packed) ? result(packed) : refusalOf(packed);
}
