/**
 * The format of a backup: a head, records, and at the end a hash of everything before it, so that half a backup never passes for a whole one. Numbers are
 * big-endian:
 *
 *   "CONCORDB" · u32 version of the format · records
 *   a record: u8 kind · u32 length of body · u32 crc of kind and body · body
 *
 * First comes the record `cluster`, then for each group one `group` with its `rows`, the coordinating group last, then the `chunk`s of files, then `end`.
 * A shard that could not be read has a `missing` record instead. Readers ignore records of unknown kinds.
 */
import { createHash, type Hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { decode, encode } from './codec.js';
import { ConcordError } from './errors.js';
import { text, tuple, u32, u53 } from './fields.js';
import { LIMITS } from './limits.js';

/** What a record holds. */
export const KIND = {
  /** MessagePack of [name, number of shards]. */
  cluster: 1,
  /** MessagePack of [name, head of its checkpoint]. */
  group: 2,
  /** Packed rows of the last group: a row may go on in the next record. */
  rows: 3,
  /** The bytes of a chunk. Their SHA-256 is its name. */
  chunk: 4,
  /** The SHA-256 of everything before this record. */
  end: 5,
  /** MessagePack of [when the backup began, ms since 1970]. Absent in recovered backups and in those of 0.2.0. */
  date: 6,
  /** MessagePack of [name of a shard that the backup lacks]. */
  missing: 7,
} as const;

export interface BackupRecord {
  readonly kind: number;
  readonly body: Buffer;
}

const MAGIC = Buffer.from('CONCORDB');
const VERSION = 1;
const HEAD_BYTES = MAGIC.length + 4;
const RECORD_HEAD_BYTES = 9;
/** Everything in a backup came in frames. */
const BODY_BYTES_MAX = LIMITS.frame_bytes_max;

/** The first bytes of compressed files, in hex, by the program that decompresses them. */
const COMPRESSED = { gzip: '1f8b', zstd: '28b52ffd', xz: 'fd377a585a00' } as const;

const CLUSTER = tuple(text(LIMITS.name_length_max), u32);
const DATE = tuple(u53);
const MISSING = tuple(text(LIMITS.group_length_max));

/** What a trial restore found in a backup. */
export interface BackupContents {
  /** ISO 8601. For a backup without a `date` record, the date of its newest entry; null if that is unknown too. */
  readonly date: string | null;
  readonly bytes: number;
  readonly shards: number;
  readonly queues: number;
  /** Excludes dead letters. */
  readonly messages: number;
  readonly keys: number;
  readonly files: number;
  readonly users: number;
  readonly missing_shards: readonly string[];
  readonly missing_chunks: number;
}

/** The start of every message about an invalid archive. */
export const ARCHIVE_FAULT = 'the backup ';

/** An invalid or incomplete archive. The usual hint of LOCAL_FILE, about names and permissions, does not apply. */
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

/** Makes the bytes of a backup, to be written in this order: `begin`, any number of `add`, `end`. */
export class BackupWriter {
  readonly #hash: Hash = createHash('sha256');

  begin(cluster: string, shards: number): Buffer {
    const head = Buffer.alloc(HEAD_BYTES);
    MAGIC.copy(head);
    head.writeUInt32BE(VERSION, MAGIC.length);
    this.#hash.update(head);
    return Buffer.concat([head, this.add(KIND.cluster, encode([cluster, shards]))]);
  }

  add(kind: number, body: Buffer): Buffer {
    const bytes = recordOf(kind, body);
    this.#hash.update(bytes);
    return bytes;
  }

  /** `time`: ms since 1970. */
  addDate(time: number): Buffer {
    return this.add(KIND.date, encode([time]));
  }

  addMissing(shard: string): Buffer {
    return this.add(KIND.missing, encode([shard]));
  }

  end(): Buffer {
    return recordOf(KIND.end, this.#hash.digest());
  }
}

/** The records of a backup but for the last one, which is checked. @throws ConcordError LOCAL_FILE when anything is missing, damaged or too much */
export async function* backupRecords(pieces: AsyncIterable<Buffer>): AsyncGenerator<BackupRecord, void, undefined> {
  const bytes = new Taker(pieces);
  const hash = createHash('sha256');
  const head = await bytes.take(HEAD_BYTES);
  if (!isBackup(head)) throw unfit(describeForeign(head));
  const version = head.readUInt32BE(MAGIC.length);
  if (version !== VERSION)
    throw unfit(
      `has format version ${version}, but this release reads version ${VERSION}: use a newer release of Concord`,
    );
  hash.update(head);
  for (;;) {
    const about = await bytes.take(RECORD_HEAD_BYTES);
    const kind = about.readUInt8(0);
    const length = about.readUInt32BE(1);
    if (length > BODY_BYTES_MAX) throw unfit('is corrupt: a record exceeds the maximum length');
    const body = await bytes.take(length);
    if (about.readUInt32BE(5) !== crcOf(kind, body)) throw unfit('is corrupt: a record fails its checksum');
    if (kind === KIND.end) {
      if (!hash.digest().equals(body) || !(await bytes.isOver()))
        throw unfit('is corrupt: its final checksum does not match, or data follows its end');
      return;
    }
    hash.update(about).update(body);
    yield { kind, body };
  }
}

/** What the first record says. */
export function clusterIn({ kind, body }: BackupRecord): { readonly cluster: string; readonly shards: number } {
  if (kind !== KIND.cluster) throw unfit('is corrupt: its first record does not describe a cluster');
  const [cluster, shards] = CLUSTER.check(decode(body));
  return { cluster, shards };
}

/** The time in a `date` record, ms since 1970. */
export function decodeDate({ body }: BackupRecord): number {
  return DATE.check(decode(body))[0];
}

/** The shard that a `missing` record names. */
export function decodeMissing({ body }: BackupRecord): string {
  return MISSING.check(decode(body))[0];
}

function recordOf(kind: number, body: Buffer): Buffer {
  const head = Buffer.alloc(RECORD_HEAD_BYTES);
  head.writeUInt8(kind, 0);
  head.writeUInt32BE(body.length, 1);
  head.writeUInt32BE(crcOf(kind, body), 5);
  return Buffer.concat([head, body]);
}

function crcOf(kind: number, body: Buffer): number {
  return crc32(body, kind);
}

function describeForeign(head: Buffer): string {
  const [tool] = Object.entries(COMPRESSED).find(([, magic]) => head.toString('hex').startsWith(magic)) ?? [];
  if (tool === undefined) return "does not have the format of Concord's backups";
  return `is compressed with ${tool}: pipe \`${tool} -dc FILE\` into this command, with - as the file name`;
}

function unfit(what: string): ConcordError {
  return new ArchiveError(`${ARCHIVE_FAULT}${what}`);
}

/** Takes as many bytes as are wanted from pieces of any length. */
class Taker {
  readonly #pieces: AsyncIterator<Buffer>;
  #parts: Buffer[] = [];
  #length = 0;

  constructor(pieces: AsyncIterable<Buffer>) {
    this.#pieces = pieces[Symbol.asyncIterator]();
  }

  async take(length: number): Promise<Buffer> {
    while (this.#length < length) if (!(await this.#more())) throw unfit('is truncated: its end is missing');
    const all = this.#parts.length === 1 ? (this.#parts[0] as Buffer) : Buffer.concat(this.#parts);
    this.#parts = [all.subarray(length)];
    this.#length -= length;
    return all.subarray(0, length);
  }

  async isOver(): Promise<boolean> {
    while (this.#length === 0) if (!(await this.#more())) return true;
    return false;
  }

  async #more(): Promise<boolean> {
    const { value, done } = await this.#pieces.next();
    if (done === true) return false;
    this.#parts.push(value);
    this.#length += value.length;
    return true;
  }
}

/** True if a file that starts with `head` is a backup of any version. */
export function isBackup(head: Buffer): boolean {
  return MAGIC.equals(head.subarray(0, MAGIC.length));
}
