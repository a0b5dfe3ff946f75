/** Reads chunks for compaction. Adjacent chunks in a pack share one read, because many small reads are costly. */
import { forEachLimited } from '../environment/callbacks.js';
import type { Callback } from '../environment/environment.js';
import type { ChunkLocation } from './chunk-index.js';
import { type ChunkData, isEntryIntact } from './pack.js';

/** Maximum size of a combined read, because all its chunks are verified in one loop iteration. */
const RANGE_BYTES_MAX = 256 << 10;

export interface ChunkRange {
  readonly pack: number;
  readonly offset: number;
  length: number;
  readonly locations: ChunkLocation[];
}

type ReadPack = (pack: number, offset: number, length: number, done: Callback<Buffer>) => void;

/** Groups adjacent chunk locations into ranges, preserving their order. */
export function groupIntoRanges(locations: readonly ChunkLocation[]): ChunkRange[] {
  const ranges: ChunkRange[] = [];
  for (const location of locations) {
    const last = ranges.at(-1);
    const isAdjacent = last?.pack === location.pack.number && last.offset + last.length === location.offset;
    if (isAdjacent && last.length + location.length <= RANGE_BYTES_MAX) {
      last.locations.push(location);
      last.length += location.length;
    } else ranges.push(singleChunkRange(location));
  }
  return ranges;
}

export function readChunkRange(
  range: ChunkRange,
  read: ReadPack,
  onChunk: (bytes: ChunkData) => void,
  done: Callback,
): void {
  const { pack, offset, length, locations } = range;
  read(pack, offset, length, (error, bytes) => {
    // One bad sector fails the whole read, so retry each chunk separately to move the others out of the pack.
    if (error !== null && locations.length > 1)
      return forEachLimited(
        locations,
        1,
        (location, next: Callback) => readChunkRange(singleChunkRange(location), read, onChunk, next),
        done,
      );
    for (const location of error === null ? locations : []) {
      const data = bytes.subarray(location.offset - offset, location.offset - offset + location.length);
      if (isEntryIntact(location, data)) onChunk({ chunk: location.chunk, data, prefix: location.prefix });
    }
    done(null);
  });
}

function singleChunkRange(location: ChunkLocation): ChunkRange {
  return { pack: location.pack.number, offset: location.offset, length: location.length, locations: [location] };
}
