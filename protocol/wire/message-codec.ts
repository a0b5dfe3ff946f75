/**
 * Converts messages to frames and back. The messages that carry commands, reads, replication and file chunks are
 * written and read field by field, which is several times faster than `messageToArray` and `messageFromArray`. Tests
 * check that both paths give the same bytes and fields.
 */
import { checkEncodable, decodeShared, encodeBorrowed } from '../encoding/codec.js';
import { any } from '../encoding/fields.js';
import { SHARED_BYTES_MIN } from '../encoding/owned-bytes.js';
import { ignoreFieldError, MsgpackReader } from '../encoding/reader.js';
import { encodeBinaryHeader, ITEM_HEADER_BYTES_MAX, MsgpackWriter, totalLength } from '../encoding/writer.js';
import { ConcordError } from '../errors.js';
import { LIMITS } from '../limits.js';
import { FILE_SERVICE, HASH_BYTES, HASH_FIELD } from '../schema/services/files.js';
import type { FrameWriter } from './frame.js';
import {
  MESSAGES,
  type MessageName,
  type MessageOf,
  messageFromArray,
  messageToArray,
  type WireMessage,
} from './messages.js';

/** An upper bound on the total size of a message's numbers, flags and item headers. */
const MESSAGE_OVERHEAD_BYTES_MAX = 64;

/** A message to send. The receiver of `command_in_parts` gets a `command` whose envelope is the joined parts. */
export type OutgoingMessage =
  WireMessage | { readonly kind: 'command_in_parts'; readonly correlation: number; readonly parts: readonly Buffer[] };

/** The start of a message's MessagePack array: its length (`items`) and its first element (`number`). */
interface MessageHeader {
  readonly items: number;
  readonly number: number;
}

function headerOf(name: MessageName): MessageHeader {
  return { items: 1 + Object.keys(MESSAGES[name].fields).length, number: MESSAGES[name].number };
}

const COMMAND = headerOf('command');
const READ = headerOf('read');
const REPLY = headerOf('reply');
const CACHE_READ = headerOf('cache_read');
const APPEND = headerOf('append');
const APPEND_REPLY = headerOf('append_reply');
const CHUNK_WRITE = headerOf('chunk_write');
const ANSWER = headerOf('answer');

/** The usual response to `chunk_piece` is a whole chunk: [nil, 0, data]. These bytes precede its data. */
const WHOLE_CHUNK_START = new MsgpackWriter(Buffer.alloc(MESSAGE_OVERHEAD_BYTES_MAX)).array(3).nil().uint(0).view();

const reader = new MsgpackReader('the message');

/** Only messages with an `any` field are checked before encoding. The types of the others guarantee valid values. */
const MESSAGES_WITH_ANY_FIELD: ReadonlySet<string> = new Set(
  Object.entries(MESSAGES)
    .filter(([, schema]) => Object.values(schema.fields).some((field) => field === any))
    .map(([name]) => name),
);

/**
 * Adds a message to `frames`. Its long binaries are not copied, so they must be immutable (see `owned-bytes.ts`).
 * @throws ConcordError INVALID or FRAME_TOO_BIG, and nothing is added
 */
export function addMessage(frames: FrameWriter, message: OutgoingMessage): void {
  switch (message.kind) {
    case 'command_in_parts': {
      const writer = beginFrame(frames, COMMAND, 0).uint(message.correlation);
      frames.endWith(writer.bytesHeader(totalLength(message.parts)).position, message.parts);
      return;
    }
    case 'command': {
      const { correlation, envelope } = message;
      endFrame(frames, beginFrame(frames, COMMAND, copiedLength(envelope)).uint(correlation), envelope);
      return;
    }
    case 'read': {
      const { correlation, deadline_ms, group, name, fence, operation, body } = message;
      const writer = beginFrame(frames, READ, 3 * (group.length + name.length + fence.length) + copiedLength(body));
      writer.uint(correlation).uint(deadline_ms).text(group).text(name).text(fence).uint(operation);
      endFrame(frames, writer, body);
      return;
    }
    case 'reply': {
      const { correlation, group, term, index, ok, result } = message;
      const writer = beginFrame(frames, REPLY, 3 * group.length + copiedLength(result));
      endFrame(frames, writer.uint(correlation).text(group).uint(term).uint(index).flag(ok), result);
      return;
    }
    case 'cache_read': {
      const { correlation, deadline_ms, key, flags } = message;
      const writer = beginFrame(frames, CACHE_READ, 3 * key.length);
      frames.end(writer.uint(correlation).uint(deadline_ms).text(key).uint(flags).position);
      return;
    }
    case 'append':
      addAppend(frames, message);
      return;
    case 'append_reply': {
      const { group, term, rejected, match, hintIndex, hintTerm, repairing } = message;
      const writer = beginFrame(frames, APPEND_REPLY, 3 * group.length);
      writer.text(group).uint(term).flag(rejected).uint(match).uint(hintIndex).uint(hintTerm).flag(repairing);
      frames.end(writer.position);
      return;
    }
    case 'chunk_write': {
      const { correlation, hash, data, spread } = message;
      const writer = beginFrame(frames, CHUNK_WRITE, hash.length).uint(correlation).bytes(hash);
      frames.endWith(writer.bytesHeader(data.length).position, [data, encodeBorrowed(spread)]);
      return;
    }
    case 'answer': {
      const { correlation, value } = message;
      const data = isWholeChunk(value) ? value[2] : value;
      if (!Buffer.isBuffer(data)) break;
      const writer = beginFrame(frames, ANSWER, copiedLength(data)).uint(correlation);
      endFrame(frames, data === value ? writer : writer.encoded(WHOLE_CHUNK_START), data);
      return;
    }
  }
  frames.add(encodeMessage(message));
}

