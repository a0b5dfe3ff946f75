/** Reads a log segment batch by batch, and determines whether it ends cleanly, in a torn write or in corruption. */
import type { Callback, File } from '../environment/environment.js';
import { StorageError } from './errors.js';
import {
  countZeroSectors,
  decodeBatchHeader,
  decodeRecords,
  isAllZero,
  type LogRecord,
  SECTOR_BYTES,
  type WriteBatchHeader,
} from './log-format.js';
import { SEGMENT_HEADER_BYTES, type Segment } from './segment.js';

export interface SegmentScan {
  readonly batchCount: number;
  /** Number of the next write batch, or null if it is unknown. */
  readonly nextBatchNumber: number | null;
  readonly lastBatchOffset: number;
  readonly endOffset: number;
  /** End offset of a torn, and therefore unacknowledged, write batch. Equal to `end` if there is none. */
  readonly tornEndOffset: number;
}

const READ_WINDOW_BYTES = 1 << 20;

export interface ScanContext {
  /** Number of the expected write batch, or null if it is unknown because all earlier batches were deleted. */
  readonly nextBatchNumber: number | null;
  /** The end of the previous segment's last batch, or null for the first segment. */
  readonly previousEnd: { readonly path: string; readonly offset: number } | null;
}

/**
 * Calls `visit` with the records of each complete write batch, which are valid only during the call. Fails with ROT if
 * a bad batch cannot be a torn write, because none of its sectors is missing or because data follows it.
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
  let lastBatchOffset = SEGMENT_HEADER_BYTES;
  let position = SEGMENT_HEADER_BYTES;

  const finish = (tornEndOffset: number) =>
    done(null, { batchCount, nextBatchNumber, lastBatchOffset, endOffset: position, tornEndOffset });
  const fail = (error: Error) =>
    done(error, { batchCount, nextBatchNumber, lastBatchOffset, endOffset: position, tornEndOffset: position });
  const failCorrupt = (offset: number, problem: string) => fail(new StorageError('ROT', path, offset, problem));

  /** Scans write batches until the next one is not in the read window, and then loads more of the segment. */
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
      lastBatchOffset = position;
      position += header.length;
      nextBatchNumber = header.batchNumber + 1;
      batchCount++;
    }
    finish(position);
  };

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

  /** A batch with a bad checksum is a torn write only if one of its sectors is missing and no data follows it. */
  const classifyBadBatch = (bytes: Buffer, header: WriteBatchHeader, badOffset: number): void => {
    if (countZeroSectors(bytes) <= header.zero_sectors) failCorrupt(position + badOffset, 'a log record is corrupt');
    else checkTail(position + header.length, false);
  };

  /**
   * Checks that the segment has only zeros from `from` on. `allowsTorn` is set if a header sector is all zero: parts of
   * that batch can then follow, but no later batch, which would prove that the torn one was acknowledged.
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
        // Fast path: usually the rest of the window is all zero.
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

/** The part of a file that is in memory. Its buffer is reused, because allocating takes longer than reading. */
class ReadWindow {
  readonly #file: File;
  #start = 0;
  bytes: Buffer = Buffer.alloc(0);
  #buffer: Buffer = Buffer.alloc(0);

  constructor(file: File) {
    this.#file = file;
  }

  /** Returns the bytes without copying them, or null if they must be loaded first. */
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
