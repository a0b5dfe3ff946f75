/**
 * A run: consecutive entries of one group and one term, encoded once by the leader. The same bytes are the record in every log and the body of append messages.
 *
 *   u8 format (1) · u8 length of group · group (latin1) · u48 term · u48 first index · u48 cluster time · u16 version of the entries ·
 *   u32 count · count x u32 entry length · the entries: u8 kind, payload
 */
import { allocateBatch, hasOwnAllocation } from './run-memory.js';
import type { GroupId, Proposal } from './types.js';

/** A run whose bytes may be in memory (`bytes`), on disk (`place`), or both. Only the log that holds the run changes it. */
export interface EntryBatch {
  readonly group: GroupId;
  readonly term: number;
  /** Index of the first entry. */
  readonly first: number;
  /** Number of entries, at least one. Becomes less when the log is cut in the middle of the run. */
  count: number;
  /** Cluster time at which the leader made the run, ms. */
  readonly time: number;
  /** Length of the encoded run. If it was cut while not in memory, the length before the cut. */
  size: number;
  /** null when the run is not in memory. */
  bytes: Buffer | null;
  /**
   * Where storage has the run, in a form that only storage knows; null until it is durable. The record there may have more entries, if the run was cut since.
   */
  location: unknown;
}

/** Thrown for bytes that are no run. */
export class EntryBatchError extends Error {
  override readonly name = 'EntryBatchError';
}

const BATCH_FORMAT = 1;
/**
 * The newest version of entries that the state machines of this release understand. A run names the oldest version that has all of its entries: so a node that
 * does not know the version refuses the run, instead of applying it differently.
 */
export const ENTRIES_VERSION = 4;

// Offsets from the end of the group's name.
const TERM_OFFSET = 0;
const FIRST_OFFSET = 6;
const TIME_OFFSET = 12;
const VERSION_OFFSET = 18;
const COUNT_OFFSET = 20;
const LENGTHS_OFFSET = 24;
/** Bytes of the smallest head. */
const HEADER_BYTES_MIN = 2 + LENGTHS_OFFSET;

/** Index of the last entry. */
export function lastIndexOf(batch: EntryBatch): number {
  return batch.first + batch.count - 1;
}

/** Encodes entries as a run. There must be at least one. */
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
  bytes.write(group, 2, 'latin1');
  bytes.writeUIntBE(term, fieldsAt + TERM_OFFSET, 6);
  bytes.writeUIntBE(first, fieldsAt + FIRST_OFFSET, 6);
  bytes.writeUIntBE(time, fieldsAt + TIME_OFFSET, 6);
  bytes.writeUInt16BE(batchVersion, fieldsAt + VERSION_OFFSET);
  bytes.writeUInt32BE(count, fieldsAt + COUNT_OFFSET);
  let offset = fieldsAt + LENGTHS_OFFSET;
  for (const entry of entries) offset = bytes.writeUInt32BE(1 + entry.payload.length, offset);
  for (const entry of entries) {
    bytes[offset++] = entry.kind;
    offset += entry.payload.copy(bytes, offset);
  }
  return { group, term, first, count, time, size, bytes, location: null };
}

/** Reads a run's head and checks its shape. The result refers to `bytes`. @throws RunError when they are no run */
export function decodeEntryBatch(bytes: Buffer): EntryBatch {
  if (bytes.length < HEADER_BYTES_MIN) throw new EntryBatchError('the entry batch is shorter than the minimum header');
  if (bytes[0] !== BATCH_FORMAT)
    throw new EntryBatchError(`unknown entry batch format ${bytes[0]}; run the same version of Concord on all nodes`);
  const fieldsAt = fixedFieldsOffset(bytes);
  let offset = fieldsAt + LENGTHS_OFFSET;
  if (bytes.length < offset) throw new EntryBatchError('the entry batch is shorter than its header');
  const group = bytes.toString('latin1', 2, fieldsAt);
  const term = bytes.readUIntBE(fieldsAt + TERM_OFFSET, 6);
  const first = bytes.readUIntBE(fieldsAt + FIRST_OFFSET, 6);
  const time = bytes.readUIntBE(fieldsAt + TIME_OFFSET, 6);
  const version = bytes.readUInt16BE(fieldsAt + VERSION_OFFSET);
  const count = bytes.readUInt32BE(fieldsAt + COUNT_OFFSET);
  if (version > ENTRIES_VERSION)
    throw new EntryBatchError(`log entries of version ${version} are not supported; run a newer version of Concord`);
  if (count === 0 || first === 0 || term === 0)
    throw new EntryBatchError('the entry batch has no entries, index or term');
  if (count > (bytes.length - offset) / 5)
    throw new EntryBatchError('the entry batch claims more entries than fit in it');
  let end = offset + 4 * count;
  for (let i = 0; i < count; i++, offset += 4) {
    const length = bytes.readUInt32BE(offset);
    if (length === 0) throw new EntryBatchError('the entry batch contains an empty entry');
    end += length;
  }
  if (end !== bytes.length) throw new EntryBatchError('the entries do not add up to the length of their batch');
  return { group, term, first, count, time, size: bytes.length, bytes, location: null };
}

