/** Reads chunks that are to be moved. Those that stand one behind the other in a pack are read at once: a read for each small one keeps a node busy. */
import { someAtATime } from '../world/done.js';
import type { Done } from '../world/world.js';
import { type Bytes, isPacked } from './pack.js';
import type { Place } from './places.js';

/** Most bytes of several chunks that are read at once: they are all checked in one turn. */
const STRETCH_BYTES_MAX = 256 << 10;

/** Chunks without a gap between them. */
export interface Stretch {
  readonly pack: number;
  readonly offset: number;
  length: number;
  readonly places: Place[];
}

type Read = (pack: number, offset: number, length: number, done: Done<Buffer>) => void;

/** The same places in the same order, neighbours together. */
export function stretchesOf(places: readonly Place[]): Stretch[] {
  const stretches: Stretch[] = [];
  for (const place of places) {
    const last = stretches.at(-1);
    const follows = last?.pack === place.pack.number && last.offset + last.length === place.offset;
    if (follows && last.length + place.length <= STRETCH_BYTES_MAX) {
      last.places.push(place);
      last.length += place.length;
    } else stretches.push(alone(place));
  }
  return stretches;
}

/** `found` gets each chunk of the stretch that can be read and has not rotted. */
export function readStretch(stretch: Stretch, read: Read, found: (bytes: Bytes) => void, done: Done): void {
  const { pack, offset, length, places } = stretch;
  read(pack, offset, length, (error, bytes) => {
    // One bad sector fails the whole read, and must not keep the other chunks in that pack.
    if (error !== null && places.length > 1)
      return someAtATime(places, 1, (place, next: Done) => readStretch(alone(place), read, found, next), done);
    for (const place of error === null ? places : []) {
      const data = bytes.subarray(place.offset - offset, place.offset - offset + place.length);
      if (isPacked(place, data)) found({ chunk: place.chunk, data, growth: place.growth });
    }
    done(null);
  });
}

function alone(place: Place): Stretch {
  return { pack: place.pack.number, offset: place.offset, length: place.length, places: [place] };
}
