/**
 * The messages that every command or read meets, `command`, `read`, `cache_read` and `reply`, `append` and `append_reply`, and those that carry
 * chunks of files, `chunk_write` and an `answer` of bytes. They are written and read by hand: several times faster than by the codec and the
 * catalogue, and to the same bytes and fields (tests hold them equal).
 */
import { FieldError } from './fields.js';
import type { FrameWriter } from './frame.js';
import { LIMITS } from './limits.js';
import { MESSAGES, type MessageOf } from './messages.js';
import { BYTES_HEAD_MAX, putBytes, putBytesHead, putCount, putFlag, putInteger, putText } from './put.js';
import { Reader } from './reader.js';
import { FILES, HASH, HASH_BYTES } from './services/files.js';

const CHUNK_BYTES_MAX = FILES.limits.chunk_bytes_max.value;
const COMMAND = MESSAGES.command.number;
const COMMAND_ITEMS = 1 + Object.keys(MESSAGES.command.fields).length;
const READ = MESSAGES.read.number;
const READ_ITEMS = 1 + Object.keys(MESSAGES.read.fields).length;
const REPLY = MESSAGES.reply.number;
const REPLY_ITEMS = 1 + Object.keys(MESSAGES.reply.fields).length;
const CACHE_READ = MESSAGES.cache_read.number;
const CACHE_READ_ITEMS = 1 + Object.keys(MESSAGES.cache_read.fields).length;
const APPEND = MESSAGES.append.number;
const APPEND_ITEMS = 1 + Object.keys(MESSAGES.append.fields).length;
const APPEND_REPLY = MESSAGES.append_reply.number;
const APPEND_REPLY_ITEMS = 1 + Object.keys(MESSAGES.append_reply.fields).length;
const CHUNK_WRITE = MESSAGES.chunk_write.number;
const CHUNK_WRITE_ITEMS = 1 + Object.keys(MESSAGES.chunk_write.fields).length;
const ANSWER = MESSAGES.answer.number;
const ANSWER_ITEMS = 1 + Object.keys(MESSAGES.answer.fields).length;
const TRUE = Buffer.of(0xc3);
const FALSE = Buffer.of(0xc2);
const NOTHING = Buffer.alloc(0);
/** More than all but bytes and text of any of them takes. */
const HEAD_BYTES_MAX = 64;

/** Adds a frame with a `command`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
export function addCommand(writer: FrameWriter, { correlation, envelope }: MessageOf<'command'>): void {
  const into = writer.begin(HEAD_BYTES_MAX + envelope.length);
  let at = begin(into, writer.position, COMMAND_ITEMS, COMMAND);
  at = putInteger(into, at, correlation);
  writer.end(putBytes(into, at, envelope));
}

/** Adds a frame with a `read`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
export function addRead(writer: FrameWriter, message: MessageOf<'read'>): void {
  const { correlation, deadline_ms, group, name, fence, operation, body } = message;
  const into = writer.begin(HEAD_BYTES_MAX + 3 * (group.length + name.length + fence.length) + body.length);
  let at = begin(into, writer.position, READ_ITEMS, READ);
  at = putInteger(into, at, correlation);
  at = putInteger(into, at, deadline_ms);
  at = putText(into, at, group);
  at = putText(into, at, name);
  at = putText(into, at, fence);
  at = putInteger(into, at, operation);
  writer.end(putBytes(into, at, body));
}

/** Adds a frame with a `reply`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
export function addReply(writer: FrameWriter, message: MessageOf<'reply'>): void {
  const { correlation, group, term, index, ok, result } = message;
  const into = writer.begin(HEAD_BYTES_MAX + 3 * group.length + result.length);
  let at = begin(into, writer.position, REPLY_ITEMS, REPLY);
  at = putInteger(into, at, correlation);
  at = putText(into, at, group);
  at = putInteger(into, at, term);
  at = putInteger(into, at, index);
  at = putFlag(into, at, ok);
  writer.end(putBytes(into, at, result));
}

/** Adds a frame with a `cache_read`. */
export function addCacheRead(writer: FrameWriter, message: MessageOf<'cache_read'>): void {
  const { correlation, deadline_ms, key, flags } = message;
  const into = writer.begin(HEAD_BYTES_MAX + 3 * key.length);
  let at = begin(into, writer.position, CACHE_READ_ITEMS, CACHE_READ);
  at = putInteger(into, at, correlation);
  at = putInteger(into, at, deadline_ms);
  at = putText(into, at, key);
  writer.end(putInteger(into, at, flags));
}

