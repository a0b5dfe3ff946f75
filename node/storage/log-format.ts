/**
 * The format of the write-ahead log: write batches of records, with big-endian numbers. One write and one sync make a
 * batch durable. A batch starts at a sector boundary and is padded with zeros to whole sectors:
 *
 *   u32 "CBAT" · u32 bytes of records · u32 number of records · u32 number of all-zero sectors in this batch ·
 *   u48 batch number, counted from 1 across segments · u16 0 · u32 CRC of the header so far · the records
 *
 * A record:
 *
 *   u32 CRC of the rest · u8 kind · u8 length of group · u16 0 · u32 length of body · group (UTF-8) · body
 *
 * Bodies by kind. Hard state: u48 term, vote (UTF-8). Entry batch: opaque. End marker: u48 index. Start: u48 index, u48
 * term, u8 1 if later entries are kept, else 0. Each CRC is seeded with its location, to detect misdirected writes.
 *
 * Segments are zero-filled before use, and a disk writes each sector atomically. A batch that a power failure has torn
 * therefore has more zero sectors than its header states. A batch with no missing sector was written completely, so a
 * wrong checksum means that it was corrupted later.
 */
import { crc32 } from 'node:zlib';
import { readUint, writeUint } from '../raft/big-endian.js';

/** The unit that a disk writes atomically. Newer disks have larger sectors, which is harmless. */
export const SECTOR_BYTES = 512;

/** These numbers are stored on disk and must never be reused. */
export const RECORD_KIND = { hardState: 1, entryBatch: 2, endMarker: 3, start: 4 } as const;

/** A Raft group's term and vote. They must be durable before the node sends a vote or an entry of that term. */
export interface GroupHardState {
  readonly group: string;
  /** The Raft term, from 0 to 2^48 - 1. */
  readonly term: number;
  /** The candidate that this node voted for in `term`, or ''. */
  readonly vote: string;
}

export interface EntryBatchHeader {
  readonly group: string;
  readonly first: number;
  /** Number of entries, at least one. */
  readonly count: number;
  readonly term: number;
}

/** Restarts a Raft group's log after the last entry that a snapshot replaces. */
export interface LogStartRecord {
  readonly group: string;
  readonly index: number;
  readonly term: number;
}

/** Records that are appended atomically. They take effect in the order of these fields. */
export interface WriteBatch {
  readonly hardStates: readonly GroupHardState[];
  /** Start records of durable snapshots. Each removes the entries up to its `index`, or all if the terms differ. */
  readonly starts: readonly LogStartRecord[];
  /** Each entry batch continues its group's log, or replaces the log from the batch's first index on. */
  readonly entryBatches: readonly (EntryBatchHeader & { readonly bytes: Buffer })[];
}

/** A Raft group's last log index when a segment began. Recovery needs it once older segments are deleted. */
export interface LogEndMarker {
  readonly group: string;
  readonly index: number;
}

/** A start record (which restarts a group's log after a snapshot), and whether it keeps the later entries. */
export interface ResolvedLogStart extends LogStartRecord {
  readonly keepsSuffix: boolean;
}

/** A write batch with the records that the write-ahead log itself adds. */
export interface ResolvedWriteBatch extends WriteBatch {
  /** In the first write batch of a segment, one end marker per Raft group that has entries. Otherwise empty. */
  readonly endMarkers: readonly LogEndMarker[];
  readonly starts: readonly ResolvedLogStart[];
}

/** The position of a record in the write-ahead log. `length` includes the record's header and group name. */
export interface LogLocation {
  readonly segment: number;
  readonly offset: number;
  readonly length: number;
}

export interface WriteBatchHeader {
  /** Length of the whole write batch on disk, a multiple of `SECTOR_BYTES`. */
  readonly length: number;
  readonly payload_bytes: number;
  readonly recordCount: number;
  readonly zero_sectors: number;
  readonly batchNumber: number;
}

/** A record with a valid checksum. `body` is a view into the read buffer. */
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
const START_RECORD_BODY_BYTES = INDEX_BYTES + TERM_BYTES + 1;
const ZEROS = Buffer.alloc(1 << 20);

