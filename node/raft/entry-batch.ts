/**
 * An entry batch is a sequence of consecutive entries of one Raft group and term, encoded once by the leader. The same
 * bytes are stored in every log and sent in append messages. Layout:
 *
 *   u8 format (1) · u8 length of group · group (latin1) · u48 term · u48 first index · u48 cluster time ·
 *   u16 entry version · u32 count · count x u32 entry length · the entries, each u8 kind and payload
 */
import { allocateBatch, hasOwnAllocation } from './batch-memory.js';
import { readUint, writeUint } from './big-endian.js';
import type { GroupId, Proposal } from './types.js';

/** An entry batch can be in memory (`bytes`), on disk (`location`) or both. Only the log that owns it changes it. */
export interface EntryBatch {
  readonly group: GroupId;
  readonly term: number;
  readonly first: number;
  /** Number of entries, at least one. Decreases if the log is truncated inside the batch. */
  count: number;
  /** Cluster time at which the leader created the entry batch, in ms. */
  readonly time: number;
  /** Encoded length in bytes. It is not updated if the batch is truncated while it is not in memory. */
  size: number;
  bytes: Buffer | null;
  /** The batch's opaque disk location, or null until durable. After a truncation, the record has extra entries. */
  location: unknown;
}

export class EntryBatchError extends Error {
  override readonly name = 'EntryBatchError';
}

const BATCH_FORMAT = 1;
/**
 * The newest entry version that this release's state machines support. An entry batch states the lowest version that
 * covers all its entries, so an older node rejects the batch instead of applying it differently.
 */
export const NEWEST_ENTRY_VERSION = 11;

// Offsets of the header fields, relative to the end of the group name.
const TERM_OFFSET = 0;
const FIRST_INDEX_OFFSET = 6;
const TIME_OFFSET = 12;
const VERSION_OFFSET = 18;
const COUNT_OFFSET = 20;
const LENGTHS_OFFSET = 24;
const HEADER_BYTES_MIN = 2 + LENGTHS_OFFSET;

export function lastIndexOf(batch: EntryBatch): number {
  return batch.first + batch.count - 1;
}

/** `entries` must not be empty. */
export function encodeEntryBatch(
  group: GroupId,
  term: number,
  first: number,
  time: number,
  entries: readonly Proposal[],
): EntryBatch {
  const count = entries.length;
  const fieldsAt = 2 + group.length;
  let size = fieldsAt + LENGTHS_OFFSET + 4 * count;
  let batchVersion = 1;
  for (const { payload, version = 1 } of entries) {
    size += 1 + payload.length;
    batchVersion = Math.max(batchVersion, version);
  }
  const bytes = allocateBatch(group, size);
  bytes[0] = BATCH_FORMAT;
  bytes[1] = group.length;
  for (let i = 0; i < group.length; i++) bytes[2 + i] = group.charCodeAt(i);
  writeUint(bytes, term, fieldsAt + TERM_OFFSET, 6);
  writeUint(bytes, first, fieldsAt + FIRST_INDEX_OFFSET, 6);
  writeUint(bytes, time, fieldsAt + TIME_OFFSET, 6);
  writeUint(bytes, batchVersion, fieldsAt + VERSION_OFFSET, 2);
  writeUint(bytes, count, fieldsAt + COUNT_OFFSET, 4);
  let offset = fieldsAt + LENGTHS_OFFSET;
  for (const entry of entries) offset = writeUint(bytes, 1 + entry.payload.length, offset, 4);
  for (const entry of entries) {
    bytes[offset++] = entry.kind;
    bytes.set(entry.payload, offset);
    offset += entry.payload.length;
  }
  return { group, term, first, count, time, size, bytes, location: null };
}

/** Decodes the header and validates the layout, without copying `bytes`. @throws EntryBatchError if malformed */
export function decodeEntryBatch(bytes: Buffer): EntryBatch {
  if (bytes.length < HEADER_BYTES_MIN) throw new EntryBatchError('the entry batch is shorter than the minimum header');
  if (bytes[0] !== BATCH_FORMAT)
    throw new EntryBatchError(`unknown entry batch format ${bytes[0]}; run the same version of Concord on all nodes`);
  const fieldsAt = fixedFieldsOffset(bytes);
  let offset = fieldsAt + LENGTHS_OFFSET;
  if (bytes.length < offset) throw new EntryBatchError('the entry batch is shorter than its header');
  // For a name of two or three bytes, a loop is faster than a native call.
  let group = '';
  for (let i = 2; i < fieldsAt; i++) group += String.fromCharCode(bytes[i] as number);
  const term = readUint(bytes, fieldsAt + TERM_OFFSET, 6);
  const first = readUint(bytes, fieldsAt + FIRST_INDEX_OFFSET, 6);
  const time = readUint(bytes, fieldsAt + TIME_OFFSET, 6);
  const version = readUint(bytes, fieldsAt + VERSION_OFFSET, 2);
  const count = readUint(bytes, fieldsAt + COUNT_OFFSET, 4);
  if (version > NEWEST_ENTRY_VERSION)
    throw new EntryBatchError(`log entries of version ${version} are not supported; run a newer version of Concord`);
  if (count === 0 || first === 0 || term === 0)
    throw new EntryBatchError('the entry batch has no entries, index or term');
  if (count > (bytes.length - offset) / 5)
    throw new EntryBatchError('the entry batch claims more entries than fit in it');
  let end = offset + 4 * count;
  for (let i = 0; i < count; i++, offset += 4) {
    const length = readUint(bytes, offset, 4);
    if (length === 0) throw new EntryBatchError('the entry batch contains an empty entry');
    end += length;
  }
  if (end !== bytes.length) throw new EntryBatchError('the entries do not add up to the length of their batch');
  return { group, term, first, count, time, size: bytes.length, bytes, location: null };
}

