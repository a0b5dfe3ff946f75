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
import { type Outcome, PENDING, type ResourceUsage, rejection, result } from './machine.js';
import { ResponseCache } from './replies.js';
import { RULES_V3, RULES_V4 } from './rules.js';
import type { RowCodec } from './stored-table.js';
import type { Table } from './table.js';
import type { Tables } from './tables.js';

/** Limits for the replies. They may be exceeded by one reply, because they are checked before a command runs. Tests may set lower limits. */
export type LaneLimits = LimitValues<typeof LANE_SERVICE.limits>;

export const LANE_LIMITS: LaneLimits = toLimitValues(LANE_SERVICE.limits);

/** The lane of a session. Only `Lanes` changes it. */
export interface Lane {
  readonly session: number;
  readonly responses: ResponseCache;
  /** Number of the session's rows in `outcomes`: commands that were answered PENDING and whose outcome is not confirmed. Derived. */
  pendingCount: number;
  /** Bytes of the outcomes in these rows. Derived. */
  outcomeBytes: number;
  /** Number of refusals in `replies`. Derived. */
  rejectionCount: number;
  /** Encoded size of the messages of these refusals. Derived. */
  messageBytes: number;
  /** The generation of the table in which the row of the lane was last touched; 0 when it was not. */
  touchedGeneration: number;
}

/** Kinds of records. */
const RESULT = 0;
const REJECTED = 1;
const WAITED = 2;

const NO_BYTES = Buffer.alloc(0);
/** Bytes that a refusal counts for. */
const REJECTION_BYTES = 128;

/** MessagePack: a short string has its length in the type byte. `str 8` is followed by `str 16` and `str 32`. */
const FIXSTR_LENGTH_MASK = 0x1f;
const STR_8 = 0xd9;

/** Release 0.2.0 stored messages that are longer than a response may be. */
const STORED_REJECTION = tuple(text(32), text(Number.POSITIVE_INFINITY), any);

const LANE_ROW: RowCodec<number, Lane> = {
  pack: ({ responses }) => responses.pack(),
  unpack: (packed, session) => createLane(session, ResponseCache.unpack(packed)),
  logical: ({ responses }) => [responses.last, responses.confirmed, logicalRecords(responses)],
};
const OUTCOME_ROW: RowCodec<unknown, Outcome> = {
  pack: packOutcome,
  unpack: unpackOutcome,
  logical: (outcome) => packOutcome(withoutMessage(outcome)),
};

export const RESPONSE_FORGOTTEN = rejection('LANE_FORGOTTEN');
/** Recorded for every delivery. Under RULES_V3 its size counts towards the limits, so the text is that of release 0.2.0. */
export const VOIDED = rejection('VOID', 'The command was closed before it ran.');
const VOIDED_RECORD = encode([VOIDED.code, VOIDED.message, VOIDED.details]);
const WINDOW_FULL = rejection('WINDOW_FULL');

/** The lanes of one group. */
export class Lanes {
  readonly #lanes: Table<number, Lane>;
  /** (session, number) -> the outcome of a command that was answered PENDING; `pending` until it has one. */
  readonly #outcomes: Table<readonly [number, number], Outcome>;
  readonly #limits: LaneLimits;
  /** Bytes that all lanes hold: the sum of `held`. */
  #totalBytes = 0;
  /** The sum of `wordingBytes` over all lanes. */
  #excessBytes = 0;
  readonly #rules: () => number;

  /** `rules` returns the version of the active apply behaviour. */
  constructor(tables: Tables, limits: LaneLimits = LANE_LIMITS, rules = () => RULES_V3) {
    this.#rules = rules;
    this.#lanes = tables.open('lanes', numberKey, LANE_ROW);
    this.#outcomes = tables.open('outcomes', pairKey, OUTCOME_ROW);
    this.#limits = limits;
  }

  /** Rebuilds the counts after lanes and outcomes were read back. */
  onRestored(): void {
    for (const [[session], outcome] of this.#outcomes.scan()) {
      const lane = this.#lanes.get(session);
      if (lane === undefined) continue;
      lane.pendingCount++;
      lane.outcomeBytes += outcomeBytes(outcome);
    }
    for (const [, lane] of this.#lanes.scan()) {
      this.#totalBytes += laneBytes(lane);
      for (let n = lane.responses.confirmed + 1; n <= lane.responses.last; n++) this.#countErrorMessage(lane, n, 1);
    }
  }

  /** The lane of a session that has run a command here. */
  find(session: number): Lane | undefined {
    return this.#lanes.get(session);
  }

  /** An empty lane. It gets a row with its first record. */
  create(session: number): Lane {
    return createLane(session, new ResponseCache());
  }

  /** True when no other session can get a lane. */
  get isFull(): boolean {
    return this.#lanes.size >= this.#limits.lanes_max;
  }

