/** Loads the chunk index from the pack headers. The last packs are fully verified, as a crash can truncate them. */
import { forEachLimited } from '../environment/callbacks.js';
import type { Callback, FileError } from '../environment/environment.js';
import {
  type ChunkData,
  decodePackHeader,
  isEntryIntact,
  PACK_BYTES_MAX,
  type PackEntry,
  packHeaderLength,
} from './pack.js';
import type { PackFiles } from './pack-files.js';

const CONCURRENT_LOADS_MAX = 4;
/** Concurrent chunk reads per pack. Each read waits for a loop iteration of a node that is busy replaying its log. */
const CONCURRENT_READS_MAX = 32;

/** Covers the header of every pack of full chunks, of which a node can have very many. */
const FIRST_READ_BYTES = 1024;

export type EntriesByPack = ReadonlyMap<number, readonly PackEntry[]>;

/** Lists all packs, oldest first, and the highest pack number. The last `uncertain` packs may be incomplete. */
export function loadPacks(
  files: PackFiles,
  uncertain: number,
  done: (error: FileError | null, packs: EntriesByPack, lastNumber: number) => void,
): void {
  files.list((listError, numbers) => {
    if (listError) return done(listError, new Map(), 0);
    const firstUncertain = numbers.at(-uncertain) ?? 0;
    const entriesByPack = new Map<number, readonly PackEntry[]>();
    const load = (number: number, next: (error: null) => void) =>
      loadPack(files, number, number < firstUncertain, (entries) => {
        if (entries !== null) entriesByPack.set(number, entries);
        next(null);
      });
    forEachLimited(numbers, CONCURRENT_LOADS_MAX, load, () =>
      // If the previous process was killed, its file creations and removals are visible but may not be durable yet.
      files.syncDirectory(() => done(null, new Map([...entriesByPack].sort(([a], [b]) => a - b)), numbers.at(-1) ?? 0)),
    );
  });
}

/** Lists a pack's chunks; null if it has none or is unreadable for now. Quarantines a pack with a corrupt header. */
function loadPack(
  files: PackFiles,
  number: number,
  isComplete: boolean,
  done: (entries: readonly PackEntry[] | null) => void,
): void {
  const onUnreadable = () => {
    files.hasUnreadablePacks = true;
    done(null);
  };
  const onCorrupt = () => {
    if (isComplete) files.quarantine(number, () => done(null));
    else files.remove(number, () => done(null));
  };
  files.read(number, 0, FIRST_READ_BYTES, (error, start) => {
    if (error) return onUnreadable();
    const bytes = packHeaderLength(start);
    if (bytes === 0 || bytes > PACK_BYTES_MAX) return onCorrupt();
    const onHeader: Callback<Buffer> = (readError, header) => {
      if (readError) return onUnreadable();
      const entries = decodePackHeader(header);
      if (entries === null) onCorrupt();
      else if (isComplete) done(entries);
      else
        readIntactChunks(files, number, entries, (intact) => {
          // Bytes that a killed process wrote are readable, but may not be durable yet.
          if (intact === null) onUnreadable();
          else if (intact.length === entries.length)
            files.sync(number, (error) => (error ? onUnreadable() : done(entries)));
          else if (intact.length === 0) onCorrupt();
          else files.replace(number, intact, done);
        });
    };
    if (bytes <= start.length) onHeader(null, start.subarray(0, bytes));
    else files.read(number, 0, bytes, onHeader);
  });
}

/** Reads the intact chunks of a pack; null if the pack is unreadable for now. */
function readIntactChunks(
  files: PackFiles,
  number: number,
  entries: readonly PackEntry[],
  done: (intact: readonly ChunkData[] | null) => void,
): void {
  const intact = new Map<PackEntry, ChunkData>();
  const read = (entry: PackEntry, next: Callback) =>
    files.read(number, entry.offset, entry.length, (error, data) => {
      if (error === null && isEntryIntact(entry, data)) intact.set(entry, { ...entry, data });
      next(error);
    });
  const inOrder = () => entries.flatMap((entry) => intact.get(entry) ?? []);
  forEachLimited(entries, CONCURRENT_READS_MAX, read, (error: FileError | null) => done(error ? null : inOrder()));
}
