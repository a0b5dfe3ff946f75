/** Reads one segment from its start, batch by batch, and decides how it ends: cleanly, with a batch that was cut short, or with damage. */
import type { Done, File } from '../world/world.js';
import { StorageError } from './errors.js';
import {
  type BatchHead,
  decodeBatchHead,
  decodeRecords,
  isZero,
  type LogRecord,
  SECTOR_BYTES,
  zeroSectors,
} from './record.js';
import { HEADER_BYTES, type Segment } from './segment.js';

/** The result of scanning a segment. */
export interface Scan {
  readonly batches: number;
  /** Number of the next batch; null when it may be any. */
  readonly next: number | null;
  /** Where the last whole batch starts. */
  readonly last: number;
  /** Where the next batch goes. */
  readonly end: number;
  /** The remains of a batch that was cut short, and never acknowledged, end here. Equal to `end` when there are none. */
  readonly torn_to: number;
}

/** Bytes that are read at once, unless a batch is longer. */
const WINDOW_BYTES = 1 << 20;

/** What is known from the segments before this one. */
export interface Before {
  /** Number of the next batch; null when the batches before it were removed: then it may be any. */
  readonly next: number | null;
  /** Where that batch would be, had it been written to the segment before; null for the first segment. */
  readonly end: { readonly path: string; readonly offset: number } | null;
}

/**
 * Calls `visit` with the records of each whole batch; they are valid only during the call. Fails with ROT when a batch is damaged and not merely cut short:
 * when none of its sectors is missing, or when anything follows it.
 */
export function scanSegment(
  segment: Segment,
  before: Before,
  visit: (records: LogRecord[]) => StorageError | null,
  done: Done<Scan>,
): void {
  const { id, size, path } = segment;
  const window = new Window(segment.file);
  let { next } = before;
  let batches = 0;
  let last = HEADER_BYTES;
  let at = HEADER_BYTES;

  const finish = (torn_to: number) => done(null, { batches, next, last, end: at, torn_to });
  const fail = (error: Error) => done(error, { batches, next, last, end: at, torn_to: at });
  const rot = (offset: number, what: string) => fail(new StorageError('ROT', path, offset, what));

  /** Scans until bytes are needed that are not in the window. */
  const proceed = (): void => {
    while (at < size) {
      const sector = window.view(at, SECTOR_BYTES);
      if (sector === null) {
        load(SECTOR_BYTES);
        return;
      }
      if (isZero(sector)) {
        checkRest(at, true);
        return;
      }
      const head = headIn(sector);
      if (head instanceof StorageError) {
        fail(head);
        return;
      }
      const bytes = window.view(at, head.length);
      if (bytes === null) {
        load(head.length);
        return;
      }
      const records = decodeRecords(bytes, head, id, at);
      if (typeof records === 'number') {
        judge(bytes, head, records);
        return;
      }
      const refused = visit(records);
      if (refused !== null) {
        fail(refused);
        return;
      }
      last = at;
      at += head.length;
      next = head.number + 1;
      batches++;
    }
    finish(at);
  };

  /** The head of the batch at `at`, or the error that is there instead. */
  const headIn = (sector: Buffer): BatchHead | StorageError => {
    const head = decodeBatchHead(sector, id, at);
    if (head === null) return new StorageError('ROT', path, at, 'the header of a write batch is corrupt');
    if (at + head.length > size)
      return new StorageError('ROT', path, at, 'a write batch is longer than its log segment');
    if (next === null || head.number === next) return head;
    if (batches === 0 && head.number > next && before.end !== null)
      return new StorageError('ROT', before.end.path, before.end.offset, `write batch ${next} is missing`);
    return new StorageError('ROT', path, at, `expected write batch ${next}, but found ${head.number}`);
  };

  const load = (length: number): void => {
    window.load(at, Math.min(Math.max(length, WINDOW_BYTES), size - at), (error) => (error ? fail(error) : proceed()));
  };

  /** Decides on a batch that is wrong at `where`: it was cut short if a sector of it is missing and nothing follows. */
  const judge = (bytes: Buffer, head: BatchHead, where: number): void => {
    if (zeroSectors(bytes) <= head.zero_sectors) rot(at + where, 'a log record is corrupt');
    else checkRest(at + head.length, false);
  };

  /**
   * Checks that there are only zeros from `from` on. With `remains`, when a sector of zeros is where a head belongs, parts of the batch that belongs there may
   * follow too; but not a later batch, since that would show that this one had been acknowledged.
   */
  const checkRest = (from: number, remains: boolean, torn_to = from): void => {
    if (from >= size) {
      finish(torn_to);
      return;
    }
    window.load(from, Math.min(WINDOW_BYTES, size - from), (error) => {
      if (error) return fail(error);
      const { bytes } = window;
      let end = torn_to;
      for (let i = 0; i < bytes.length; i += SECTOR_BYTES) {
        // Mostly the rest is all zero.
        if (isZero(bytes, i)) break;
        const sector = bytes.subarray(i, i + SECTOR_BYTES);
        if (isZero(sector)) continue;
        if (!remains || followsLater(sector, from + i)) return rot(at, 'a write batch before the last one is corrupt');
        end = from + i + sector.length;
      }
      checkRest(from + bytes.length, remains, end);
    });
  };

  const followsLater = (sector: Buffer, offset: number): boolean =>
    (decodeBatchHead(sector, id, offset)?.number ?? 0) >= (next ?? 1);

  proceed();
}

/** The part of a file that is in memory. The same memory is used for each part: to allocate new memory takes longer than to read. */
class Window {
  readonly #file: File;
  #start = 0;
  bytes: Buffer = Buffer.alloc(0);
  #room: Buffer = Buffer.alloc(0);

  constructor(file: File) {
    this.#file = file;
  }

  /** The bytes; null when they have to be loaded first. */
  view(offset: number, length: number): Buffer | null {
    const from = offset - this.#start;
    return from < 0 || from + length > this.bytes.length ? null : this.bytes.subarray(from, from + length);
  }

  load(offset: number, length: number, done: Done): void {
    if (this.#room.length < length) this.#room = Buffer.allocUnsafeSlow(length);
    const loaded: Done<Buffer> = (error, bytes) => {
      if (error) return done(error);
      this.#start = offset;
      this.bytes = bytes;
      done(bytes.length < length ? new Error(`byte ${offset + bytes.length} cannot be read`) : null);
    };
    this.#file.read(offset, length, loaded, this.#room);
  }
}