  resourceUsage(): ResourceUsage {
    const { lanes_max, lane_bytes_max } = this.#limits;
    return {
      lanes: { held: this.#lanes.size, limit: lanes_max },
      lane_bytes: { held: this.#chargedBytes(this.#totalBytes, this.#excessBytes), limit: lane_bytes_max },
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
  admit(lane: Lane, sequence: number, confirmed: number, freesSpace: boolean): Outcome | undefined {
    const { responses } = lane;
    this.#dropConfirmed(lane, confirmed);
    if (sequence <= responses.last) return this.#readResponse(lane, sequence);
    if (sequence > responses.last + 1) return rejection('LANE_GAP', undefined, { expected: responses.last + 1 });
    if (responses.size >= LIMITS.window_max) return WINDOW_FULL;
    return freesSpace || this.#isWithinLimits(lane) ? undefined : WINDOW_FULL;
  }

  /** Records the outcome of the admitted command, under the next number. */
  cacheResponse(lane: Lane, outcome: Outcome): void {
    this.#touch(lane);
    const before = laneBytes(lane);
    switch (outcome.form) {
      case 'result':
        // A lent result is kept by its service. If the service takes it back, the command is as if it had been given up.
        if (outcome.isReserved) lane.responses.append(REJECTED, VOIDED_RECORD);
        else lane.responses.append(RESULT, outcome.bytes);
        break;
      case 'refusal':
        lane.responses.append(REJECTED, encode([outcome.code, outcome.message, outcome.details]));
        break;
      case 'pending':
        lane.responses.append(WAITED, NO_BYTES);
        lane.pendingCount++;
        this.#outcomes.put([lane.session, lane.responses.last], PENDING);
        break;
    }
    this.#totalBytes += laneBytes(lane) - before;
    this.#countErrorMessage(lane, lane.responses.last, 1);
  }

  /** The outcome of a command that has run, to answer a repeat; undefined when it has not run. */
  cachedResponse(session: number, sequence: number): Outcome | undefined {
    const lane = this.#lanes.get(session);
    return lane === undefined || sequence > lane.responses.last ? undefined : this.#readResponse(lane, sequence);
  }

  /** Sets the outcome of a pending command; false when it is not pending. A lent result is kept by its service, and the command stays pending here. */
  settle(session: number, sequence: number, outcome: Outcome): boolean {
    const lane = this.#lanes.get(session);
    if (lane === undefined || this.#outcomes.get([session, sequence])?.form !== 'pending') return false;
    if (outcome.form === 'result' && outcome.isReserved) return true;
    this.#outcomes.put([session, sequence], outcome);
    this.#addOutcomeBytes(lane, outcomeBytes(outcome));
    return true;
  }

  /** Forgets the outcomes of commands that were pending. */
  confirm(lane: Lane, sequences: readonly number[]): void {
    for (const sequence of sequences) {
      const outcome = this.#outcomes.get([lane.session, sequence]);
      if (outcome === undefined || outcome.form === 'pending') continue;
      this.#outcomes.delete([lane.session, sequence]);
      this.#addOutcomeBytes(lane, -outcomeBytes(outcome));
      lane.pendingCount--;
    }
  }

  /** Forgets a pending command whose lent result is confirmed. */
  confirmReserved(lane: Lane, sequence: number): void {
    if (this.#outcomes.delete([lane.session, sequence])) lane.pendingCount--;
  }

  /** True while the session may have another pending command. */
  canWait(session: number): boolean {
    return (this.#lanes.get(session)?.pendingCount ?? 0) < LIMITS.window_max;
  }

  /** True while another outcome can be kept for the session. */
  hasCapacity(session: number): boolean {
    const lane = this.#lanes.get(session);
    return lane === undefined || this.#isWithinLimits(lane);
  }

  /** Removes the lane of a session with all its records; false when there was none. */
  drop(session: number): boolean {
    const lane = this.#lanes.get(session);
    if (lane === undefined) return false;
    this.#totalBytes -= laneBytes(lane);
    this.#excessBytes -= excessMessageBytes(lane);
    this.#lanes.delete(session);
    for (const [key] of this.#outcomes.scan([session, 0], [session + 1, 0])) this.#outcomes.delete(key);
    return true;
  }

  #readResponse(lane: Lane, sequence: number): Outcome {
    const { responses } = lane;
    const waited = lane.pendingCount > 0 ? this.#outcomes.get([lane.session, sequence]) : undefined;
    if (waited !== undefined) return waited;
    if (!responses.has(sequence)) return RESPONSE_FORGOTTEN;
    switch (responses.kindOf(sequence)) {
      case RESULT:
        return result(responses.bytesOf(sequence));
      case REJECTED:
        return unpackRejection(decode(responses.bytesOf(sequence)));
      default:
        return RESPONSE_FORGOTTEN; // The command was pending, and its outcome is confirmed.
    }
  }

  #isWithinLimits(lane: Lane): boolean {
    return (
      this.#chargedBytes(laneBytes(lane), excessMessageBytes(lane)) < this.#limits.session_bytes_max &&
      this.#chargedBytes(this.#totalBytes, this.#excessBytes) < this.#limits.lane_bytes_max
    );
  }

  /**
   * The size that the limits apply to. Releases may word an error differently, so from RULES_V4 on every message counts
   * as REFUSAL_BYTES. Release 0.2.0 counts its actual size.
   */
  #chargedBytes(stored: number, excess: number): number {
    return this.#rules() >= RULES_V4 ? stored - excess : stored;
  }

  /** If the record is a refusal, adds its message to the counts or subtracts it. */
  #countErrorMessage(lane: Lane, sequence: number, sign: 1 | -1): void {
    if (lane.responses.kindOf(sequence) !== REJECTED) return;
    const bytes = encodedMessageBytes(lane.responses, sequence);
    lane.rejectionCount += sign;
    lane.messageBytes += sign * bytes;
    this.#excessBytes += sign * (bytes - REJECTION_BYTES);
  }

  #dropConfirmed(lane: Lane, confirmed: number): void {
    if (confirmed <= lane.responses.confirmed || lane.responses.size === 0) return;
    this.#touch(lane);
    const before = laneBytes(lane);
    const last = Math.min(confirmed, lane.responses.last);
    for (let n = lane.responses.confirmed + 1; n <= last && lane.rejectionCount > 0; n++)
      this.#countErrorMessage(lane, n, -1);
    lane.responses.dropUpTo(confirmed);
    this.#totalBytes += laneBytes(lane) - before;
  }

  #addOutcomeBytes(lane: Lane, bytes: number): void {
    lane.outcomeBytes += bytes;
    this.#totalBytes += bytes;
  }

  /** Called before the replies of a lane change in place, for every command. A new lane gets its row. Once in a generation is enough. */
  #touch(lane: Lane): void {
    const { generation } = this.#lanes;
    if (lane.touchedGeneration === generation) return;
    lane.touchedGeneration = generation;
    this.#lanes.put(lane.session, lane);
  }
}

function createLane(session: number, responses: ResponseCache): Lane {
  return {
    session,
    responses,
    pendingCount: 0,
    outcomeBytes: 0,
    rejectionCount: 0,
    messageBytes: 0,
    touchedGeneration: 0,
  };
}

/** Bytes that a lane holds for its session. */
function laneBytes(lane: Lane): number {
  return lane.responses.bytes + lane.outcomeBytes;
}

/** By how much the stored messages of a lane exceed REFUSAL_BYTES each. Negative if they are shorter. */
function excessMessageBytes(lane: Lane): number {
  return lane.messageBytes - lane.rejectionCount * REJECTION_BYTES;
}

/** Size of the message in a record `[code, message, details]`. Reads only the headers, because it runs for every delivery. */
function encodedMessageBytes(responses: ResponseCache, sequence: number): number {
  return encodedStringBytes(responses, sequence, 1 + encodedStringBytes(responses, sequence, 1));
}

/** Size of the MessagePack string at offset `at` of a record, including its header. */
function encodedStringBytes(responses: ResponseCache, sequence: number, offset: number): number {
  const type = responses.byteAt(sequence, offset);
  if (type < STR_8) return 1 + (type & FIXSTR_LENGTH_MASK);
  const lengthBytes = 1 << (type - STR_8);
  let length = 0;
  for (let i = 1; i <= lengthBytes; i++) length = length * 256 + responses.byteAt(sequence, offset + i);
  return 1 + lengthBytes + length;
}

function outcomeBytes(outcome: Outcome): number {
  switch (outcome.form) {
    case 'result':
      return outcome.bytes.length;
    case 'refusal':
      return REJECTION_BYTES + valueBytes(outcome.details);
    case 'pending':
      return 0;
  }
}

/** Bytes of the value in a refusal: `line.write` tells the present value when it was not the expected one. */
function valueBytes({ value }: ErrorDetails): number {
  return Buffer.isBuffer(value) ? value.length : 0;
}

function unpackRejection(packed: unknown): Outcome {
  const [code, message, details] = STORED_REJECTION.check(packed);
  return rejection(isErrorCode(code) ? code : 'INTERNAL', message, details as Record<string, unknown>);
}

/** Releases may word the same error differently, so replicas are compared without the message. */
function withoutMessage(outcome: Outcome): Outcome {
  return outcome.form === 'refusal' ? { ...outcome, message: '' } : outcome;
}

function logicalRecords(responses: ResponseCache): unknown[] {
  return Array.from({ length: responses.size }, (_, i) => {
    const kind = responses.kindOf(responses.confirmed + 1 + i);
    const bytes = responses.bytesOf(responses.confirmed + 1 + i);
    return [kind, kind === REJECTED ? encode(packOutcome(withoutMessage(unpackRejection(decode(bytes))))) : bytes];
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
  return Buffer.isBuffer(packed) ? result(packed) : unpackRejection(packed);
}
