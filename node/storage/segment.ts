/**
 * Segments are the files of the write-ahead log. After a one-sector header, a segment is zero-filled before it gets its
 * final name. Appends therefore change no file system metadata, and sectors that a power failure left unwritten can be
 * recognized. The header, with big-endian numbers:
 *
 *   "CONCORDL" · u32 format version · u32 CRC of the preceding 12 bytes (the same layout in every version) ·
 *   u32 segment number · u48 file length · zeros · u32 CRC of the sector so far
 */
import { crc32 } from 'node:zlib';
import type { Scheduler } from '../../protocol/platform/env.js';
import { fileError } from '../environment/callbacks.js';
import type { Callback, File, FileSystem } from '../environment/environment.js';
import { StorageError, unsupportedFormatError } from './errors.js';
import { SECTOR_BYTES, sharedZeros } from './log-format.js';

/** An open log segment. A write to its file is durable when it completes. */
export interface Segment {
  /** Segments are numbered consecutively from 1. */
  readonly id: number;
  /** File size in bytes, a multiple of `SECTOR_BYTES`. */
  readonly size: number;
  readonly path: string;
  readonly file: File;
}

export const SEGMENT_HEADER_BYTES = SECTOR_BYTES;

/** Since format 2, each segment starts with end markers, without which no older segment could be deleted. */
export const FORMAT_VERSION = 2;
const SEGMENT_MAGIC = Buffer.from('CONCORDL');
/** Zeros per write during preallocation. A larger write would delay a log sync that is queued after it. */
const ZERO_FILL_BYTES = 1 << 20;
/** Pause between zero-fill writes, unless the segment is urgent. Without it, log appends take five times as long. */
const ZERO_FILL_PAUSE_MS = 5;

/** Controls how zero-filling yields to the node's other work. Both functions are called between writes. */
export interface ZeroFillPacing {
  readonly scheduler: Scheduler;
  /** Returns true to abort the zero-filling with the code ECANCELED. */
  readonly isCancelled?: () => boolean;
  /** Returns true to write without pauses. Default: always urgent. */
  readonly isUrgent?: () => boolean;
}

/** Returns the path of a log segment. The extension is 'tmp' while the segment is being created. */
export function segmentPath(directory: string, id: number, extension: 'log' | 'tmp' = 'log'): string {
  return `${directory}/${String(id).padStart(10, '0')}.${extension}`;
}

export function parseSegmentName(name: string): { id: number; isComplete: boolean } | null {
  const match = /^(\d{10,})\.(log|tmp)$/.exec(name);
  return match === null ? null : { id: Number(match[1]), isComplete: match[2] === 'log' };
}

/** Creates segment `id`, replacing any existing file of that number. Leaves no file behind on error. */
export function createSegment(
  options: ZeroFillPacing & {
    readonly files: FileSystem;
    readonly directory: string;
    readonly id: number;
    /** File size in bytes, a multiple of `SECTOR_BYTES`. */
    readonly size: number;
  },
  done: Callback<Segment | null>,
): void {
  const { files, directory, id, size } = options;
  const path = segmentPath(directory, id);
  const temporary = segmentPath(directory, id, 'tmp');
  const onOpened: Callback<File> = (openError, file) => {
    if (openError) return done(openError, null);
    const discard = (error: Error) => file.close(() => files.remove(temporary, () => done(error, null)));
    initializeSegment(file, options, (fillError) => {
      if (fillError) return discard(fillError);
      files.rename(temporary, path, (renameError) => {
        if (renameError) return discard(renameError);
        files.syncDirectory(directory, (syncError) => {
          if (syncError) file.close(() => done(syncError, null));
          else done(null, { id, size, path, file });
        });
      });
    });
  };
  // Remove any file that an earlier attempt left on a full disk, because a segment must never reuse a file.
  files.remove(temporary, () => files.open(temporary, { exclusive: true, durable: true, direct: true }, onOpened));
}

