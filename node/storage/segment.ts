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
import type { Done, File, Files } from '../world/world.js';
import { formatError, StorageError } from './errors.js';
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
export const HEADER_BYTES = SECTOR_BYTES;

/** Since format 2, each segment starts with marks: without them no older segment could be removed. */
const FORMAT_VERSION = 2;
const MAGIC = Buffer.from('CONCORDL');
/** Zeros that are written at once. A larger slice would delay a sync of the log that comes behind it. */
const SLICE_BYTES = 1 << 20;
/** Pause between slices, unless somebody waits for the segment, ms. Without it, appends to the log take five times as long meanwhile. */
const PAUSE_MS = 5;

/** How zeros are written beside the other work of a node. Both functions are called between slices. */
export interface Pace {
  readonly scheduler: Scheduler;
  /** Returns true to give up the work, with the code ECANCELED. */
  readonly cancelled?: () => boolean;
  /** Returns true when nothing else needs the disk more. Without this function the work is always urgent. */
  readonly urgent?: () => boolean;
}

/** The path of a segment; with the ending 'tmp' while it is being made. */
export function segmentPath(folder: string, id: number, ending: 'log' | 'tmp' = 'log'): string {
  return `${folder}/${String(id).padStart(10, '0')}.${ending}`;
}

/** The number in a segment's file name, and whether it was finished; null for a file that is not the log's. */
export function parseSegmentName(name: string): { id: number; finished: boolean } | null {
  const match = /^(\d{10,})\.(log|tmp)$/.exec(name);
  return match === null ? null : { id: Number(match[1]), finished: match[2] === 'log' };
}

/** Makes segment `id`, replacing a file of that number. After an error no file is left. */
export function createSegment(
  options: Pace & {
    readonly files: Files;
    readonly folder: string;
    readonly id: number;
    /** Length of the file, a multiple of SECTOR_BYTES. */
    readonly size: number;
  },
  done: Done<Segment | null>,
): void {
  const { files, folder, id, size } = options;
  const path = segmentPath(folder, id);
  const temporary = segmentPath(folder, id, 'tmp');
  const make: Done<File> = (openError, file) => {
    if (openError) return done(openError, null);
    const discard = (error: Error) => file.close(() => files.remove(temporary, () => done(error, null)));
    fill(file, options, (fillError) => {
      if (fillError) return discard(fillError);
      files.rename(temporary, path, (renameError) => {
        if (renameError) return discard(renameError);
        files.syncFolder(folder, (syncError) => {
          if (syncError) file.close(() => done(syncError, null));
          else done(null, { id, size, path, file });
        });
      });
    });
  };
  // Remove what an earlier attempt on a full disk may have left: a segment is never made from a used file.
  files.remove(temporary, () => files.open(temporary, { exclusive: true, durable: true, direct: true }, make));
}

/** Opens segment `id` and checks its header. Fails with StorageError when it is damaged or has an unknown format. */
export function openSegment(files: Files, folder: string, id: number, done: Done<Segment | null>): void {
  const path = segmentPath(folder, id);
  files.open(path, { durable: true }, (openError, file) => {
    if (openError) return done(openError, null);
    const refuse = (error: Error) => file.close(() => done(error, null));
    file.read(0, HEADER_BYTES, (readError, bytes) => {
      if (readError) return refuse(readError);
      const size = decodeHeader(bytes, path, id);
      if (typeof size !== 'number') return refuse(size);
      file.size((sizeError, actual) => {
        if (sizeError) return refuse(sizeError);
        if (actual !== size) return refuse(new StorageError('ROT', path, actual, `the file should have ${size} bytes`));
        done(null, { id, size, path, file });
      });
    });
  });
}

/**
 * Removes segment `id` durably. It must be the oldest one, and not open. Never remove two at once: after a power cut the older of them could still be there
 * without the newer, which would look like damage.
 */
export function removeSegment(files: Files, folder: string, id: number, done: Done): void {
  files.remove(segmentPath(folder, id), (error) => {
    // An earlier attempt may have removed the file, and failed to sync the folder.
    if (error && error.code !== 'ENOENT') done(error);
    else files.syncFolder(folder, done);
  });
}

/** Writes zeros from `from` to `to` of a segment's file, slice by slice. */
export function writeZeros(file: File, from: number, to: number, pace: Pace, done: Done): void {
  if (from >= to) {
    done(null);
    return;
  }
  if (pace.cancelled?.()) {
    done(fileError('ECANCELED', 'the preallocation of the log segment was cancelled'));
    return;
  }
  const slice = zeros(Math.min(SLICE_BYTES, to - from));
  const next = () => writeZeros(file, from + slice.length, to, pace, done);
  const pause: Done = (error) => {
    if (error) done(error);
    else if (from + slice.length < to && pace.urgent?.() === false) pace.scheduler.after(PAUSE_MS, next);
    else pace.scheduler.defer(next);
  };
  file.write(from, slice, pause);
}

/** Writes the header last, or in one write with the rest: so a file that has a header is complete. */
function fill(file: File, segment: Pace & { readonly id: number; readonly size: number }, done: Done): void {
  const { id, size } = segment;
  if (size <= SLICE_BYTES) {
    const whole = Buffer.alloc(size);
    encodeHeader(id, size).copy(whole);
    file.write(0, whole, done);
    return;
  }
  const header: Done = (error) => (error ? done(error) : file.write(0, encodeHeader(id, size), done));
  writeZeros(file, 0, size, segment, header);
}

function encodeHeader(id: number, size: number): Buffer {
  const bytes = Buffer.alloc(HEADER_BYTES);
  MAGIC.copy(bytes);
  bytes.writeUInt32BE(FORMAT_VERSION, 8);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 12)), 12);
  bytes.writeUInt32BE(id, 16);
  bytes.writeUIntBE(size, 20, 6);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, HEADER_BYTES - 4)), HEADER_BYTES - 4);
  return bytes;
}

/** The length in the header, or what is wrong with it. */
function decodeHeader(bytes: Buffer, path: string, id: number): number | StorageError {
  const rot = (what: string) => new StorageError('ROT', path, 0, what);
  if (bytes.length < HEADER_BYTES) return rot('the file is shorter than its header');
  if (!MAGIC.equals(bytes.subarray(0, 8))) return rot('the file is not a log segment');
  if (bytes.readUInt32BE(12) !== crc32(bytes.subarray(0, 12))) return rot('the segment header is corrupt');
  const version = bytes.readUInt32BE(8);
  if (version !== FORMAT_VERSION) return formatError(path, 8, 'log', version, FORMAT_VERSION);
  if (bytes.readUInt32BE(HEADER_BYTES - 4) !== crc32(bytes.subarray(0, HEADER_BYTES - 4)))
    return rot('the segment header is corrupt');
  if (bytes.readUInt32BE(16) !== id) return rot(`expected log segment ${id}, but found ${bytes.readUInt32BE(16)}`);
  return bytes.readUIntBE(20, 6);
}
