/**
 * The envelope of a command: who sent it, where it goes, which number it has, and the operation with its argument as opaque bytes.
 * The client writes it once; leader, log and followers pass the same bytes along and each node reads every one, so reader and writer
 * are written by hand for this one shape. The bytes are those of the array [1, group, session, ..., body] in MessagePack.
 */
import { bytes as bytesField, FieldError, text, u32, u53 } from './fields.js';
import { LIMITS } from './limits.js';
import { MsgpackReader } from './reader.js';
import { ITEM_BYTES_MAX, MsgpackWriter } from './writer.js';

/** First item of every envelope. */
export const ENVELOPE_VERSION = 1;

/** A command on its way to a group. */
export interface Envelope {
  readonly group: string;
  /** 0 for `session.open`, which has none yet. */
  readonly session: number;
  /** Number of the command in the lane of its session and group: 1, 2, 3, ...; 0 without a session. */
  readonly lane: number;
  /** Every lane number up to this one has been answered to the client: those replies may be forgotten. */
  readonly confirmed: number;
  /** From receipt on, ms: the leader refuses what it could not propose by then. */
  readonly deadline_ms: number;
  /** What it is about: a queue, a lock, a key; '' when the operation needs none. */
  readonly name: string;
  /** "lock:token", or ''. */
  readonly fence: string;
  /** On whose behalf, or ''. */
  readonly principal: string;
  /** Number of an operation (operations.ts). */
  readonly operation: number;
  /** Argument of the operation, encoded. */
  readonly body: Buffer;
}

/** The fields after the version, in the order in which they travel. */
export const ENVELOPE_FIELDS = {
  group: text(LIMITS.group_length_max),
  session: u53,
  lane: u53,
  confirmed: u53,
  deadline_ms: u32,
  name: text(LIMITS.name_length_max),
  fence: text(LIMITS.fence_length_max),
  principal: text(LIMITS.name_length_max),
  operation: u32,
  body: bytesField(LIMITS.body_bytes_max),
};

/** The bytes of an envelope. @throws FieldError naming a field that is out of its bounds */
export function encodeEnvelope(envelope: Envelope): Buffer {
  checkEnvelope(envelope);
  const textLength = envelope.group.length + envelope.name.length + envelope.fence.length + envelope.principal.length;
  const writer = new MsgpackWriter(
    Buffer.allocUnsafe(ITEM_COUNT * ITEM_BYTES_MAX + 3 * textLength + envelope.body.length),
  );
  writer
    .array(ITEM_COUNT)
    .uint(ENVELOPE_VERSION)
    .text(envelope.group)
    .uint(envelope.session)
    .uint(envelope.lane)
    .uint(envelope.confirmed);
  writer
    .uint(envelope.deadline_ms)
    .text(envelope.name)
    .text(envelope.fence)
    .text(envelope.principal)
    .uint(envelope.operation)
    .bytes(envelope.body);
  return writer.view();
}

/**
 * The envelope in `bytes` from offset `from` on; its body shares their memory. Total: @throws FieldError for whatever is no envelope.
 * Accepts any MessagePack form of a number or length, as the codec does, not only the shortest.
 */
export function decodeEnvelope(bytes: Buffer, from = 0): Envelope {
  reader.openArray(bytes, from, ITEM_COUNT);
  if (reader.u32() !== ENVELOPE_VERSION)
    throw new FieldError(`unsupported envelope version: expected ${ENVELOPE_VERSION}`);
  const group = reader.text(LIMITS.group_length_max);
  const session = reader.u53();
  const lane = reader.u53();
  const confirmed = reader.u53();
  const deadline_ms = reader.u32();
  const name = reader.text(LIMITS.name_length_max);
  const fence = reader.text(LIMITS.fence_length_max);
  const principal = reader.text(LIMITS.name_length_max);
  const operation = reader.u32();
  const body = reader.lastView(LIMITS.body_bytes_max);
  return { group, session, lane, confirmed, deadline_ms, name, fence, principal, operation, body };
}

const FIELD_CHECKS = Object.entries(ENVELOPE_FIELDS) as [keyof Envelope, (typeof ENVELOPE_FIELDS)[keyof Envelope]][];
const ITEM_COUNT = FIELD_CHECKS.length + 1;

const reader = new MsgpackReader('the envelope');

function checkEnvelope(envelope: Envelope): void {
  if (isWithinBounds(envelope)) return;
  for (const [name, field] of FIELD_CHECKS) {
    try {
      field.check(envelope[name]);
    } catch (error) {
      throw new FieldError(`envelope.${name}: ${(error as Error).message}`);
    }
  }
}

/** True when every field is within its bounds: what the fields' own checks find out one by one. */
function isWithinBounds(envelope: Envelope): boolean {
  return (
    isText(envelope.group, LIMITS.group_length_max) &&
    isU53(envelope.session) &&
    isU53(envelope.lane) &&
    isU53(envelope.confirmed) &&
    envelope.deadline_ms >>> 0 === envelope.deadline_ms &&
    isText(envelope.name, LIMITS.name_length_max) &&
    isText(envelope.fence, LIMITS.fence_length_max) &&
    isText(envelope.principal, LIMITS.name_length_max) &&
    envelope.operation >>> 0 === envelope.operation &&
    Buffer.isBuffer(envelope.body) &&
    envelope.body.length <= LIMITS.body_bytes_max
  );
}

function isText(value: unknown, max: number): boolean {
  return typeof value === 'string' && value.length <= max;
}

function isU53(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}