function isWholeChunk(value: unknown): value is [null, 0, Buffer] {
  if (!Array.isArray(value) || value.length !== 3) return false;
  return value[0] === null && value[1] === 0 && Buffer.isBuffer(value[2]);
}

function addAppend(frames: FrameWriter, message: MessageOf<'append'>): void {
  const { group, term, previousIndex, previousTerm, commit, runs } = message;
  let payload_max = 3 * group.length;
  for (const batch of runs) payload_max += ITEM_HEADER_BYTES_MAX + copiedLength(batch);
  const writer = beginFrame(frames, APPEND, payload_max);
  writer.text(group).uint(term).uint(previousIndex).uint(previousTerm).uint(commit).array(runs.length);
  const rest: Buffer[] = [];
  for (const batch of runs)
    if (rest.length === 0 && batch.length < SHARED_BYTES_MIN) writer.bytes(batch);
    else rest.push(encodeBinaryHeader(batch.length), batch);
  frames.endWith(writer.position, rest);
}

/** The space that `endFrame` needs for a binary in the frame's buffer. */
function copiedLength({ length }: Buffer): number {
  return length < SHARED_BYTES_MIN ? length : 0;
}

/** Ends a frame whose last field is the binary `last`. */
function endFrame(frames: FrameWriter, writer: MsgpackWriter, last: Buffer): void {
  if (last.length < SHARED_BYTES_MIN) frames.end(writer.bytes(last).position);
  else frames.endWith(writer.bytesHeader(last.length).position, [last]);
}

/** `payload_max` must cover all strings and binaries, or the writer would continue outside the frame's buffer. */
function beginFrame(frames: FrameWriter, { items, number }: MessageHeader, payload_max: number): MsgpackWriter {
  return new MsgpackWriter(frames.begin(MESSAGE_OVERHEAD_BYTES_MAX + payload_max), frames.position)
    .array(items)
    .uint(number);
}

/** The result is valid only until the next call of any encoder, so copy it immediately. @throws ConcordError INVALID */
export function encodeMessage(message: WireMessage): Buffer {
  const fields = messageToArray(message);
  if (MESSAGES_WITH_ANY_FIELD.has(message.kind)) checkEncodable(fields);
  return encodeBorrowed(fields);
}

/** Validates an admin request whose fields come from an application. @throws ConcordError INVALID, TOO_BIG */
export function checkAdminMessage(message: MessageOf<'admin'>): void {
  for (const [name, field] of Object.entries(MESSAGES[message.kind].fields)) {
    try {
      field.check((message as unknown as Record<string, unknown>)[name]);
    } catch (error) {
      throw new ConcordError('INVALID', `${name}: ${(error as Error).message}`);
    }
  }
  const bytes = encodeMessage(message).length + MESSAGE_OVERHEAD_BYTES_MAX;
  if (bytes <= LIMITS.frame_bytes_max) return;
  throw new ConcordError('TOO_BIG', `message too large: ${bytes} bytes, the limit is ${LIMITS.frame_bytes_max}`);
}

/**
 * Decodes a frame's body, which must be immutable. The Buffers in a command, reply, append or chunk are slices of
 * `body`, so pass them to `toOwned` before retaining them for long.
 * @throws ConcordError BAD_MESSAGE, FieldError
 */
export function decodeMessage(body: Buffer): WireMessage {
  return decodeFast(body) ?? messageFromArray(decodeShared(body));
}

/** Returns undefined for malformed or infrequent messages. Copies a `read`'s argument, because reads have to wait. */
export function decodeFast(body: Buffer): WireMessage | undefined {
  try {
    switch (body[1]) {
      case COMMAND.number:
        return decodeCommand(body);
      case READ.number:
        return decodeRead(body);
      case REPLY.number:
        return decodeReply(body);
      case APPEND.number:
        return decodeAppend(body);
      case CHUNK_WRITE.number:
        return decodeChunkWrite(body);
      case ANSWER.number:
        return decodeBinaryAnswer(body);
      default:
        return decodeInPlace(body, 0, body.length);
    }
  } catch (error) {
    return ignoreFieldError(error);
  }
}

