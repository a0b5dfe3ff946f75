/** Finds the chunks that the files in a backup consist of. */
import { FILE_SERVICE, HASH_BYTES } from '../schema/services/files.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

/** A version of a file: the hash of its root chunk, and its size in bytes. */
export type FileRoot = readonly [root: Buffer, size: number];

/** Yields each chunk of these files once, and null for each chunk for which `read` returns null. */
export async function* readChunks(
  files: Iterable<FileRoot>,
  read: (hash: Buffer) => Promise<Buffer | null>,
): AsyncGenerator<Buffer | null, void, undefined> {
  const seenChunks = new Set<string>();
  const seenIndexes = new Set<string>();
  for (const [root, bytes] of files) {
    if (bytes === 0) continue;
    // Track index chunks separately, because one may already have been read as the content of another file.
    const isNewIndex = bytes > CHUNK_BYTES && addIfAbsent(seenIndexes, root);
    const isNewChunk = addIfAbsent(seenChunks, root);
    if (!isNewIndex && !isNewChunk) continue;
    const rootChunk = await read(root);
    if (isNewChunk) yield rootChunk;
    // The root of a multi-chunk file is its index: the list of its chunks' hashes.
    for (const hash of isNewIndex ? parseIndex(rootChunk, bytes) : [])
      if (addIfAbsent(seenChunks, hash)) yield await read(hash);
  }
}

function addIfAbsent(hashes: Set<string>, hash: Buffer): boolean {
  return hashes.size < hashes.add(hash.toString('latin1')).size;
}

/** The chunk hashes in the index of a file of `bytes` bytes. Empty if `index` is missing or has the wrong length. */
function parseIndex(index: Buffer | null, bytes: number): Buffer[] {
  const length = Math.ceil(bytes / CHUNK_BYTES);
  if (index?.length !== length * HASH_BYTES) return [];
  return Array.from({ length }, (_, i) => index.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES));
}