/** Adds a frame with an `append`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
export function addAppend(writer: FrameWriter, message: MessageOf<'append'>): void {
  const { group, term, previousIndex, previousTerm, commit, runs } = message;
  let bytes_max = HEAD_BYTES_MAX + 3 * group.length;
  for (const run of runs) bytes_max += BYTES_HEAD_MAX + run.length;
  const into = writer.begin(bytes_max);
  let at = begin(into, writer.position, APPEND_ITEMS, APPEND);
  at = putText(into, at, group);
  at = putInteger(into, at, term);
  at = putInteger(into, at, previousIndex);
  at = putInteger(into, at, previousTerm);
  at = putInteger(into, at, commit);
  at = putCount(into, at, runs.length);
  for (const run of runs) at = putBytes(into, at, run);
  writer.end(at);
}

/** Adds a frame with an `append_reply`. */
export function addAppendReply(writer: FrameWriter, message: MessageOf<'append_reply'>): void {
  const { group, term, rejected, match, hintIndex, hintTerm, repairing } = message;
  const into = writer.begin(HEAD_BYTES_MAX + 3 * group.length);
  let at = begin(into, writer.position, APPEND_REPLY_ITEMS, APPEND_REPLY);
  at = putText(into, at, group);
  at = putInteger(into, at, term);
  at = putFlag(into, at, rejected);
  at = putInteger(into, at, match);
  at = putInteger(into, at, hintIndex);
  at = putInteger(into, at, hintTerm);
  writer.end(putFlag(into, at, repairing));
}

/** Adds a frame with a `chunk_write`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
export function addChunkWrite(writer: FrameWriter, message: MessageOf<'chunk_write'>): void {
  const { correlation, hash, data, spread } = message;
  const head = Buffer.allocUnsafe(HEAD_BYTES_MAX + hash.length);
  let at = putInteger(head, begin(head, 0, CHUNK_WRITE_ITEMS, CHUNK_WRITE), correlation);
  at = putBytesHead(head, putBytes(head, at, hash), data.length);
  writer.addAround(head.subarray(0, at), data, spread ? TRUE : FALSE);
}

/** Adds a frame with an `answer` that is bytes. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
export function addBytes(writer: FrameWriter, correlation: number, value: Buffer): void {
  const head = Buffer.allocUnsafe(HEAD_BYTES_MAX);
  const at = putInteger(head, begin(head, 0, ANSWER_ITEMS, ANSWER), correlation);
  writer.addAround(head.subarray(0, putBytesHead(head, at, value.length)), value, NOTHING);
}

/** A message that is written and read by hand. */
export type HotMessage =
  | MessageOf<'command'>
  | MessageOf<'read'>
  | MessageOf<'reply'>
  | MessageOf<'cache_read'>
  | MessageOf<'append'>
  | MessageOf<'append_reply'>
  | MessageOf<'chunk_write'>
  | MessageOf<'answer'>;

/**
 * The message in a frame's body when it is one of these; undefined for whatever else the body is. The Buffers of a command, a reply, an
 * append or a chunk share that memory. That of a read, which waits for its confirmation, has its own.
 */
export function readHot(body: Buffer): HotMessage | undefined {
  try {
    switch (body[1]) {
      case COMMAND:
        return readCommand(body);
      case READ:
        return readRead(body);
      case REPLY:
        return readReply(body);
      case CACHE_READ:
      case APPEND_REPLY:
        return readPlain(body, 0, body.length);
      case APPEND:
        return readAppend(body);
      case CHUNK_WRITE:
        return readChunkWrite(body);
      case ANSWER:
        // Most answers are something else, and soon seen to be.
        return holdsBytes(body) ? readBytes(body) : undefined;
      default:
    }
  } catch (error) {
    return notWellFormed(error);
  }
  return undefined;
}

/** The same for a body that lies in `bytes` from `start` to `end`, when it is a message that holds no bytes: it shares no memory with them. */
export function readPlain(
  bytes: Buffer,
  start: number,
  end: number,
): MessageOf<'cache_read'> | MessageOf<'append_reply'> | undefined {
  const number = bytes[start + 1];
  if (number !== CACHE_READ && number !== APPEND_REPLY) return undefined;
  try {
    return number === CACHE_READ ? readCacheRead(bytes, start, end) : readAppendReply(bytes, start, end);
  } catch (error) {
    return notWellFormed(error);
  }
}

