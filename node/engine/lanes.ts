/**
 * Exactly-once execution. A lane holds the sequence numbers and cached responses of one session in one Raft group.
 * Command n runs only after n - 1, and its response is cached until the session confirms it, so a retry gets the same
 * response wherever and whenever it arrives.
 *
 * A command fails with `WINDOW_FULL` if its session is over a limit, and with `LANE_GAP` if an earlier number is
 * missing. Neither error consumes the number. Otherwise a pipeline that outran its confirmations would lose one command
 * and still run the next ones. Instead, all later commands hit the gap, and the client resends from n with a newer
 * confirmation watermark. A client must never reuse a sent number for another command, because a delayed copy of the
 * first could run in its place. To abandon a command, it consumes the number with `lane.void`.
 */
import { decode, encode } from '../../protocol/encoding/codec.js';
import { any, text, tuple } from '../../protocol/encoding/fields.js';
import { type ErrorDetails, isErrorCode } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { isMemberSequence, toMemberSequence } from '../../protocol/schema/services/key-batches.js';
import { LANE_SERVICE } from '../../protocol/schema/services/lanes.js';
import { type LimitValues, toLimitValues } from '../../protocol/schema/services/service.js';
import { ResponseCache } from './response-cache.js';
import { RULES_V3, RULES_V4, RULES_V6 } from './rules.js';
import {
  type CommandId,
  type CommandPart,
  type GroupResourceUsage,
  type Outcome,
  PENDING,
  rejection,
  result,
} from './service.js';
import type { RowCodec } from './tables/stored-table.js';
import type { Table } from './tables/table.js';
import { numberKey, pairKey } from './tables/table-keys.js';
import type { Tables } from './tables/tables.js';

/** Limits on cached responses. They are checked before a command runs, so one response can exceed them. */
export type LaneLimits = LimitValues<typeof LANE_SERVICE.limits>;

export const LANE_LIMITS: LaneLimits = toLimitValues(LANE_SERVICE.limits);

/** The sequence numbers and cached responses of one session in one Raft group. Only `Lanes` changes them. */
export interface LaneState {
  readonly session: number;
  readonly responses: ResponseCache;
  /** Number of the session's commands that returned `PENDING` and whose outcome is unconfirmed. Not stored. */
  pendingCount: number;
  /** Total size of the unconfirmed outcomes of the session's commands that had to wait. Not stored. */
  outcomeBytes: number;
  rejectionCount: number;
  /** Encoded size of the error messages in `responses`. Not stored. */
  messageBytes: number;
  /** The table generation in which this lane's row was last marked as changed, or 0. */
  touchedGeneration: number;
}

/** The kinds of cached response: a result, a rejection, or a placeholder for a command that had to wait. */
const RESPONSE_RESULT = 0;
const RESPONSE_REJECTED = 1;
const RESPONSE_DEFERRED = 2;

/** The commands of one session that can wait in a Raft group. Each idle worker of a process has one. */
const PENDING_COMMANDS_MAX = 8192;

const NO_BYTES = Buffer.alloc(0);
const NO_SEQUENCES: readonly number[] = [];
/** The fixed number of bytes that a rejection counts for in the limits on cached responses. */
const REJECTION_CHARGE_BYTES = 128;

/** MessagePack: a fixstr has its length in the type byte. The type bytes of `str 8`, 16 and 32 are consecutive. */
const FIXSTR_LENGTH_MASK = 0x1f;
const STR_8 = 0xd9;

/** The message length is unlimited because release 0.2.0 stored messages that are longer than a response allows. */
const STORED_REJECTION = tuple(text(32), text(Number.POSITIVE_INFINITY), any);

const LANE_ROW: RowCodec<number, LaneState> = {
  pack: ({ responses }) => responses.pack(),
  unpack: (packed, session) => createLane(session, ResponseCache.unpack(packed)),
  packForDigest: ({ responses }) => [responses.last, responses.confirmed, responsesForDigest(responses)],
};
const OUTCOME_ROW: RowCodec<unknown, Outcome> = {
  pack: packOutcome,
  unpack: unpackOutcome,
  packForDigest: (outcome) => packOutcome(withoutMessage(outcome)),
};

export const RESPONSE_FORGOTTEN = rejection('LANE_FORGOTTEN');
/** A cancelled command's response, also cached per delivery. `RULES_V3` counts its size, so never change the text. */
export const CANCELLED = rejection('VOID', 'The command was closed before it ran.');
const VOIDED_RECORD = encode([CANCELLED.code, CANCELLED.message, CANCELLED.details]);
const WINDOW_FULL = rejection('WINDOW_FULL');