/** A node has few Raft groups, and every record names one. */
const encodedGroups = new Map<string, Buffer>();

function encodeGroup(group: string): Buffer {
  if (!encodedGroups.has(group)) encodedGroups.set(group, Buffer.alloc(Buffer.byteLength(group), group));
  return encodedGroups.get(group) as Buffer;
}

function recordOverhead(group: string): number {
  return RECORD_HEADER_BYTES + encodeGroup(group).length;
}

/** Returns the length of a write batch on disk, a multiple of `SECTOR_BYTES`. */
export function writeBatchLength(batch: ResolvedWriteBatch): number {
  let length = BATCH_HEADER_BYTES;
  for (const { group, vote } of batch.hardStates)
    length += recordOverhead(group) + TERM_BYTES + Buffer.byteLength(vote);
  for (const { group } of batch.endMarkers) length += recordOverhead(group) + INDEX_BYTES;
  for (const { group } of batch.starts) length += recordOverhead(group) + START_RECORD_BODY_BYTES;
  for (const { group, bytes } of batch.entryBatches) length += recordOverhead(group) + bytes.length;
  return roundUpToSectors(length);
}

export function roundUpToSectors(bytes: number): number {
  return Math.ceil(bytes / SECTOR_BYTES) * SECTOR_BYTES;
}

/** Encodes a write batch into a buffer of exactly its length. Returns the locations of its entry batches. */
export function encodeWriteBatch(
  target: Buffer,
  batch: ResolvedWriteBatch,
  batchNumber: number,
  segment: number,
  offset: number,
): LogLocation[] {
  let position = BATCH_HEADER_BYTES;
  let recordCount = 0;
  const addRecord = (kind: number, group: string, length: number, writeBody: (bodyAt: number) => void): LogLocation => {
    const start = position;
    const bodyAt = writeRecordHeader(target, start, kind, group, length);
    writeBody(bodyAt);
    position = bodyAt + length;
    writeUint(target, crc32(target.subarray(start + 4, position), crcSeed(segment, offset + start)), start, 4);
    recordCount++;
    return { segment, offset: offset + start, length: position - start };
  };
  for (const { group, term, vote } of batch.hardStates)
    addRecord(RECORD_KIND.hardState, group, TERM_BYTES + Buffer.byteLength(vote), (bodyAt) =>
      target.write(vote, writeUint(target, term, bodyAt, TERM_BYTES)),
    );
  for (const { group, index } of batch.endMarkers)
    addRecord(RECORD_KIND.endMarker, group, INDEX_BYTES, (bodyAt) => writeUint(target, index, bodyAt, INDEX_BYTES));
  for (const { group, index, term, keepsSuffix } of batch.starts)
    addRecord(RECORD_KIND.start, group, START_RECORD_BODY_BYTES, (bodyAt) => {
      const flagAt = writeUint(target, term, writeUint(target, index, bodyAt, INDEX_BYTES), TERM_BYTES);
      target.writeUInt8(keepsSuffix ? 1 : 0, flagAt);
    });
  const locations = batch.entryBatches.map(({ group, bytes }) =>
    addRecord(RECORD_KIND.entryBatch, group, bytes.length, (bodyAt) => target.set(bytes, bodyAt)),
  );
  target.fill(0, position);
  writeUint(target, BATCH_MAGIC, 0, 4);
  writeUint(target, position - BATCH_HEADER_BYTES, 4, 4);
  writeUint(target, recordCount, 8, 4);
  writeUint(target, countZeroSectors(target), 12, 4);
  writeUint(target, batchNumber, 16, 6);
  writeUint(target, 0, 22, 2);
  writeUint(
    target,
    crc32(target.subarray(0, BATCH_HEADER_BYTES - 4), crcSeed(segment, offset)),
    BATCH_HEADER_BYTES - 4,
    4,
  );
  return locations;
}

