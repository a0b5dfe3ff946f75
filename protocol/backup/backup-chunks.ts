/** Finds and reads the chunks that the files in a backup consist of. */
import { FILE_SERVICE, HASH_BYTES } from '../schema/services/files.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

/** Limits on the chunks that have been requested but not consumed. */
export const READ_AHEAD_CHUNKS_MAX = 32;
export const READ_AHEAD_BYTES_MAX = 4 << 20;

/**
 * A version of a file: the hash of its root chunk, its size in bytes, and whether it is the newest version of a file
 * that is not removed. Nodes up to release 0.8.0 omit `isCurrent`, so each of their versions counts as current.
 */
export type FileRoot = readonly [root: Buffer, size: number, isCurrent?: boolean];

/** Returns null if the chunk is unavailable. `isIndex` is true if the chunk lists the other chunks of a file. */
type ReadChunk = (hash: Buffer, isIndex: boolean) => Promise<Buffer | null>;

export interface MissingContents {
  /** The hashes of the unavailable chunks of all versions, as Latin-1 strings. */
  readonly chunks: ReadonlySet<string>;
  /**
   * The number of files whose current version lacks a chunk. Only these make a backup incomplete: otherwise a lost file
   * would still fail every backup after it was replaced or removed.
   */
  readonly files: number;
}

interface WantedChunk {
  readonly key: string;
  readonly bytes: number;
  readonly isIndex: boolean;
}

export class ChunkCollector {
  /** What the files of the last completed `collect` lack. */
  missing: MissingContents = { chunks: new Set(), files: 0 };
  readonly #read: ReadChunk;
  readonly #collected = new Set<string>();
  /** The root of a multi-chunk file is its index: the list of its chunks' hashes. */
  readonly #indexByRoot = new Map<string, string>();

  constructor(read: ReadChunk) {
    this.#read = read;
  }

  /** Yields each available chunk of these files once, unless an earlier call has yielded it. */
  async *collect(files: readonly FileRoot[]): AsyncGenerator<Buffer, void, undefined> {
    const missing = new Set<string>();
    // Indexes come first, because an index can also be the content of another file, and is then read only once.
    for (const wanted of [this.#listIndexes(files), this.#listContents(files, missing)])
      for await (const [{ key, isIndex }, chunk] of readAhead(wanted, this.#read)) {
        if (chunk === null) {
          missing.add(key);
          continue;
        }
        if (isIndex) this.#indexByRoot.set(key, chunk.toString('latin1'));
        if (addIfAbsent(this.#collected, key)) yield chunk;
      }
    const isUnreadable = ([root, size, isCurrent = true]: FileRoot) =>
      isCurrent && size > 0 && [keyOf(root), ...this.#contentsOf(root, size)].some((key) => missing.has(key));
    this.missing = { chunks: missing, files: missing.size === 0 ? 0 : files.filter(isUnreadable).length };
  }

  *#listIndexes(files: readonly FileRoot[]): Iterable<WantedChunk> {
    const listed = new Set<string>();
    for (const [root, size] of files) {
      const key = keyOf(root);
      if (size > CHUNK_BYTES && !this.#indexByRoot.has(key) && addIfAbsent(listed, key))
        yield { key, bytes: countChunks(size) * HASH_BYTES, isIndex: true };
    }
  }

  *#listContents(files: readonly FileRoot[], missing: ReadonlySet<string>): Iterable<WantedChunk> {
    const listed = new Set<string>();
    for (const [root, size] of files)
      for (const key of this.#contentsOf(root, size))
        if (!this.#collected.has(key) && !missing.has(key) && addIfAbsent(listed, key))
          yield { key, bytes: Math.min(size, CHUNK_BYTES), isIndex: false };
  }

  /** The chunks that hold a file's bytes. Empty if its index is missing or has the wrong length. */
  #contentsOf(root: Buffer, size: number): string[] {
    const length = countChunks(size);
    if (length === 1) return [keyOf(root)];
    const index = this.#indexByRoot.get(keyOf(root));
    if (index?.length !== length * HASH_BYTES) return [];
    return Array.from({ length }, (_, i) => index.slice(i * HASH_BYTES, (i + 1) * HASH_BYTES));
  }
}

/** Reads the chunks of these files only to find out which are missing. */
export async function findMissingContents(files: readonly FileRoot[], read: ReadChunk): Promise<MissingContents> {
  const collector = new ChunkCollector(read);
  for await (const _ of collector.collect(files));
  return collector.missing;
}

/** Returns the hashes of the chunks that hold a file's bytes, in order. The file must not be missing. */
export async function listFileChunks(root: Buffer, size: number, read: ReadChunk): Promise<Buffer[]> {
  const hashes = size > CHUNK_BYTES ? ((await read(root, true)) as Buffer) : root;
  return Array.from({ length: countChunks(size) }, (_, i) => hashes.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES));
}

export function describeMissingFiles(count: number): string {
  return `the contents of ${count} ${count === 1 ? 'file' : 'files'}`;
}

/** Reads several chunks concurrently, and yields them in order. */
async function* readAhead(
  wanted: Iterable<WantedChunk>,
  read: ReadChunk,
): AsyncGenerator<readonly [WantedChunk, Buffer | null], void, undefined> {
  const pending: (readonly [WantedChunk, Promise<Buffer | null>])[] = [];
  let pendingBytes = 0;
  const takeOldest = async () => {
    const [chunk, data] = pending.shift() as (typeof pending)[number];
    pendingBytes -= chunk.bytes;
    return [chunk, await data] as const;
  };
  for (const chunk of wanted) {
    while (pending.length === READ_AHEAD_CHUNKS_MAX || pendingBytes + chunk.bytes > READ_AHEAD_BYTES_MAX)
      yield await takeOldest();
    const data = read(Buffer.from(chunk.key, 'latin1'), chunk.isIndex);
    // A failure surfaces in its turn. Until then it must not count as an unhandled rejection.
    data.catch(() => {});
    pending.push([chunk, data]);
    pendingBytes += chunk.bytes;
  }
  while (pending.length > 0) yield await takeOldest();
}

function keyOf(hash: Buffer): string {
  return hash.toString('latin1');
}

function countChunks(size: number): number {
  return Math.ceil(size / CHUNK_BYTES);
}

function addIfAbsent(keys: Set<string>, key: string): boolean {
  return keys.size < keys.add(key).size;
}