/** Copies a run that is to be kept into memory for runs, unless it has memory of its own. */
export function retainBatch(batch: EntryBatch): EntryBatch {
  const { bytes } = batch;
  if (bytes === null || hasOwnAllocation(bytes)) return batch;
  const copy = allocateBatch(batch.group, bytes.length);
  bytes.copy(copy);
  return { ...batch, bytes: copy };
}

/** Calls `visit` with each entry from index `from` to `to`: its kind byte and payload, as a view into the run. `version` is that of all entries of the run. */
export function forEachEntry(
  bytes: Buffer,
  from: number,
  to: number,
  visit: (index: number, entry: Buffer, time: number, version: number) => void,
): void {
  const fieldsAt = fixedFieldsOffset(bytes);
  const first = bytes.readUIntBE(fieldsAt + FIRST_OFFSET, 6);
  const time = bytes.readUIntBE(fieldsAt + TIME_OFFSET, 6);
  const version = bytes.readUInt16BE(fieldsAt + VERSION_OFFSET);
  const count = bytes.readUInt32BE(fieldsAt + COUNT_OFFSET);
  let lengthAt = fieldsAt + LENGTHS_OFFSET;
  let offset = lengthAt + 4 * count;
  const last = Math.min(to, first + count - 1);
  for (let index = first; index <= last; index++, lengthAt += 4) {
    const length = bytes.readUInt32BE(lengthAt);
    if (index >= from) visit(index, bytes.subarray(offset, offset + length), time, version);
    offset += length;
  }
}

/** The first entry of a run: kind byte and payload. */
export function firstEntry(bytes: Buffer): Buffer {
  const fieldsAt = fixedFieldsOffset(bytes);
  const offset = fieldsAt + LENGTHS_OFFSET + 4 * bytes.readUInt32BE(fieldsAt + COUNT_OFFSET);
  return bytes.subarray(offset, offset + bytes.readUInt32BE(fieldsAt + LENGTHS_OFFSET));
}

/** The part of a run from index `from` to `to`, with bytes of its own; the run itself when that is all of it. The run has to be in memory. */
export function sliceBatch(batch: EntryBatch, from: number, to: number): EntryBatch {
  if (from === batch.first && to === lastIndexOf(batch)) return batch;
  const { bytes } = batch;
  if (bytes === null) throw new EntryBatchError('the entry batch is not in memory');
  const fieldsAt = fixedFieldsOffset(bytes);
  const lengthsAt = fieldsAt + LENGTHS_OFFSET + 4 * (from - batch.first);
  const count = to - from + 1;
  let bodyAt = fieldsAt + LENGTHS_OFFSET + 4 * batch.count;
  let bodyBytes = 0;
  for (let offset = fieldsAt + LENGTHS_OFFSET; offset < lengthsAt; offset += 4) bodyAt += bytes.readUInt32BE(offset);
  for (let i = 0; i < count; i++) bodyBytes += bytes.readUInt32BE(lengthsAt + 4 * i);
  const sliced = allocateBatch(batch.group, fieldsAt + LENGTHS_OFFSET + 4 * count + bodyBytes);
  bytes.copy(sliced, 0, 0, fieldsAt + LENGTHS_OFFSET);
  sliced.writeUIntBE(from, fieldsAt + FIRST_OFFSET, 6);
  sliced.writeUInt32BE(count, fieldsAt + COUNT_OFFSET);
  bytes.copy(sliced, fieldsAt + LENGTHS_OFFSET, lengthsAt, lengthsAt + 4 * count);
  bytes.copy(sliced, fieldsAt + LENGTHS_OFFSET + 4 * count, bodyAt, bodyAt + bodyBytes);
  return { ...batch, first: from, count, size: sliced.length, bytes: sliced, location: null };
}

// Where the fixed fields begin.
function fixedFieldsOffset(bytes: Buffer): number {
  return 2 + (bytes[1] ?? 0);
}
