/** Reads chunks that are to be moved. Those that stand one behind the other in a pack are read at once: a read for each small one keeps a node busy. */
import { forEachLimited } from '../world/done.js';
import type { Callback } from '../world/world.js';
import { type ChunkData, isEntryIntact } from './pack.js';
import type { ChunkLocation } from './places.js';

/** Most bytes of several chunks that are read at once: they are all checked in one turn. */
const RANGE_BYTES_MAX = 256 << 10;

/** Chunks without a gap between them. */
export interface ChunkRange {
  readonly pack: number;
  readonly offset: number;
  length: number;
  readonly locations: ChunkLocation[];
}

type ReadPack = (pack: number, offset: number, length: number, done: Callback<Buffer>) => void;

/** The same places in the same order, neighbours together. */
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

/** `found` gets each chunk of the stretch that can be read and has not rotted. */
export function readChunkRange(
  range: ChunkRange,
  read: ReadPack,
  onChunk: (bytes: ChunkData) => void,
  done: Callback,
): void {
  const { pack, offset, length, locations } = range;
  read(pack, offset, length, (error, bytes) => {
    // One bad sector fails the whole read, and must not keep the other chunks in that pack.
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
