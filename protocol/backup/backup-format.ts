/**
 * The backup file format: a header, records, and a final hash of all preceding bytes, so that a truncated backup is
 * always detected. Integers are big-endian:
 *
 *   "CONCORDB" · u32 format version · records
 *   a record: u8 kind · u32 length of body · u32 CRC of kind and body · body
 *
 * The `cluster` record comes first. Each Raft group follows as a `group` record with its `rows`, the coordination group
 * last, then `end`. A shard that could not be read has a `missing` record instead. The `chunk` records of files come
 * before or after the coordination group. Readers ignore records of unknown kinds.
 */
import { createHash, type Hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { decode, encode } from '../encoding/codec.js';
import { text, tuple, u32, u53 } from '../encoding/fields.js';
import { ConcordError } from '../errors.js';
import { LIMITS } from '../limits.js';

export const RECORD_KIND = {
  /** MessagePack of [cluster identity, number of shards]. Releases up to 0.9.0 wrote `concord` for every cluster. */
  cluster: 1,
  /** MessagePack of [Raft group name, checkpoint metadata]. */
  group: 2,
  /** Packed rows of the preceding `group` record. A row can continue in the next record. */
  rows: 3,
  /** The bytes of a file chunk, which is identified by its SHA-256. */
  chunk: 4,
  /** The SHA-256 of all bytes before this record. */
  end: 5,
  /** MessagePack of [start time in Unix ms]. Absent in recovered backups and in backups of release 0.2.0. */
  date: 6,
  /** MessagePack of [name of a shard that the backup lacks]. */
  missing: 7,
  /** MessagePack of [name in the cluster's certificates and secrets]. Absent without TLS, and up to release 0.9.0. */
  tlsName: 8,
} as const;

export interface BackupRecord {
  readonly kind: number;
  readonly body: Buffer;
}

const MAGIC = Buffer.from('CONCORDB');
export const FORMAT_VERSION = 1;
const HEADER_BYTES = MAGIC.length + 4;
const RECORD_HEADER_BYTES = 9;
/** The length of the `end` record. Its hash distinguishes the backup from every other one. */
export const END_RECORD_BYTES = RECORD_HEADER_BYTES + 32;
/** This many bytes from the start of a backup include its `cluster` record. */
export const HEADER_READ_BYTES = 4096;
/** No record is larger than a frame, because all backup data arrived in frames. */
const BODY_BYTES_MAX = LIMITS.frame_bytes_max;

/** The magic numbers of compressed files, in hex, by the tool that decompresses them. */
const COMPRESSION_MAGIC = { gzip: '1f8b', zstd: '28b52ffd', xz: 'fd377a585a00' } as const;

const CLUSTER_RECORD_SCHEMA = tuple(text(LIMITS.name_length_max), u32);
const DATE_RECORD_SCHEMA = tuple(u53);
/** A DNS name has at most 253 characters. */
const TLS_NAME_SCHEMA = tuple(text(253));
const MISSING_SHARD_SCHEMA = tuple(text(LIMITS.group_length_max));

export interface BackupContents {
  /** ISO 8601. For a backup without a `date` record, the time of its newest entry; null if that is unknown too. */
  readonly date: string | null;
  readonly bytes: number;
  readonly shards: number;
  readonly queues: number;
  /** The number of queued messages, excluding dead letters. */
  readonly messages: number;
  readonly keys: number;
  readonly files: number;
  readonly users: number;
  readonly missing_shards: readonly string[];
  readonly missing_chunks: number;
  /** The number of files whose current version lacks a chunk. */
  readonly missing_files: number;
  readonly half_restored_queues: readonly string[];
  /** The identity of the cluster that the backup is of, or null if the backup does not identify its cluster. */
  readonly cluster: string | null;
}

/** Appended to the name of an incomplete backup. It is constant, so that repeated failures leave one file. */
export const INCOMPLETE_SUFFIX = '.incomplete';

/** The output of a failed `concord-node verify-backup`, and the details of a failed restore. */
export interface RestoreFailure {
  /** `archive`: the backup is invalid or incomplete. `space`: the disk is full. */
  readonly cause?: 'archive' | 'space';
  /** The error's message without the name of the backup. */
  readonly problem?: string;
}

/** The error for an invalid or incomplete backup. Its hint replaces the usual LOCAL_FILE hint about paths. */
export class ArchiveError extends ConcordError {
  readonly #hint: string;

  constructor(message: string, hint = 'A restore needs the complete, unchanged output of `concord backup`.') {
    super('LOCAL_FILE', message);
    this.#hint = hint;
  }

  override get hint(): string {
    return this.#hint;
  }
}

/** Encodes a backup. Write the results of `begin`, any number of `add` calls, and `end`, in that order. */
export class BackupWriter {
  readonly #hash: Hash = createHash('sha256');

  begin(cluster: string, shards: number): Buffer {
    const header = Buffer.alloc(HEADER_BYTES);
    MAGIC.copy(header);
    header.writeUInt32BE(FORMAT_VERSION, MAGIC.length);
    this.#hash.update(header);
    return Buffer.concat([header, this.add(RECORD_KIND.cluster, encode([cluster, shards]))]);
  }

  add(kind: number, body: Buffer): Buffer {
    const bytes = encodeRecord(kind, body);
    this.#hash.update(bytes);
    return bytes;
  }

  addDate(unix_ms: number): Buffer {
    return this.add(RECORD_KIND.date, encode([unix_ms]));
  }

  addTlsName(name: string): Buffer {
    return this.add(RECORD_KIND.tlsName, encode([name]));
  }

  addMissingShard(shard: string): Buffer {
    return this.add(RECORD_KIND.missing, encode([shard]));
  }

  end(): Buffer {
    return encodeRecord(RECORD_KIND.end, this.#hash.digest());
  }
}

/** Yields all records but `end`. @throws ConcordError LOCAL_FILE for truncated, corrupt or trailing data */
export async function* readBackupRecords(source: AsyncIterable<Buffer>): AsyncGenerator<BackupRecord, void, undefined> {
  const input = new ByteStreamReader(source);
  const hash = createHash('sha256');
  const header = await input.read(HEADER_BYTES);
  if (!hasBackupMagic(header)) throw invalidArchive(describeOtherFormat(header));
  const version = header.readUInt32BE(MAGIC.length);
  if (version !== FORMAT_VERSION)
    throw invalidArchive(
      `has format version ${version}, but this release reads version ${FORMAT_VERSION}: use a newer release of Concord`,
    );
  hash.update(header);
  for (;;) {
    const recordHeader = await input.read(RECORD_HEADER_BYTES);
    const kind = recordHeader.readUInt8(0);
    const length = recordHeader.readUInt32BE(1);
    if (length > BODY_BYTES_MAX) throw invalidArchive('is corrupt: a record exceeds the maximum length');
    const body = await input.read(length);
    if (recordHeader.readUInt32BE(5) !== crcOf(kind, body))
      throw invalidArchive('is corrupt: a record fails its checksum');
    if (kind === RECORD_KIND.end) {
      if (!hash.digest().equals(body) || !(await input.isAtEnd()))
        throw invalidArchive('is corrupt: its final checksum does not match, or data follows its end');
      return;
    }
    hash.update(recordHeader).update(body);
    yield { kind, body };
  }
}

export function decodeClusterRecord({ kind, body }: BackupRecord): {
  readonly cluster: string;
  readonly shards: number;
} {
  if (kind !== RECORD_KIND.cluster) throw invalidArchive('is corrupt: its first record does not describe a cluster');
  const [cluster, shards] = CLUSTER_RECORD_SCHEMA.check(decode(body));
  return { cluster, shards };
}

/** True for a cluster's identity, which is its name, `#` and a digest. Backups up to release 0.9.0 have none. */
export function identifiesCluster(cluster: string): boolean {
  return cluster.includes('#');
}

/** Names the cluster of a backup, given the text of its `cluster` record. */
export function describeCluster(cluster: string): string {
  return identifiesCluster(cluster) ? `cluster ${cluster}` : 'an unidentified cluster';
}

/**
 * Protects `file`, whose first `HEADER_READ_BYTES` are `header`, from a backup of `cluster`. A file that is not a backup passes.
 * @throws ConcordError LOCAL_FILE if the file is a backup that is not provably of `cluster`
 */
export function checkSameCluster(file: string, header: Buffer, cluster: string): void {
  const other = readClusterName(header);
  if (!hasBackupMagic(header) || (identifiesCluster(other) && other === cluster)) return;
  const remedy = 'and is unchanged: move that file away, or choose another name';
  throw identifiesCluster(other)
    ? new ArchiveError(
        `${file} is a backup of another cluster (${other}, not ${cluster}), ${remedy}`,
        'No backup was saved. Check that the command selects the cluster that you meant. A restored cluster counts as another cluster.',
      )
    : new ArchiveError(
        `${file} is a backup that may be of another cluster, ${remedy}`,
        'No backup was saved. The file does not identify its cluster: it is corrupt, or from release 0.9.0 or earlier.',
      );
}

/** Returns '' unless `header` is the start of a backup with a readable first record. */
export function readClusterName(header: Buffer): string {
  if (!hasBackupMagic(header)) return '';
  try {
    const record = header.subarray(HEADER_BYTES);
    const body = record.subarray(RECORD_HEADER_BYTES, RECORD_HEADER_BYTES + record.readUInt32BE(1));
    return decodeClusterRecord({ kind: record.readUInt8(0), body }).cluster;
  } catch {
    return '';
  }
}

export function decodeStartTimeMs({ body }: BackupRecord): number {
  return DATE_RECORD_SCHEMA.check(decode(body))[0];
}

export function decodeTlsName({ body }: BackupRecord): string {
  return TLS_NAME_SCHEMA.check(decode(body))[0];
}

export function decodeMissingShard({ body }: BackupRecord): string {
  return MISSING_SHARD_SCHEMA.check(decode(body))[0];
}

function encodeRecord(kind: number, body: Buffer): Buffer {
  const header = Buffer.alloc(RECORD_HEADER_BYTES);
  header.writeUInt8(kind, 0);
  header.writeUInt32BE(body.length, 1);
  header.writeUInt32BE(crcOf(kind, body), 5);
  return Buffer.concat([header, body]);
}

function crcOf(kind: number, body: Buffer): number {
  return crc32(body, kind);
}

function describeOtherFormat(header: Buffer): string {
  const [tool] = Object.entries(COMPRESSION_MAGIC).find(([, magic]) => header.toString('hex').startsWith(magic)) ?? [];
  if (tool === undefined) return "does not have the format of Concord's backups";
  return `is compressed with ${tool}: pipe \`${tool} -dc FILE\` into this command, with - as the file name`;
}

function invalidArchive(problem: string): ConcordError {
  return new ArchiveError(`the backup ${problem}`);
}

class ByteStreamReader {
  readonly #source: AsyncIterator<Buffer>;
  #buffers: Buffer[] = [];
  #length = 0;

  constructor(source: AsyncIterable<Buffer>) {
    this.#source = source[Symbol.asyncIterator]();
  }

  async read(length: number): Promise<Buffer> {
    while (this.#length < length)
      if (!(await this.#fetchNext())) throw invalidArchive('is truncated: its end is missing');
    const buffered = this.#buffers.length === 1 ? (this.#buffers[0] as Buffer) : Buffer.concat(this.#buffers);
    this.#buffers = [buffered.subarray(length)];
    this.#length -= length;
    return buffered.subarray(0, length);
  }

  async isAtEnd(): Promise<boolean> {
    while (this.#length === 0) if (!(await this.#fetchNext())) return true;
    return false;
  }

  async #fetchNext(): Promise<boolean> {
    const { value, done } = await this.#source.next();
    if (done === true) return false;
    this.#buffers.push(value);
    this.#length += value.length;
    return true;
  }
}

export function hasBackupMagic(header: Buffer): boolean {
  return MAGIC.equals(header.subarray(0, MAGIC.length));
}