export class Lanes {
  readonly #lanes: Table<number, LaneState>;
  /** (session, sequence number) -> the outcome of a command that had to wait; `PENDING` while it still waits. */
  readonly #deferredOutcomes: Table<readonly [number, number], Outcome>;
  readonly #limits: LaneLimits;
  #totalBytes = 0;
  #excessMessageBytes = 0;
  readonly #rulesVersion: () => number;

  constructor(tables: Tables, limits: LaneLimits = LANE_LIMITS, rules = () => RULES_V3) {
    this.#rulesVersion = rules;
    this.#lanes = tables.open('lanes', numberKey, LANE_ROW);
    this.#deferredOutcomes = tables.open('outcomes', pairKey, OUTCOME_ROW);
    this.#limits = limits;
  }

  onRestored(): void {
    for (const [[session], outcome] of this.#deferredOutcomes.scan()) {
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

  /** Returns undefined if the session has not run a command in this Raft group. */
  find(session: number): LaneState | undefined {
    return this.#lanes.get(session);
  }

  /** Creates an empty lane, which is stored when its first response is cached. */
  create(session: number): LaneState {
    return createLane(session, new ResponseCache());
  }

  get isFull(): boolean {
    return this.#lanes.size >= this.#limits.lanes_max;
  }

  resourceUsage(): GroupResourceUsage {
    const { lanes_max, lane_bytes_max } = this.#limits;
    return {
      lanes: { held: this.#lanes.size, limit: lanes_max },
      lane_bytes: { held: this.#chargedBytes(this.#totalBytes, this.#excessMessageBytes), limit: lane_bytes_max },
    };
  }

  /** Yields the IDs of the sessions that have a lane, in ascending order. */
  *sessions(): IterableIterator<number> {
    for (const [session] of this.#lanes.scan()) yield session;
  }

  /**
   * Drops the cached responses up to `confirmed`. Then returns undefined if the command can run now, and otherwise its
   * cached response or a rejection that changes nothing. A command that `freesSpace` is exempt from the byte limits.
   */
  admit(lane: LaneState, sequence: number, confirmed: number, freesSpace: boolean): Outcome | undefined {
    const { responses } = lane;
    this.dropConfirmed(lane, confirmed);
    if (this.#hasRun(lane, sequence)) return this.#readResponse(lane, sequence);
    if (sequence > responses.last + 1) return rejection('LANE_GAP', undefined, { expected: responses.last + 1 });
    if (responses.size >= LIMITS.window_max) return WINDOW_FULL;
    return freesSpace || this.#isWithinLimits(lane) ? undefined : WINDOW_FULL;
  }

  /** Caches the outcome of the command that `admit` just accepted, under the lane's next sequence number. */
  cacheResponse(lane: LaneState, outcome: Outcome): void {
    this.#touch(lane);
    const before = laneBytes(lane);
    switch (outcome.form) {
      case 'result':
        // The service keeps a reserved result (a delivery). If the service undoes it, a retry must see a cancelled
        // command.
        if (outcome.isReserved) lane.responses.append(RESPONSE_REJECTED, VOIDED_RECORD);
        else lane.responses.append(RESPONSE_RESULT, outcome.bytes);
        break;
      case 'rejection':
        lane.responses.append(RESPONSE_REJECTED, encode([outcome.code, outcome.message, outcome.details]));
        break;
      case 'pending':
        lane.responses.append(RESPONSE_DEFERRED, NO_BYTES);
        break;
    }
    for (const sequence of pendingSequencesOf(lane.responses.last, outcome)) {
      lane.pendingCount++;
      this.#deferredOutcomes.put([lane.session, sequence], PENDING);
    }
    this.#totalBytes += laneBytes(lane) - before;
    this.#countErrorMessage(lane, lane.responses.last, 1);
  }

  cachedResponse(session: number, sequence: number): Outcome | undefined {
    const lane = this.#lanes.get(session);
    return lane === undefined || !this.#hasRun(lane, sequence) ? undefined : this.#readResponse(lane, sequence);
  }

  /** Sets a waiting command's outcome; false if it is not waiting. A reserved result leaves the command pending. */
  settle(session: number, sequence: number, outcome: Outcome): boolean {
    const lane = this.#lanes.get(session);
    if (lane === undefined || this.#deferredOutcomes.get([session, sequence])?.form !== 'pending') return false;
    if (outcome.form === 'result' && outcome.isReserved) return true;
    if (outcome.form === 'result' && outcome.isUnchanged) outcome = result(outcome.bytes);
    this.#deferredOutcomes.put([session, sequence], outcome);
    this.#addOutcomeBytes(lane, outcomeBytes(outcome));
    return true;
  }

  /** Deletes the outcomes of commands that had to wait, once the client has confirmed that it received them. */
  confirm(lane: LaneState, sequences: readonly number[]): void {
    for (const sequence of sequences) {
      const outcome = this.#deferredOutcomes.get([lane.session, sequence]);
      if (outcome === undefined || outcome.form === 'pending') continue;
      this.#deferredOutcomes.delete([lane.session, sequence]);
      this.#addOutcomeBytes(lane, -outcomeBytes(outcome));
      lane.pendingCount--;
    }
  }

  /** Deletes a pending command once the client has confirmed its reserved result. */
  confirmReserved(lane: LaneState, sequence: number): void {
    if (this.#deferredOutcomes.delete([lane.session, sequence])) lane.pendingCount--;
  }

  canWait(session: number): boolean {
    const pending_max = this.#rulesVersion() >= RULES_V6 ? PENDING_COMMANDS_MAX : LIMITS.window_max;
    return (this.#lanes.get(session)?.pendingCount ?? 0) < pending_max;
  }

  /** True if the byte limits allow another cached outcome for the session. */
  hasCapacity(session: number): boolean {
    const lane = this.#lanes.get(session);
    return lane === undefined || this.#isWithinLimits(lane);
  }

  /** Removes a session's lane, after which `dropOutcomes` must follow. Returns false if the session had no lane. */
  drop(session: number): boolean {
    const lane = this.#lanes.get(session);
    if (lane === undefined) return false;
    this.#totalBytes -= laneBytes(lane);
    this.#excessMessageBytes -= excessMessageBytes(lane);
    this.#lanes.delete(session);
    return true;
  }

  /** Deletes up to `count_max` outcomes, pending or not, of sessions that have no lane. Returns their commands. */
  dropOutcomes(sessions: readonly number[], count_max: number): CommandId[] {
    const commands: CommandId[] = [];
    for (const session of sessions)
      for (const [[, lane]] of this.#deferredOutcomes.scan([session, 0], [session + 1, 0])) {
        this.#deferredOutcomes.delete([session, lane]);
        if (commands.push({ session, lane }) === count_max) return commands;
      }
    return commands;
  }

  /** Yields the session's commands that wait or have a reserved result, from the sequence number `from` on. */
  *pendingCommandsOf(session: number, from = 0): Iterable<CommandId> {
    for (const [[, lane], { form }] of this.#deferredOutcomes.scan([session, from], [session + 1, 0]))
      if (form === 'pending') yield { session, lane };
  }

  /** A command of a batch has a sequence number of its own only from its wait until its outcome is confirmed. */
  #hasRun({ session, responses }: LaneState, sequence: number): boolean {
    if (sequence <= responses.last) return true;
    return isMemberSequence(sequence) && this.#deferredOutcomes.get([session, sequence]) !== undefined;
  }

  #readResponse(lane: LaneState, sequence: number): Outcome {
    const { responses } = lane;
    const waited = lane.pendingCount > 0 ? this.#deferredOutcomes.get([lane.session, sequence]) : undefined;
    if (waited !== undefined) return waited;
    if (!responses.has(sequence)) return RESPONSE_FORGOTTEN;
    switch (responses.kindOf(sequence)) {
      case RESPONSE_RESULT:
        return result(responses.bytesOf(sequence));
      case RESPONSE_REJECTED:
        return unpackRejection(decode(responses.bytesOf(sequence)));
      default:
        return RESPONSE_FORGOTTEN; // The command had to wait, and the client has since confirmed its outcome.
    }
  }

  #isWithinLimits(lane: LaneState): boolean {
    return (
      this.#chargedBytes(laneBytes(lane), excessMessageBytes(lane)) < this.#limits.session_bytes_max &&
      this.#chargedBytes(this.#totalBytes, this.#excessMessageBytes) < this.#limits.lane_bytes_max
    );
  }

  /**
   * From `RULES_V4` on, each error message counts as `REJECTION_CHARGE_BYTES`, because releases word errors
   * differently.
   */
  #chargedBytes(stored: number, excess: number): number {
    return this.#rulesVersion() >= RULES_V4 ? stored - excess : stored;
  }

  /** If the cached response is a rejection, adds its message size to the totals (`sign` 1) or subtracts it (-1). */
  #countErrorMessage(lane: LaneState, sequence: number, sign: 1 | -1): void {
    if (lane.responses.kindOf(sequence) !== RESPONSE_REJECTED) return;
    const bytes = encodedMessageBytes(lane.responses, sequence);
    lane.rejectionCount += sign;
    lane.messageBytes += sign * bytes;
    this.#excessMessageBytes += sign * (bytes - REJECTION_CHARGE_BYTES);
  }

  /** Drops the cached responses up to the sequence number `confirmed`. */
  dropConfirmed(lane: LaneState, confirmed: number): void {
    if (confirmed <= lane.responses.confirmed || lane.responses.size === 0) return;
    this.#touch(lane);
    const before = laneBytes(lane);
    const last = Math.min(confirmed, lane.responses.last);
    for (let n = lane.responses.confirmed + 1; n <= last && lane.rejectionCount > 0; n++)
      this.#countErrorMessage(lane, n, -1);
    lane.responses.dropUpTo(confirmed);
    this.#totalBytes += laneBytes(lane) - before;
  }

  #addOutcomeBytes(lane: LaneState, bytes: number): void {
    lane.outcomeBytes += bytes;
    this.#totalBytes += bytes;
  }

  /** Must precede each in-place change of a lane. Stores a new lane; writes the row only once per table generation. */
  #touch(lane: LaneState): void {
    const { generation } = this.#lanes;
    if (lane.touchedGeneration === generation) return;
    lane.touchedGeneration = generation;
    // Generations differ between replicas, and `put` counts towards the work budget.
    if (this.#lanes.get(lane.session) === undefined) this.#lanes.put(lane.session, lane);
    else this.#lanes.touch(lane.session);
  }
}

/** Returns the sequence numbers that wait after a command has run: its own, or those of the commands in a batch. */
export function pendingSequencesOf(sequence: number, outcome: Outcome): readonly number[] {
  if (outcome.form === 'pending') return [sequence];
  const parts = outcome.form === 'result' ? outcome.batch?.parts : undefined;
  if (!parts?.some(isPending)) return NO_SEQUENCES;
  return parts.flatMap((part, position) => (isPending(part) ? toMemberSequence(sequence, position) : []));
}

function isPending({ outcome }: CommandPart): boolean {
  return outcome.form === 'pending';
}

function createLane(session: number, responses: ResponseCache): LaneState {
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

function laneBytes(lane: LaneState): number {
  return lane.responses.bytes + lane.outcomeBytes;
}

/** How far a lane's error messages exceed `REJECTION_CHARGE_BYTES` each, in total. Negative if they are shorter. */
function excessMessageBytes(lane: LaneState): number {
  return lane.messageBytes - lane.rejectionCount * REJECTION_CHARGE_BYTES;
}

/** Measures `message` in a cached `[code, message, details]`. Reads only headers, as it runs for every delivery. */
function encodedMessageBytes(responses: ResponseCache, sequence: number): number {
  return encodedStringBytes(responses, sequence, 1 + encodedStringBytes(responses, sequence, 1));
}

/** Returns the size, including the header, of the MessagePack string at `offset` in a cached response. */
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
    case 'rejection':
      return REJECTION_CHARGE_BYTES + valueBytes(outcome.details);
    case 'pending':
      return 0;
  }
}

/** A `line.write` whose condition fails returns the key's current value in the error details. */
function valueBytes({ value }: ErrorDetails): number {
  return Buffer.isBuffer(value) ? value.length : 0;
}

function unpackRejection(packed: unknown): Outcome {
  const [code, message, details] = STORED_REJECTION.check(packed);
  return rejection(isErrorCode(code) ? code : 'INTERNAL', message, details as Record<string, unknown>);
}

/** Releases can word the same error differently, so replicas are compared without the message. */
function withoutMessage(outcome: Outcome): Outcome {
  return outcome.form === 'rejection' ? { ...outcome, message: '' } : outcome;
}

function responsesForDigest(responses: ResponseCache): unknown[] {
  return Array.from({ length: responses.size }, (_, i) => {
    const kind = responses.kindOf(responses.confirmed + 1 + i);
    const bytes = responses.bytesOf(responses.confirmed + 1 + i);
    return [
      kind,
      kind === RESPONSE_REJECTED ? encode(packOutcome(withoutMessage(unpackRejection(decode(bytes))))) : bytes,
    ];
  });
}

function packOutcome(outcome: Outcome): unknown {
  switch (outcome.form) {
    case 'result':
      return outcome.bytes;
    case 'rejection':
      return [outcome.code, outcome.message, outcome.details];
    case 'pending':
      return null;
  }
}

function unpackOutcome(packed: unknown): Outcome {
  if (packed === null) return PENDING;
  return Buffer.isBuffer(packed) ? result(packed) : unpackRejection(packed);
}