/** Opens a segment and checks its header. Fails with StorageError if it is corrupt or of an unknown format. */
export function openSegment(files: FileSystem, directory: string, id: number, done: Callback<Segment | null>): void {
  const path = segmentPath(directory, id);
  files.open(path, { durable: true }, (openError, file) => {
    if (openError) return done(openError, null);
    const fail = (error: Error) => file.close(() => done(error, null));
    file.read(0, SEGMENT_HEADER_BYTES, (readError, bytes) => {
      if (readError) return fail(readError);
      const size = decodeSegmentHeader(bytes, path, id);
      if (typeof size !== 'number') return fail(size);
      file.size((sizeError, actualSize) => {
        if (sizeError) return fail(sizeError);
        if (actualSize !== size)
          return fail(new StorageError('ROT', path, actualSize, `the file should have ${size} bytes`));
        done(null, { id, size, path, file });
      });
    });
  });
}

/**
 * Durably deletes a segment, which must be the oldest and not open. Deletions must not overlap: after a power failure
 * the older segment could survive without the newer, which would look like corruption.
 */
export function removeSegment(files: FileSystem, directory: string, id: number, done: Callback): void {
  files.remove(segmentPath(directory, id), (error) => {
    // An earlier attempt may have deleted the file but failed to sync the directory.
    if (error && error.code !== 'ENOENT') done(error);
    else files.syncDirectory(directory, done);
  });
}

export function writeZeros(file: File, from: number, to: number, pacing: ZeroFillPacing, done: Callback): void {
  if (from >= to) {
    done(null);
    return;
  }
  if (pacing.isCancelled?.()) {
    done(fileError('ECANCELED', 'the preallocation of the log segment was cancelled'));
    return;
  }
  const slice = sharedZeros(Math.min(ZERO_FILL_BYTES, to - from));
  const next = () => writeZeros(file, from + slice.length, to, pacing, done);
  const onWritten: Callback = (error) => {
    if (error) done(error);
    else if (from + slice.length < to && pacing.isUrgent?.() === false)
      pacing.scheduler.after(ZERO_FILL_PAUSE_MS, next);
    else pacing.scheduler.defer(next);
  };
  file.write(from, slice, onWritten);
}

/** Writes the header last, or in the same write as the zeros, so that a file with a header is complete. */
function initializeSegment(
  file: File,
  segment: ZeroFillPacing & { readonly id: number; readonly size: number },
  done: Callback,
): void {
  const { id, size } = segment;
  if (size <= ZERO_FILL_BYTES) {
    const contents = Buffer.alloc(size);
    encodeSegmentHeader(id, size).copy(contents);
    file.write(0, contents, done);
    return;
  }
  const writeHeader: Callback = (error) => (error ? done(error) : file.write(0, encodeSegmentHeader(id, size), done));
  writeZeros(file, 0, size, segment, writeHeader);
}

function encodeSegmentHeader(id: number, size: number): Buffer {
  const bytes = Buffer.alloc(SEGMENT_HEADER_BYTES);
  SEGMENT_MAGIC.copy(bytes);
  bytes.writeUInt32BE(FORMAT_VERSION, 8);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 12)), 12);
  bytes.writeUInt32BE(id, 16);
  bytes.writeUIntBE(size, 20, 6);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, SEGMENT_HEADER_BYTES - 4)), SEGMENT_HEADER_BYTES - 4);
  return bytes;
}

/** Returns the file length that the header states, or the error if the header is invalid. */
function decodeSegmentHeader(bytes: Buffer, path: string, id: number): number | StorageError {
  const corrupt = (problem: string) => new StorageError('ROT', path, 0, problem);
  if (bytes.length < SEGMENT_HEADER_BYTES) return corrupt('the file is shorter than its header');
  if (!SEGMENT_MAGIC.equals(bytes.subarray(0, 8))) return corrupt('the file is not a log segment');
  if (bytes.readUInt32BE(12) !== crc32(bytes.subarray(0, 12))) return corrupt('the segment header is corrupt');
  const version = bytes.readUInt32BE(8);
  if (version !== FORMAT_VERSION) return unsupportedFormatError(path, 8, 'log', version, FORMAT_VERSION);
  if (bytes.readUInt32BE(SEGMENT_HEADER_BYTES - 4) !== crc32(bytes.subarray(0, SEGMENT_HEADER_BYTES - 4)))
    return corrupt('the segment header is corrupt');
  if (bytes.readUInt32BE(16) !== id) return corrupt(`expected log segment ${id}, but found ${bytes.readUInt32BE(16)}`);
  return bytes.readUIntBE(20, 6);
}
