/**
 * The format of the log: batches of records. All numbers are big-endian. One write and one sync make a batch durable. It starts at a sector and fills whole
 * sectors, with zeros behind its last record:
 *
 *   u32 "CBAT" · u32 bytes of records · u32 number of records · u32 sectors of this batch that are all zero · u48 number of the
 *   batch, counted from 1 through all segments · u16 0 · u32 crc of the head up to here · the records
 *
 * A record:
 *
 *   u32 crc of the rest of the record · u8 kind · u8 length of group · u16 0 · u32 length of body · group (UTF-8) · body
 *
 * The body of a hard state: u48 term, vote (UTF-8). Of a run: not interpreted here. Of a mark: u48 index. Of a start: u48 index, u48 term, u8 1 if entries
 * behind the index stay, else 0. The initial value of each crc depends on the place in the log, so that bytes written to a wrong place never pass.
 *
 * Segments are full of zeros before they are used, and a disk writes each sector as a whole. So a batch that was cut short by a power cut has more zero sectors
 * than its head says. A batch that lacks no sector was written completely; if its checksums are wrong nevertheless, its bytes have changed since.
 */
import { crc32 } from 'node:zlib';

/** The bytes that a disk writes as a whole. Newer disks write more at once, which does no harm. */
export const SECTOR_BYTES = 512;

/** Kinds of records. Numbers are never used twice. */
export const RECORD_KIND = { hardState: 1, entryBatch: 2, endMarker: 3, start: 4 } as const;

/** Term and vote of a group: they have to be durable before a vote or an entry of that term leaves the node. */
export interface GroupHardState {
  readonly group: string;
  /** 0 to 2^48 - 1. */
  readonly term: number;
  /** '' when there is no vote in `term`. */
  readonly vote: string;
}

/** What the log needs to know of a run. */
export interface EntryBatchHeader {
  readonly group: string;
  /** Index of the first entry. */
  readonly first: number;
  /** Number of entries, at least one. */
  readonly count: number;
  readonly term: number;
}

/** The last entry that a snapshot replaces in the log of a group. */
export interface StartRecord {
  readonly group: string;
  readonly index: number;
  readonly term: number;
}

/** What is appended together: after a crash all of it is there, or nothing. The parts take effect in this order. */
export interface WriteBatch {
  readonly hardStates: readonly GroupHardState[];
  /**
   * Removes entries of the group up to `index`, or all entries if the one at `index` does not have that term. The snapshot that replaces them has to be
   * durable.
   */
  readonly starts: readonly StartRecord[];
  /** Each run continues its group's log, or replaces it from the run's first entry on. */
  readonly entryBatches: readonly (EntryBatchHeader & { readonly bytes: Buffer })[];
}

/** Where the log of a group ended when a segment was begun: needed once older segments are removed. */
export interface EndMarker {
  readonly group: string;
  /** Index of the last entry. */
  readonly index: number;
}

/** A start, with its effect on the log that it is written to. */
export interface ResolvedStartRecord extends StartRecord {
  /** True when entries behind `index` stay. */
  readonly keepsSuffix: boolean;
}

/** A batch with what the log itself adds. */
export interface ResolvedWriteBatch extends WriteBatch {
  /** Only in the first batch of a segment: one mark for each group with entries. */
  readonly endMarkers: readonly EndMarker[];
  readonly starts: readonly ResolvedStartRecord[];
}

/** Where a record is. `length` covers the whole record: `recordOverhead` more than its body. */
export interface LogLocation {
  readonly segment: number;
  readonly offset: number;
  readonly length: number;
}

export interface WriteBatchHeader {
  /** Length of the whole batch in the file, a multiple of SECTOR_BYTES. */
  readonly length: number;
  /** Bytes of records. */
  readonly payload_bytes: number;
  readonly recordCount: number;
  readonly zero_sectors: number;
  readonly batchNumber: number;
}

/** A record whose checksum is right. `body` is a view. */
export interface LogRecord {
  readonly kind: number;
  readonly group: string;
  readonly body: Buffer;
  readonly location: LogLocation;
}

const BATCH_MAGIC = 0x43424154;
const BATCH_HEADER_BYTES = 28;
const RECORD_HEADER_BYTES = 12;
const TERM_BYTES = 6;
const INDEX_BYTES = 6;
const START_BODY_BYTES = INDEX_BYTES + TERM_BYTES + 1;
const ZEROS = Buffer.alloc(1 << 20);