/** Decodes a frequent message without binaries directly from a larger buffer. Undefined for other messages. */
export function decodeInPlace(bytes: Buffer, start: number, end: number): WireMessage | undefined {
  try {
    if (bytes[start + 1] === CACHE_READ.number) return decodeCacheRead(bytes, start, end);
    return bytes[start + 1] === APPEND_REPLY.number ? decodeAppendReply(bytes, start, end) : undefined;
  } catch (error) {
    return ignoreFieldError(error);
  }
}

function openMessage({ items }: MessageHeader, bytes: Buffer, start = 0, end = bytes.length): void {
  reader.openArray(bytes, start, items, end);
  reader.u32();
}

function decodeCommand(body: Buffer): MessageOf<'command'> {
  openMessage(COMMAND, body);
  const correlation = reader.u32();
  return { kind: 'command', correlation, envelope: reader.lastView(LIMITS.envelope_bytes_max) };
}

function decodeRead(body: Buffer): MessageOf<'read'> {
  openMessage(READ, body);
  const correlation = reader.u32();
  const deadline_ms = reader.u32();
  const group = reader.text(LIMITS.group_length_max);
  const name = reader.text(LIMITS.name_length_max);
  const fence = reader.text(LIMITS.fence_length_max);
  const operation = reader.u32();
  const argument = Buffer.from(reader.lastView(LIMITS.body_bytes_max));
  return { kind: 'read', correlation, deadline_ms, group, name, fence, operation, body: argument };
}

function decodeReply(body: Buffer): MessageOf<'reply'> {
  openMessage(REPLY, body);
  const correlation = reader.u32();
  const group = reader.text(LIMITS.group_length_max);
  const term = reader.u53();
  const index = reader.u53();
  const ok = reader.flag();
  return { kind: 'reply', correlation, group, term, index, ok, result: reader.lastView(LIMITS.frame_bytes_max) };
}

function decodeCacheRead(bytes: Buffer, start: number, end: number): MessageOf<'cache_read'> {
  openMessage(CACHE_READ, bytes, start, end);
  const correlation = reader.u32();
  const deadline_ms = reader.u32();
  const key = reader.text(LIMITS.name_length_max);
  const flags = reader.u32();
  reader.end();
  return { kind: 'cache_read', correlation, deadline_ms, key, flags };
}

function decodeAppend(body: Buffer): MessageOf<'append'> {
  openMessage(APPEND, body);
  const group = reader.text(LIMITS.group_length_max);
  const term = reader.u53();
  const previousIndex = reader.u53();
  const previousTerm = reader.u53();
  const commit = reader.u53();
  const runs: Buffer[] = [];
  for (let remaining = reader.arrayLength(LIMITS.runs_per_append_max); remaining > 0; remaining--)
    runs.push(reader.view(LIMITS.frame_bytes_max));
  reader.end();
  return { kind: 'append', group, term, previousIndex, previousTerm, commit, runs };
}

function decodeAppendReply(bytes: Buffer, start: number, end: number): MessageOf<'append_reply'> {
  openMessage(APPEND_REPLY, bytes, start, end);
  const group = reader.text(LIMITS.group_length_max);
  const term = reader.u53();
  const rejected = reader.flag();
  const match = reader.u53();
  const hintIndex = reader.u53();
  const hintTerm = reader.u53();
  const repairing = reader.flag();
  reader.end();
  return { kind: 'append_reply', group, term, rejected, match, hintIndex, hintTerm, repairing };
}

function decodeChunkWrite(body: Buffer): MessageOf<'chunk_write'> {
  openMessage(CHUNK_WRITE, body);
  const correlation = reader.u32();
  const hash = HASH_FIELD.check(Buffer.from(reader.view(HASH_BYTES)));
  const data = reader.view(FILE_SERVICE.limits.chunk_bytes_max.value);
  const spread = reader.flag();
  reader.end();
  return { kind: 'chunk_write', correlation, hash, data, spread };
}

function decodeBinaryAnswer(body: Buffer): MessageOf<'answer'> | undefined {
  openMessage(ANSWER, body);
  const correlation = reader.u32();
  if (reader.peek() === 'bytes') return { kind: 'answer', correlation, value: reader.lastView(LIMITS.frame_bytes_max) };
  const start = reader.skip(0);
  if (!WHOLE_CHUNK_START.every((byte, i) => body[start + i] === byte)) return undefined;
  reader.skip(WHOLE_CHUNK_START.length);
  if (reader.peek() !== 'bytes') return undefined;
  return { kind: 'answer', correlation, value: [null, 0, reader.lastView(LIMITS.frame_bytes_max)] };
}