/**
 * Copies an entry batch into long-lived slab memory, unless it already has its own allocation. `group` lets all batches
 * of a log share one string.
 */
export function retainBatch(batch: EntryBatch, group = batch.group): EntryBatch {
  const { term, first, count, time, size, bytes, location } = batch;
  if (bytes === null || hasOwnAllocation(bytes)) return batch;
  const copy = allocateBatch(group, bytes.length);
  copy.set(bytes);
  return { group, term, first, count, time, size, bytes: copy, location };
}

/** Visits the entries `from` to `to`, each as a view of its kind byte and payload, with the batch's version. */
export function forEachEntry(
  bytes: Buffer,
  from: number,
  to: number,
  visit: (index: number, entry: Buffer, time: number, version: number) => void,
): void {
  const fieldsAt = fixedFieldsOffset(bytes);
  const first = readUint(bytes, fieldsAt + FIRST_INDEX_OFFSET, 6);
  const time = readUint(bytes, fieldsAt + TIME_OFFSET, 6);
  const version = readUint(bytes, fieldsAt + VERSION_OFFSET, 2);
  const count = readUint(bytes, fieldsAt + COUNT_OFFSET, 4);
  let lengthAt = fieldsAt + LENGTHS_OFFSET;
  let offset = lengthAt + 4 * count;
  const last = Math.min(to, first + count - 1);
  for (let index = first; index <= last; index++, lengthAt += 4) {
    const length = readUint(bytes, lengthAt, 4);
    if (index >= from) visit(index, bytes.subarray(offset, offset + length), time, version);
    offset += length;
  }
}

/** Returns the payload of an entry batch's only entry, if that entry is of the given kind and in memory. */
export function findSolePayload({ count, bytes }: EntryBatch, kind: number): Buffer | undefined {
  if (count !== 1 || bytes === null) return undefined;
  const kindAt = fixedFieldsOffset(bytes) + LENGTHS_OFFSET + 4;
  return bytes[kindAt] === kind ? bytes.subarray(kindAt + 1) : undefined;
}

/** Copies the entries `from` to `to` of an in-memory batch into a new batch. Returns `batch` for its full range. */
export function sliceBatch(batch: EntryBatch, from: number, to: number): EntryBatch {
  if (from === batch.first && to === lastIndexOf(batch)) return batch;
  const { bytes } = batch;
  if (bytes === null) throw new EntryBatchError('the entry batch is not in memory');
  const fieldsAt = fixedFieldsOffset(bytes);
  const lengthsAt = fieldsAt + LENGTHS_OFFSET + 4 * (from - batch.first);
  const count = to - from + 1;
  let bodyAt = fieldsAt + LENGTHS_OFFSET + 4 * batch.count;
  let bodyBytes = 0;
  for (let offset = fieldsAt + LENGTHS_OFFSET; offset < lengthsAt; offset += 4) bodyAt += readUint(bytes, offset, 4);
  for (let i = 0; i < count; i++) bodyBytes += readUint(bytes, lengthsAt + 4 * i, 4);
  const sliced = allocateBatch(batch.group, fieldsAt + LENGTHS_OFFSET + 4 * count + bodyBytes);
  bytes.copy(sliced, 0, 0, fieldsAt + LENGTHS_OFFSET);
  writeUint(sliced, from, fieldsAt + FIRST_INDEX_OFFSET, 6);
  writeUint(sliced, count, fieldsAt + COUNT_OFFSET, 4);
  bytes.copy(sliced, fieldsAt + LENGTHS_OFFSET, lengthsAt, lengthsAt + 4 * count);
  bytes.copy(sliced, fieldsAt + LENGTHS_OFFSET + 4 * count, bodyAt, bodyAt + bodyBytes);
  return { ...batch, first: from, count, size: sliced.length, bytes: sliced, location: null };
}

function fixedFieldsOffset(bytes: Buffer): number {
  return 2 + (bytes[1] ?? 0);
}
