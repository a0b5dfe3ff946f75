/** Finds the chunks that the files of a backup consist of. */
import { FILES, HASH_BYTES } from './services/files.js';

const CHUNK_BYTES = FILES.limits.chunk_bytes_max.value;

/** A version of a file: the hash of its root chunk, and its size in bytes. */
export type FileRoot = readonly [root: Buffer, size: number];

/** Yields each chunk of these files once, and null for each chunk for which `read` returns null. */
export async function* readChunks(
  files: Iterable<FileRoot>,
  read: (hash: Buffer) => Promise<Buffer | null>,
): AsyncGenerator<Buffer | null, void, undefined> {
  const seen = new Set<string>();
  const indexes = new Set<string>();
  for (const [root, bytes] of files) {
    // An empty file has no chunk.
    if (bytes === 0) continue;
    // An index can also be the content of another file, so having seen the chunk does not mean having followed it.
    const isNewIndex = bytes > CHUNK_BYTES && addNew(indexes, root);
    const isNewChunk = addNew(seen, root);
    if (!isNewIndex && !isNewChunk) continue;
    const first = await read(root);
    if (isNewChunk) yield first;
    // The root of a file of several chunks is the list of their hashes.
    for (const hash of isNewIndex ? hashesIn(first, bytes) : []) if (addNew(seen, hash)) yield await read(hash);
  }
}

/** Adds a hash to a set. Returns false if it was already there. */
function addNew(hashes: Set<string>, hash: Buffer): boolean {
  return hashes.size < hashes.add(hash.toString('latin1')).size;
}

/** The hashes in the index of a file of `bytes` bytes; none if the chunk is missing or is not such an index. */
function hashesIn(index: Buffer | null, bytes: number): Buffer[] {
  const length = Math.ceil(bytes / CHUNK_BYTES);
  if (index?.length !== length * HASH_BYTES) return [];
  return Array.from({ length }, (_, i) => index.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES));
}
