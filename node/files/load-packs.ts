/**
 * Loads the list of chunks at a start, from the heads of the packs. After a crash the last packs may be incomplete: those are read whole, and only their
 * undamaged chunks are kept.
 */
import { someAtATime } from '../world/done.js';
import type { Done, FileError } from '../world/world.js';
import { type Bytes, headBytes, isPacked, PACK_BEGINNING, PACK_BYTES_MAX, type Packed, readHead } from './pack.js';
import type { PackFiles } from './pack-files.js';

/** Packs that are opened at a time. */
const OPENING_MAX = 4;
/** Chunks of a pack that are read at a time. Each answer waits for a turn of a node that is busy with its log. */
const CHECKING_MAX = 32;

/** The chunks in each pack, by the number of the pack. */
export type Packs = ReadonlyMap<number, readonly Packed[]>;

/** `unsure`: how many of the last packs may be incomplete. `done` gets the packs, oldest first, and the greatest pack number found. */
export function loadPacks(
  files: PackFiles,
  unsure: number,
  done: (error: FileError | null, packs: Packs, last: number) => void,
): void {
  files.list((listError, numbers) => {
    if (listError) return done(listError, new Map(), 0);
    const firstUnsure = numbers.at(-unsure) ?? 0;
    const heads = new Map<number, readonly Packed[]>();
    const load = (number: number, next: (error: null) => void) =>
      packedIn(files, number, number < firstUnsure, (packed) => {
        if (packed !== null) heads.set(number, packed);
        next(null);
      });
    someAtATime(numbers, OPENING_MAX, load, () =>
      // If the last process was killed, files that it made or removed may not be durable yet, although they are seen here as it left them.
      files.syncNames(() => done(null, new Map([...heads].sort(([a], [b]) => a - b)), numbers.at(-1) ?? 0)),
    );
  });
}

/** The chunks in a pack; null when there are none, or when the pack cannot be read now: the next start may succeed. A pack with a rotten head is set aside. */
function packedIn(
  files: PackFiles,
  number: number,
  isSure: boolean,
  done: (packed: readonly Packed[] | null) => void,
): void {
  const damaged = () => {
    if (isSure) files.putAside(number, () => done(null));
    else files.remove(number, () => done(null));
  };
  files.read(number, 0, PACK_BEGINNING, (error, beginning) => {
    if (error) return done(null);
    const bytes = headBytes(beginning);
    if (bytes === 0 || bytes > PACK_BYTES_MAX) return damaged();
    files.read(number, 0, bytes, (failed, head) => {
      if (failed) return done(null);
      const packed = readHead(head);
      if (packed === null) damaged();
      else if (isSure) done(packed);
      else
        wholeOnes(files, number, packed, (whole) => {
          // The bytes that a killed process wrote can be read, but may not be durable yet.
          if (whole === null) done(null);
          else if (whole.length === packed.length) files.sync(number, (error) => done(error ? null : packed));
          else if (whole.length === 0) damaged();
          else files.replace(number, whole, done);
        });
    });
  });
}

/** The undamaged chunks of a pack; null when they cannot be read now. */
function wholeOnes(
  files: PackFiles,
  number: number,
  packed: readonly Packed[],
  done: (whole: readonly Bytes[] | null) => void,
): void {
  const whole = new Map<Packed, Bytes>();
  const read = (one: Packed, next: Done) =>
    files.read(number, one.offset, one.length, (error, data) => {
      if (error === null && isPacked(one, data)) whole.set(one, { ...one, data });
      next(error);
    });
  const inOrder = () => packed.flatMap((one) => whole.get(one) ?? []);
  someAtATime(packed, CHECKING_MAX, read, (error: FileError | null) => done(error ? null : inOrder()));
}