/** Bytes of a record besides its body. */
function recordOverhead(group: string): number {
  return RECORD_HEADER_BYTES + Buffer.byteLength(group);
}

/** Length of a batch in the file, a multiple of SECTOR_BYTES. */
export function writeBatchLength(batch: ResolvedWriteBatch): number {
  let length = BATCH_HEADER_BYTES;
  for (const { group, vote } of batch.hardStates)
    length += recordOverhead(group) + TERM_BYTES + Buffer.byteLength(vote);
  for (const { group } of batch.endMarkers) length += recordOverhead(group) + INDEX_BYTES;
  for (const { group } of batch.starts) length += recordOverhead(group) + START_BODY_BYTES;
  for (const { group, bytes } of batch.entryBatches) length += recordOverhead(group) + bytes.length;
  return roundUpToSectors(length);
}

/** `bytes`, rounded up to whole sectors. */
export function roundUpToSectors(bytes: number): number {
  return Math.ceil(bytes / SECTOR_BYTES) * SECTOR_BYTES;
}

/** Encodes a batch for `offset` of `segment` into a buffer of exactly its length. Returns the places of its runs. */
export function encodeWriteBatch(
  target: Buffer,
  batch: ResolvedWriteBatch,
  batchNumber: number,
  segment: number,
  offset: number,
): LogLocation[] {
  let position = BATCH_HEADER_BYTES;
  let recordCount = 0;
  /** Writes a record. `fill` writes the body at the offset that it gets. */
  const addRecord = (kind: number, group: string, length: number, writeBody: (bodyAt: number) => void): LogLocation => {
    const start = position;
    const bodyAt = writeRecordHeader(target, start, kind, group, length);
    writeBody(bodyAt);
    position = bodyAt + length;
    target.writeUInt32BE(crc32(target.subarray(start + 4, position), crcSeed(segment, offset + start)), start);
    recordCount++;
    return { segment, offset: offset + start, length: position - start };
  };
  for (const { group, term, vote } of batch.hardStates)
    addRecord(RECORD_KIND.hardState, group, TERM_BYTES + Buffer.byteLength(vote), (bodyAt) =>
      target.write(vote, target.writeUIntBE(term, bodyAt, TERM_BYTES)),
    );
  for (const { group, index } of batch.endMarkers)
    addRecord(RECORD_KIND.endMarker, group, INDEX_BYTES, (bodyAt) => target.writeUIntBE(index, bodyAt, INDEX_BYTES));
  for (const { group, index, term, keepsSuffix } of batch.starts)
    addRecord(RECORD_KIND.start, group, START_BODY_BYTES, (bodyAt) => {
      const flagAt = target.writeUIntBE(term, target.writeUIntBE(index, bodyAt, INDEX_BYTES), TERM_BYTES);
      target.writeUInt8(keepsSuffix ? 1 : 0, flagAt);
    });
  const locations = batch.entryBatches.map(({ group, bytes }) =>
    addRecord(RECORD_KIND.entryBatch, group, bytes.length, (bodyAt) => bytes.copy(target, bodyAt)),
  );
  target.fill(0, position);
  target.writeUInt32BE(BATCH_MAGIC, 0);
  target.writeUInt32BE(position - BATCH_HEADER_BYTES, 4);
  target.writeUInt32BE(recordCount, 8);
  target.writeUInt32BE(countZeroSectors(target), 12);
  target.writeUIntBE(batchNumber, 16, 6);
  target.writeUInt16BE(0, 22);
  target.writeUInt32BE(
    crc32(target.subarray(0, BATCH_HEADER_BYTES - 4), crcSeed(segment, offset)),
    BATCH_HEADER_BYTES - 4,
  );
  return locations;
}

/** The head of the batch at `offset` of `segment`; null when there is none. `bytes` holds its first sector or more. */
export function decodeBatchHeader(bytes: Buffer, segment: number, offset: number): WriteBatchHeader | null {
  if (bytes.readUInt32BE(0) !== BATCH_MAGIC) return null;
  const crc = crc32(bytes.subarray(0, BATCH_HEADER_BYTES - 4), crcSeed(segment, offset));
  if (bytes.readUInt32BE(BATCH_HEADER_BYTES - 4) !== crc) return null;
  const payload_bytes = bytes.readUInt32BE(4);
  return {
    length: roundUpToSectors(BATCH_HEADER_BYTES + payload_bytes),
    payload_bytes,
    recordCount: bytes.readUInt32BE(8),
    zero_sectors: bytes.readUInt32BE(12),
    batchNumber: bytes.readUIntBE(16, 6),
  };
}

