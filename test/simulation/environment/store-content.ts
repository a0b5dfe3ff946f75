/**
 * The content of a simulated state store at one moment. It is immutable, so readers and the simulated file can share
 * it.
 */

import type { StoredMetadata } from '../../../node/environment/state-store.js';
import { rowKey, verifyChecksum } from '../../../node/storage/store-format.js';

/** A row of the simulated state store. `sealed` is its value with a checksum. */
export interface ChecksummedRow {
  readonly key: Buffer;
  readonly sealed: Buffer;
}

/** The rows and checkpoint metadata in a state store. The rows of each key space are sorted by key. */
export interface StoreContent {
  readonly spaces: ReadonlyMap<number, readonly ChecksummedRow[]>;
  readonly metadataByGroup: ReadonlyMap<string, Buffer>;
}

/** A change to one row. `sealed` is null if the row is deleted. */
export interface SimulatedRowChange {
  readonly key: Buffer;
  readonly sealed: Buffer | null;
}

export const EMPTY_CONTENT: StoreContent = { spaces: new Map(), metadataByGroup: new Map() };

/** Returns the index of the first row whose key is not less than `key`. */
export function lowerBound(rows: readonly ChecksummedRow[], key: Buffer): number {
  let low = 0;
  let high = rows.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const row = rows[middle];
    if (row !== undefined && Buffer.compare(row.key, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns new content with the row changes and the checkpoint metadata applied. */
export function applyChanges(
  content: StoreContent,
  spaces: ReadonlyMap<number, ReadonlyMap<string, SimulatedRowChange>>,
  metadata: StoredMetadata | null,
): StoreContent {
  const next = new Map(content.spaces);
  for (const [space, changes] of spaces) {
    const unchanged = (content.spaces.get(space) ?? []).filter(({ key }) => !changes.has(key.toString('latin1')));
    const put = [...changes.values()].flatMap(({ key, sealed }) => (sealed === null ? [] : [{ key, sealed }]));
    const rows = [...unchanged, ...put].sort((a, b) => Buffer.compare(a.key, b.key));
    if (rows.length > 0) next.set(space, rows);
    else next.delete(space);
  }
  const metadataByGroup =
    metadata === null
      ? content.metadataByGroup
      : new Map(content.metadataByGroup).set(metadata.group, Buffer.from(metadata.bytes));
  return { spaces: next, metadataByGroup };
}

/** Returns the total size of all rows and checkpoint metadata, in bytes. */
export function bytesOf(content: StoreContent): number {
  let bytes = 0;
  for (const rows of content.spaces.values()) for (const { key, sealed } of rows) bytes += key.length + sealed.length;
  for (const metadata of content.metadataByGroup.values()) bytes += metadata.length;
  return bytes;
}

/** Verifies a row's checksum and returns its value. @throws StorageError ROT */
export function readVerifiedValue(space: number, { key, sealed }: ChecksummedRow, path: string): Buffer {
  return Buffer.from(verifyChecksum(rowKey(space, key), sealed, path));
}
