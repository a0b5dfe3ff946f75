/** Messages to frames and back: the catalogue and the codec together, but for the few that are done by hand. */
import { checkEncodable, decode, encodeBorrowed } from './codec.js';
import { ConcordError } from './errors.js';
import { any } from './fields.js';
import type { FrameWriter } from './frame.js';
import {
  addAppend,
  addAppendReply,
  addBytes,
  addCacheRead,
  addChunkWrite,
  addCommand,
  addRead,
  addReply,
  readHot,
} from './hot.js';
import { LIMITS } from './limits.js';
import { fromArray, MESSAGES, type Message, type MessageOf, toArray } from './messages.js';

/** What a message takes at most beyond one whose numbers are 0. */
const HEAD_BYTES_MAX = 64;

/** Messages with a field that holds any value: only those are checked before they are encoded, the others are right by their types. */
const OPEN_MESSAGES: ReadonlySet<string> = new Set(
  Object.entries(MESSAGES)
    .filter(([, type]) => Object.values(type.fields).some((field) => field === any))
    .map(([name]) => name),
);

/**
 * Adds a message to what is to be sent. @throws ConcordError INVALID when a field of any value holds what cannot be carried,
 * FRAME_TOO_BIG; nothing is added then
 */
export function addMessage(writer: FrameWriter, message: Message): void {
  switch (message.kind) {
    case 'command':
      addCommand(writer, message);
      break;
    case 'read':
      addRead(writer, message);
      break;
    case 'reply':
      addReply(writer, message);
      break;
    case 'cache_read':
      addCacheRead(writer, message);
      break;
    case 'append':
      addAppend(writer, message);
      break;
    case 'append_reply':
      addAppendReply(writer, message);
      break;
    case 'chunk_write':
      addChunkWrite(writer, message);
      break;
    case 'answer':
      if (Buffer.isBuffer(message.value)) addBytes(writer, message.correlation, message.value);
      else writer.add(encodeMessage(message));
      break;
    default:
      writer.add(encodeMessage(message));
  }
}

/** The bytes of a message, in memory that the next call of any encoder writes over: copy them at once. @throws ConcordError INVALID */
export function encodeMessage(message: Message): Buffer {
  const fields = toArray(message);
  if (OPEN_MESSAGES.has(message.kind)) checkEncodable(fields);
  return encodeBorrowed(fields);
}

/** Returns when a client may send `message`, whatever a program put into it. @throws ConcordError INVALID, TOO_BIG */
export function checkMessage(message: MessageOf<'admin'>): void {
  for (const [name, field] of Object.entries(MESSAGES[message.kind].fields)) {
    try {
      field.check((message as unknown as Record<string, unknown>)[name]);
    } catch (error) {
      throw new ConcordError('INVALID', `${name}: ${(error as Error).message}`);
    }
  }
  const bytes = encodeMessage(message).length + HEAD_BYTES_MAX;
  if (bytes <= LIMITS.frame_bytes_max) return;
  throw new ConcordError('TOO_BIG', `message too large: ${bytes} bytes, the limit is ${LIMITS.frame_bytes_max}`);
}

/**
 * The message in a frame's body. The Buffers of a command, a reply, an append or a chunk share memory with it: whoever keeps a small part of it
 * for long makes a copy. All others have their own. @throws ConcordError BAD_MESSAGE, FieldError
 */
export function decodeMessage(body: Buffer): Message {
  return readHot(body) ?? fromArray(decode(body));
}