/** Returns null if there is no valid header. `bytes` must contain at least the batch's first sector. */
export function decodeBatchHeader(bytes: Buffer, segment: number, offset: number): WriteBatchHeader | null {
  if (readUint(bytes, 0, 4) !== BATCH_MAGIC) return null;
  const crc = crc32(bytes.subarray(0, BATCH_HEADER_BYTES - 4), crcSeed(segment, offset));
  if (readUint(bytes, BATCH_HEADER_BYTES - 4, 4) !== crc) return null;
  const payload_bytes = readUint(bytes, 4, 4);
  return {
    length: roundUpToSectors(BATCH_HEADER_BYTES + payload_bytes),
    payload_bytes,
    recordCount: readUint(bytes, 8, 4),
    zero_sectors: readUint(bytes, 12, 4),
    batchNumber: readUint(bytes, 16, 6),
  };
}

/** Verifies every byte of a write batch. Returns its records, or the offset in it of the first corruption. */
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

/** Decodes the record at the start of `bytes`, read from `offset` of `segment`. Null if corrupt or missing. */
export function decodeRecord(bytes: Buffer, segment: number, offset: number): LogRecord | null {
  if (bytes.length < RECORD_HEADER_BYTES) return null;
  const groupEnd = RECORD_HEADER_BYTES + (bytes[5] ?? 0);
  const length = groupEnd + readUint(bytes, 8, 4);
  if (length > bytes.length) return null;
  if (readUint(bytes, 0, 4) !== crc32(bytes.subarray(4, length), crcSeed(segment, offset))) return null;
  return {
    kind: bytes[4] ?? 0,
    group: bytes.toString('utf8', RECORD_HEADER_BYTES, groupEnd),
    body: bytes.subarray(groupEnd, length),
    location: { segment, offset, length },
  };
}

export function decodeHardState({ group, body }: LogRecord): GroupHardState {
  return { group, term: readUint(body, 0, TERM_BYTES), vote: body.toString('utf8', TERM_BYTES) };
}

export function decodeEndMarker({ group, body }: LogRecord): LogEndMarker {
  return { group, index: readUint(body, 0, INDEX_BYTES) };
}

export function decodeStartRecord({ group, body }: LogRecord): ResolvedLogStart {
  const index = readUint(body, 0, INDEX_BYTES);
  const term = readUint(body, INDEX_BYTES, TERM_BYTES);
  return { group, index, term, keepsSuffix: body[INDEX_BYTES + TERM_BYTES] === 1 };
}

export function countZeroSectors(bytes: Buffer): number {
  let count = 0;
  for (let position = 0; position < bytes.length; position += SECTOR_BYTES)
    if (isAllZero(bytes, position, position + SECTOR_BYTES)) count++;
  return count;
}

export function isAllZero(bytes: Buffer, from = 0, to = bytes.length): boolean {
  for (let position = from; position < to; position += ZEROS.length) {
    // Fast path: most non-zero sectors begin with a non-zero byte.
    if (bytes[position] !== 0) return false;
    const end = Math.min(position + ZEROS.length, to);
    if (bytes.compare(ZEROS, 0, end - position, position, end) !== 0) return false;
  }
  return true;
}

/** Returns up to 1 MiB of zeros from a shared buffer, which must not be modified. */
export function sharedZeros(length: number): Buffer {
  return ZEROS.subarray(0, length);
}

/** The CRC seed differs between any two offsets of a segment, and between any two segments at the same offset. */
function crcSeed(segment: number, offset: number): number {
  return (Math.imul(segment, 0x9e3779b1) + offset) >>> 0;
}

/** Writes a record's header, except its CRC, and the group name. Returns the offset of the body. */
function writeRecordHeader(target: Buffer, position: number, kind: number, group: string, length: number): number {
  const name = encodeGroup(group);
  target.set(name, position + RECORD_HEADER_BYTES);
  target[position + 4] = kind;
  target[position + 5] = name.length;
  writeUint(target, 0, position + 6, 2);
  writeUint(target, length, position + 8, 4);
  return position + RECORD_HEADER_BYTES + name.length;
}
