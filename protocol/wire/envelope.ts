/**
 * The envelope of a command: its session, destination, sequence number, operation and encoded argument. The client
 * encodes it once, and the leader, the log and the followers pass the same bytes along. Every node decodes every
 * envelope, so the codec is hand-written. The format is the MessagePack array [1, group, session, ..., body].
 */
import { bytes as bytesField, FieldError, text, u32, u53 } from '../encoding/fields.js';
import { MsgpackReader } from '../encoding/reader.js';
import { ITEM_HEADER_BYTES_MAX, MsgpackWriter, totalLength } from '../encoding/writer.js';
import { LIMITS } from '../limits.js';

export const ENVELOPE_VERSION = 1;

export interface Envelope {
  readonly group: string;
  /** The session ID, or 0 for `session.open`. */
  readonly session: number;
  /** The command's sequence number for its session and Raft group: 1, 2, 3, ...; 0 if it is unsequenced. */
  readonly lane: number;
  /** The client has received all responses up to this sequence number, so replicas can drop their cached copies. */
  readonly confirmed: number;
  /** The leader rejects the command if it cannot propose it within this time after receiving it. */
  readonly deadline_ms: number;
  /** The name of the queue, lock or key that the command targets, or '' if the operation needs none. */
  readonly name: string;
  /** The fencing token as "lock:token", or '' for none. */
  readonly fence: string;
  /** The principal on whose behalf the command is sent, or ''. */
  readonly principal: string;
  readonly operation: number;
  /** The operation's argument, as MessagePack. */
  readonly body: Buffer;
}

/** The envelope's fields after the version, in wire order. */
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

/** @throws FieldError naming the field that is out of bounds */
export function encodeEnvelope(envelope: Envelope): Buffer {
  return writeHead(envelope, envelope.body.length).bytes(envelope.body).view();
}

/** Like `encodeEnvelope`, for the body that consists of `bodyParts`. The result contains them without a copy. */
export function encodeEnvelopeInParts(envelope: Envelope, bodyParts: readonly Buffer[]): Buffer[] {
  return [writeHead(envelope, 0).bytesHeader(totalLength(bodyParts)).view(), ...bodyParts];
}

/** Writes the fields before the body, into a buffer that has space for its header and `bodyBytes` more. */
function writeHead(envelope: Envelope, bodyBytes: number): MsgpackWriter {
  checkEnvelope(envelope);
  const textLength = envelope.group.length + envelope.name.length + envelope.fence.length + envelope.principal.length;
  const writer = new MsgpackWriter(Buffer.allocUnsafe(ITEM_COUNT * ITEM_HEADER_BYTES_MAX + 3 * textLength + bodyBytes));
  writer
    .array(ITEM_COUNT)
    .uint(ENVELOPE_VERSION)
    .text(envelope.group)
    .uint(envelope.session)
    .uint(envelope.lane)
    .uint(envelope.confirmed);
  return writer
    .uint(envelope.deadline_ms)
    .text(envelope.name)
    .text(envelope.fence)
    .text(envelope.principal)
    .uint(envelope.operation);
}

/** Accepts non-minimal MessagePack numbers and lengths. The body shares memory with `bytes`. @throws FieldError */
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

/** A faster equivalent of calling the `check` of every field. */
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
