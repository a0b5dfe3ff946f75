/** The files in each round of data. See `stored-data.ts`. */
import { createHash } from 'node:crypto';

const SMALL_FILE_BYTES = 100_000;
export const LARGE_FILES = { count: 12, bytes: 1_400_000 };

/** All contents differ, because a node stores and fetches equal chunks only once. */
export function listFiles(round: number, hasLargeFiles: boolean): { path: string; content: Buffer }[] {
  const sizes = [SMALL_FILE_BYTES, ...Array<number>(hasLargeFiles ? LARGE_FILES.count : 0).fill(LARGE_FILES.bytes)];
  return sizes.map((outputLength, index) => {
    const path = `stored${round}-${index}`;
    return { path, content: createHash('shake128', { outputLength }).update(path).digest() };
  });
}
