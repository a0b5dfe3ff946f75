/**
 * Segments: the files of the log. A segment starts with a header of one sector. Everything behind it is filled with zeros before the file gets its final name:
 * so appending changes no metadata of the file system, and sectors that a power cut left out can be told. All numbers are big-endian:
 *
 *   "CONCORDL" · u32 version of the format · u32 crc of the 12 bytes before, the same in every version ·
 *   u32 number of the segment · u48 length of the file · zeros · u32 crc of the sector up to here
 */
import { crc32 } from 'node:zlib';
import type { Scheduler } from '../../protocol/env.js';
import { fileError } from '../world/done.js';
import type { Callback, File, FileSystem } from '../world/world.js';
import { StorageError, unsupportedFormatError } from './errors.js';
import { SECTOR_BYTES, zeros } from './record.js';

/** An open segment. Writes to its file are durable when they end. */
export interface Segment {
  /** 1, 2, 3, ... */
  readonly id: number;
  /** Length of the file, a multiple of SECTOR_BYTES. */
  readonly size: number;
  readonly path: string;
  readonly file: File;
}

/** Where the first batch of a segment is. */
export const SEGMENT_HEADER_BYTES = SECTOR_BYTES;

/** Since format 2, each segment starts with marks: without them no older segment could be removed. */
const FORMAT_VERSION = 2;
const SEGMENT_MAGIC = Buffer.from('CONCORDL');
/** Zeros that are written at once. A larger slice would delay a sync of the log that comes behind it. */
const ZERO_FILL_BYTES = 1 << 20;
/** Pause between slices, unless somebody waits for the segment, ms. Without it, appends to the log take five times as long meanwhile. */
const ZERO_FILL_PAUSE_MS = 5;

/** How zeros are written beside the other work of a node. Both functions are called between slices. */
export interface ZeroFillPacing {
  readonly scheduler: Scheduler;
  /** Returns true to give up the work, with the code ECANCELED. */
  readonly isCancelled?: () => boolean;
  /** Returns true when nothing else needs the disk more. Without this function the work is always urgent. */
  readonly isUrgent?: () => boolean;
}

/** The path of a segment; with the ending 'tmp' while it is being made. */
export function segmentPath(directory: string, id: number, extension: 'log' | 'tmp' = 'log'): string {
  return `${directory}/${String(id).padStart(10, '0')}.${extension}`;
}

/** The number in a segment's file name, and whether it was finished; null for a file that is not the log's. */
export function parseSegmentName(name: string): { id: number; isComplete: boolean } | null {
  const match = /^(\d{10,})\.(log|tmp)$/.exec(name);
  return match === null ? null : { id: Number(match[1]), isComplete: match[2] === 'log' };
}

/** Makes segment `id`, replacing a file of that number. After an error no file is left. */
export function createSegment(
  options: ZeroFillPacing & {
    readonly files: FileSystem;
    readonly directory: string;
    readonly id: number;
    /** Length of the file, a multiple of SECTOR_BYTES. */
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
        files.syncFolder(directory, (syncError) => {
          if (syncError) file.close(() => done(syncError, null));
          else done(null, { id, size, path, file });
        });
      });
    });
  };
  // Remove what an earlier attempt on a full disk may have left: a segment is never made from a used file.
  files.remove(temporary, () => files.open(temporary, { exclusive: true, durable: true, direct: true }, onOpened));
}

/** Opens segment `id` and checks its header. Fails with StorageError when it is damaged or has an unknown format. */
export function openSegment(files: FileSystem, directory: string, id: number, done: Callback<Segment | null>): void {
  const path = segmentPath(directory, id);
  files.open(path, { durable: true }, (openError, file) => {
    if (openError) return done(openError, null);
    const fail = (error: Error) => file.close(() => done(error, null));
    file.read(0, SEGMENT_HEADER_BYTES, (readError, bytes) => {
      if (readError) return fail(readError);
      const size = decodeHeader(bytes, path, id);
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
 * Removes segment `id` durably. It must be the oldest one, and not open. Never remove two at once: after a power cut the older of them could still be there
 * without the newer, which would look like damage.
 */
export function removeSegment(files: FileSystem, directory: string, id: number, done: Callback): void {
  files.remove(segmentPath(directory, id), (error) => {
    // An earlier attempt may have removed the file, and failed to sync the folder.
    if (error && error.code !== 'ENOENT') done(error);
    else files.syncFolder(directory, done);
  });
}

/** Writes zeros from `from` to `to` of a segment's file, slice by slice. */
export function writeZeros(file: File, from: number, to: number, pacing: ZeroFillPacing, done: Callback): void {
  if (from >= to) {
    done(null);
    return;
  }
  if (pacing.isCancelled?.()) {
    done(fileError('ECANCELED', 'the preallocation of the log segment was cancelled'));
    return;
  }
  const slice = zeros(Math.min(ZERO_FILL_BYTES, to - from));
  const next = () => writeZeros(file, from + slice.length, to, pacing, done);
  const onWritten: Callback = (error) => {
    if (error) done(error);
    else if (from + slice.length < to && pacing.isUrgent?.() === false)
      pacing.scheduler.after(ZERO_FILL_PAUSE_MS, next);
    else pacing.scheduler.defer(next);
  };
  file.write(from, slice, onWritten);
}

/** Writes the header last, or in one write with the rest: so a file that has a header is complete. */
function initializeSegment(
  file: File,
  segment: ZeroFillPacing & { readonly id: number; readonly size: number },
  done: Callback,
): void {
  const { id, size } = segment;
  if (size <= ZERO_FILL_BYTES) {
    const contents = Buffer.alloc(size);
    encodeHeader(id, size).copy(contents);
    file.write(0, contents, done);
    return;
  }
  const writeHeader: Callback = (error) => (error ? done(error) : file.write(0, encodeHeader(id, size), done));
  writeZeros(file, 0, size, segment, writeHeader);
}

function encodeHeader(id: number, size: number): Buffer {
  const bytes = Buffer.alloc(SEGMENT_HEADER_BYTES);
  SEGMENT_MAGIC.copy(bytes);
  bytes.writeUInt32BE(FORMAT_VERSION, 8);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 12)), 12);
  bytes.writeUInt32BE(id, 16);
  bytes.writeUIntBE(size, 20, 6);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, SEGMENT_HEADER_BYTES - 4)), SEGMENT_HEADER_BYTES - 4);
  return bytes;
}

/** The length in the header, or what is wrong with it. */
function decodeHeader(bytes: Buffer, path: string, id: number): number | StorageError {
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