/** The records of a whole batch; or, as a number, where in the batch the first damage is. Every byte of the batch is checked. */
export function decodeRecords(
  bytes: Buffer,
  header: WriteBatchHeader,
  segment: number,
  offset: number,
): LogRecord[] | number {
  const records: LogRecord[] = [];
  const end = BATCH_HEADER_BYTES + header.payload_bytes;
  let position = BATCH_HEADER_BYTES;
  while (position < end) {
    const record = decodeRecord(bytes.subarray(position, end), segment, offset + position);
    if (record === null) return position;
    records.push(record);
    position += record.location.length;
  }
  if (records.length !== header.recordCount) return 0;
  return isAllZero(bytes.subarray(end)) ? records : end;
}

/** The record at the beginning of `bytes`, which are from `offset` of `segment`; null when it is damaged or there is none. */
export function decodeRecord(bytes: Buffer, segment: number, offset: number): LogRecord | null {
  if (bytes.length < RECORD_HEADER_BYTES) return null;
  const groupEnd = RECORD_HEADER_BYTES + (bytes[5] ?? 0);
  const length = groupEnd + bytes.readUInt32BE(8);
  if (length > bytes.length) return null;
  if (bytes.readUInt32BE(0) !== crc32(bytes.subarray(4, length), crcSeed(segment, offset))) return null;
  return {
    kind: bytes[4] ?? 0,
    group: bytes.toString('utf8', RECORD_HEADER_BYTES, groupEnd),
    body: bytes.subarray(groupEnd, length),
    location: { segment, offset, length },
  };
}

/** The hard state in a record of that kind. */
export function decodeHardState({ group, body }: LogRecord): GroupHardState {
  return { group, term: body.readUIntBE(0, TERM_BYTES), vote: body.toString('utf8', TERM_BYTES) };
}

/** The mark in a record of that kind. */
export function decodeEndMarker({ group, body }: LogRecord): EndMarker {
  return { group, index: body.readUIntBE(0, INDEX_BYTES) };
}

/** The start in a record of that kind. */
export function decodeStartRecord({ group, body }: LogRecord): ResolvedStartRecord {
  const index = body.readUIntBE(0, INDEX_BYTES);
  const term = body.readUIntBE(INDEX_BYTES, TERM_BYTES);
  return { group, index, term, keepsSuffix: body[INDEX_BYTES + TERM_BYTES] === 1 };
}

/** How many sectors of `bytes` are all zero. */
export function countZeroSectors(bytes: Buffer): number {
  let count = 0;
  for (let position = 0; position < bytes.length; position += SECTOR_BYTES)
    if (isAllZero(bytes, position, position + SECTOR_BYTES)) count++;
  return count;
}

/** True when `bytes` from `from` to `to` are all zero. */
export function isAllZero(bytes: Buffer, from = 0, to = bytes.length): boolean {
  for (let position = from; position < to; position += ZEROS.length) {
    // Most other sectors do not begin with a zero.
    if (bytes[position] !== 0) return false;
    const end = Math.min(position + ZEROS.length, to);
    if (bytes.compare(ZEROS, 0, end - position, position, end) !== 0) return false;
  }
  return true;
}

/** Zeros to write, at most 1 MiB. Not to be changed. */
export function zeros(length: number): Buffer {
  return ZEROS.subarray(0, length);
}

/** The initial value of a crc: different for any two places of one segment, and for the same offset of any two segments. */
function crcSeed(segment: number, offset: number): number {
  return (Math.imul(segment, 0x9e3779b1) + offset) >>> 0;
}

/** Writes the head of a record except its crc, and the group. Returns where the body goes. */
function writeRecordHeader(target: Buffer, position: number, kind: number, group: string, length: number): number {
  const groupLength = target.write(group, position + RECORD_HEADER_BYTES);
  target[position + 4] = kind;
  target[position + 5] = groupLength;
  target.writeUInt16BE(0, position + 6);
  target.writeUInt32BE(length, position + 8);
  return position + RECORD_HEADER_BYTES + groupLength;
}
