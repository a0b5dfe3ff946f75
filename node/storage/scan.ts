/** Reads one segment from its start, batch by batch, and decides how it ends: cleanly, with a batch that was cut short, or with damage. */
import type { Callback, File } from '../world/world.js';
import { StorageError } from './errors.js';
import {
  countZeroSectors,
  decodeBatchHeader,
  decodeRecords,
  isAllZero,
  type LogRecord,
  SECTOR_BYTES,
  type WriteBatchHeader,
} from './record.js';
import { SEGMENT_HEADER_BYTES, type Segment } from './segment.js';

/** The result of scanning a segment. */
export interface SegmentScan {
  readonly batchCount: number;
  /** Number of the next batch; null when it may be any. */
  readonly nextBatchNumber: number | null;
  /** Where the last whole batch starts. */
  readonly lastBatchAt: number;
  /** Where the next batch goes. */
  readonly end: number;
  /** The remains of a batch that was cut short, and never acknowledged, end here. Equal to `end` when there are none. */
  readonly tornEnd: number;
}

/** Bytes that are read at once, unless a batch is longer. */
const READ_WINDOW_BYTES = 1 << 20;

/** What is known from the segments before this one. */
export interface ScanContext {
  /** Number of the next batch; null when the batches before it were removed: then it may be any. */
  readonly nextBatchNumber: number | null;
  /** Where that batch would be, had it been written to the segment before; null for the first segment. */
  readonly previousEnd: { readonly path: string; readonly offset: number } | null;
}

/**
 * Calls `visit` with the records of each whole batch; they are valid only during the call. Fails with ROT when a batch is damaged and not merely cut short:
 * when none of its sectors is missing, or when anything follows it.
 */
export function scanSegment(
  segment: Segment,
  context: ScanContext,
  visit: (records: LogRecord[]) => StorageError | null,
  done: Callback<SegmentScan>,
): void {
  const { id, size, path } = segment;
  const window = new ReadWindow(segment.file);
  let { nextBatchNumber } = context;
  let batchCount = 0;
  let lastBatchAt = SEGMENT_HEADER_BYTES;
  let position = SEGMENT_HEADER_BYTES;

  const finish = (tornEnd: number) => done(null, { batchCount, nextBatchNumber, lastBatchAt, end: position, tornEnd });
  const fail = (error: Error) =>
    done(error, { batchCount, nextBatchNumber, lastBatchAt, end: position, tornEnd: position });
  const failCorrupt = (offset: number, problem: string) => fail(new StorageError('ROT', path, offset, problem));

  /** Scans until bytes are needed that are not in the window. */
  const scanWindow = (): void => {
    while (position < size) {
      const sector = window.view(position, SECTOR_BYTES);
      if (sector === null) {
        load(SECTOR_BYTES);
        return;
      }
      if (isAllZero(sector)) {
        checkTail(position, true);
        return;
      }
      const header = readHeader(sector);
      if (header instanceof StorageError) {
        fail(header);
        return;
      }
      const bytes = window.view(position, header.length);
      if (bytes === null) {
        load(header.length);
        return;
      }
      const records = decodeRecords(bytes, header, id, position);
      if (typeof records === 'number') {
        classifyBadBatch(bytes, header, records);
        return;
      }
      const visitError = visit(records);
      if (visitError !== null) {
        fail(visitError);
        return;
      }
      lastBatchAt = position;
      position += header.length;
      nextBatchNumber = header.batchNumber + 1;
      batchCount++;
    }
    finish(position);
  };

  /** The head of the batch at `at`, or the error that is there instead. */
  const readHeader = (sector: Buffer): WriteBatchHeader | StorageError => {
    const header = decodeBatchHeader(sector, id, position);
    if (header === null) return new StorageError('ROT', path, position, 'the header of a write batch is corrupt');
    if (position + header.length > size)
      return new StorageError('ROT', path, position, 'a write batch is longer than its log segment');
    if (nextBatchNumber === null || header.batchNumber === nextBatchNumber) return header;
    if (batchCount === 0 && header.batchNumber > nextBatchNumber && context.previousEnd !== null)
      return new StorageError(
        'ROT',
        context.previousEnd.path,
        context.previousEnd.offset,
        `write batch ${nextBatchNumber} is missing`,
      );
    return new StorageError(
      'ROT',
      path,
      position,
      `expected write batch ${nextBatchNumber}, but found ${header.batchNumber}`,
    );
  };

  const load = (length: number): void => {
    window.load(position, Math.min(Math.max(length, READ_WINDOW_BYTES), size - position), (error) =>
      error ? fail(error) : scanWindow(),
    );
  };

  /** Decides on a batch that is wrong at `where`: it was cut short if a sector of it is missing and nothing follows. */
  const classifyBadBatch = (bytes: Buffer, header: WriteBatchHeader, badOffset: number): void => {
    if (countZeroSectors(bytes) <= header.zero_sectors) failCorrupt(position + badOffset, 'a log record is corrupt');
    else checkTail(position + header.length, false);
  };

  /**
   * Checks that there are only zeros from `from` on. With `remains`, when a sector of zeros is where a head belongs, parts of the batch that belongs there may
   * follow too; but not a later batch, since that would show that this one had been acknowledged.
   */
  const checkTail = (from: number, allowsTorn: boolean, tornEnd = from): void => {
    if (from >= size) {
      finish(tornEnd);
      return;
    }
    window.load(from, Math.min(READ_WINDOW_BYTES, size - from), (error) => {
      if (error) return fail(error);
      const { bytes } = window;
      let end = tornEnd;
      for (let i = 0; i < bytes.length; i += SECTOR_BYTES) {
        // Mostly the rest is all zero.
        if (isAllZero(bytes, i)) break;
        const sector = bytes.subarray(i, i + SECTOR_BYTES);
        if (isAllZero(sector)) continue;
        if (!allowsTorn || isLaterBatch(sector, from + i))
          return failCorrupt(position, 'a write batch before the last one is corrupt');
        end = from + i + sector.length;
      }
      checkTail(from + bytes.length, allowsTorn, end);
    });
  };

  const isLaterBatch = (sector: Buffer, offset: number): boolean =>
    (decodeBatchHeader(sector, id, offset)?.batchNumber ?? 0) >= (nextBatchNumber ?? 1);

  scanWindow();
}

/** The part of a file that is in memory. The same memory is used for each part: to allocate new memory takes longer than to read. */
class ReadWindow {
  readonly #file: File;
  #start = 0;
  bytes: Buffer = Buffer.alloc(0);
  #buffer: Buffer = Buffer.alloc(0);

  constructor(file: File) {
    this.#file = file;
  }

  /** The bytes; null when they have to be loaded first. */
  view(offset: number, length: number): Buffer | null {
    const from = offset - this.#start;
    return from < 0 || from + length > this.bytes.length ? null : this.bytes.subarray(from, from + length);
  }

  load(offset: number, length: number, done: Callback): void {
    if (this.#buffer.length < length) this.#buffer = Buffer.allocUnsafeSlow(length);
    const onRead: Callback<Buffer> = (error, bytes) => {
      if (error) return done(error);
      this.#start = offset;
      this.bytes = bytes;
      done(bytes.length < length ? new Error(`byte ${offset + bytes.length} cannot be read`) : null);
    };
    this.#file.read(offset, length, onRead, this.#buffer);
  }
}