/** The general way reads it then, and says in its own words what is wrong. */
function notWellFormed(error: unknown): undefined {
  if (!(error instanceof FieldError)) throw error;
}

const reader = new Reader('the message');

function readCommand(body: Buffer): MessageOf<'command'> {
  reader.begin(body, 0, COMMAND_ITEMS);
  reader.u32();
  const correlation = reader.u32();
  return { kind: 'command', correlation, envelope: reader.rest(LIMITS.envelope_bytes_max) };
}

function readRead(body: Buffer): MessageOf<'read'> {
  reader.begin(body, 0, READ_ITEMS);
  reader.u32();
  const correlation = reader.u32();
  const deadline_ms = reader.u32();
  const group = reader.text(LIMITS.group_length_max);
  const name = reader.text(LIMITS.name_length_max);
  const fence = reader.text(LIMITS.fence_length_max);
  const operation = reader.u32();
  const argument = Buffer.from(reader.rest(LIMITS.body_bytes_max));
  return { kind: 'read', correlation, deadline_ms, group, name, fence, operation, body: argument };
}

function readReply(body: Buffer): MessageOf<'reply'> {
  reader.begin(body, 0, REPLY_ITEMS);
  reader.u32();
  const correlation = reader.u32();
  const group = reader.text(LIMITS.group_length_max);
  const term = reader.u53();
  const index = reader.u53();
  const ok = reader.flag();
  return { kind: 'reply', correlation, group, term, index, ok, result: reader.rest(LIMITS.frame_bytes_max) };
}

function readCacheRead(bytes: Buffer, start: number, end: number): MessageOf<'cache_read'> {
  reader.begin(bytes, start, CACHE_READ_ITEMS, end);
  reader.u32();
  const correlation = reader.u32();
  const deadline_ms = reader.u32();
  const key = reader.text(LIMITS.name_length_max);
  const flags = reader.u32();
  reader.end();
  return { kind: 'cache_read', correlation, deadline_ms, key, flags };
}

function readAppend(body: Buffer): MessageOf<'append'> {
  reader.begin(body, 0, APPEND_ITEMS);
  reader.u32();
  const group = reader.text(LIMITS.group_length_max);
  const term = reader.u53();
  const previousIndex = reader.u53();
  const previousTerm = reader.u53();
  const commit = reader.u53();
  const runs: Buffer[] = [];
  for (let left = reader.list(LIMITS.runs_per_append_max); left > 0; left--)
    runs.push(reader.view(LIMITS.frame_bytes_max));
  reader.end();
  return { kind: 'append', group, term, previousIndex, previousTerm, commit, runs };
}

function readAppendReply(bytes: Buffer, start: number, end: number): MessageOf<'append_reply'> {
  reader.begin(bytes, start, APPEND_REPLY_ITEMS, end);
  reader.u32();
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

function readChunkWrite(body: Buffer): MessageOf<'chunk_write'> {
  reader.begin(body, 0, CHUNK_WRITE_ITEMS);
  reader.u32();
  const correlation = reader.u32();
  const hash = HASH.check(Buffer.from(reader.view(HASH_BYTES)));
  const data = reader.view(CHUNK_BYTES_MAX);
  const spread = reader.flag();
  reader.end();
  return { kind: 'chunk_write', correlation, hash, data, spread };
}

/** What the number of a request takes, by its first byte where it has more than one. */
const NUMBER_BYTES: Readonly<Record<number, number>> = { 204: 2, 205: 3, 206: 5 };

/** True when the value behind the number of the request is bytes. */
function holdsBytes(answer: Buffer): boolean {
  const first = answer[2] ?? 0;
  const lead = answer[2 + (first < 0x80 ? 1 : (NUMBER_BYTES[first] ?? 0))] ?? 0;
  return lead >= 0xc4 && lead <= 0xc6;
}

function readBytes(body: Buffer): MessageOf<'answer'> {
  reader.begin(body, 0, ANSWER_ITEMS);
  reader.u32();
  const correlation = reader.u32();
  return { kind: 'answer', correlation, value: reader.rest(LIMITS.frame_bytes_max) };
}

/** The head of an array, and the number of a message. */
function begin(into: Buffer, at: number, items: number, number: number): number {
  into[at] = 0x90 + items;
  return putInteger(into, at + 1, number);
}
