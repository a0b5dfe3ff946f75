/**
 * Saves the touched chunks when a node stops: otherwise a cluster that never runs for an hour could never remove a chunk. The file counts only at the very next
 * start. After a crash there is no file, or that of an earlier stop, and then all chunks count as touched.
 */
import { crc32 } from 'node:zlib';
import { decode, encode } from '../../protocol/codec.js';
import { bytes, list, text, tuple, u32, u53 } from '../../protocol/fields.js';
import type { FileSystem } from '../world/world.js';
import type { SavedGraceBucket } from './touched.js';

const FILE_NAME = 'touched';
const FORMAT_VERSION = 1;
/** [version, name of the start, since, until, [number of the part, its bits]...], after a crc of all that. */
const FILE_SCHEMA = tuple(u32, text(64), u53, u53, list(tuple(u53, bytes(1 << 23)), 16));
const CRC_BYTES = 4;

/** The touches that a process knew when it ended. */
export interface SavedGracePeriods {
  /** All touches between these two cluster times are known, ms. */
  readonly since: number;
  readonly until: number;
  readonly buckets: readonly SavedGraceBucket[];
}

/** Saves the touches. `start`: the name of the start of this process. `done` is called even after an error: nothing is lost but time. */
export function saveGracePeriods(
  files: FileSystem,
  directory: string,
  bootId: string,
  saved: SavedGracePeriods,
  done: () => void,
): void {
  const buckets = saved.buckets.map(({ number, bits }) => [number, bits]);
  const body = encode([FORMAT_VERSION, bootId, saved.since, saved.until, buckets]);
  const crc = Buffer.alloc(CRC_BYTES);
  crc.writeUInt32BE(crc32(body));
  const path = `${directory}/${FILE_NAME}`;
  // Remove the old file first: a longer one would leave its end behind the new bytes.
  files.remove(path, () =>
    files.open(path, { create: true }, (error, file) => {
      if (error) done();
      else file.write(0, Buffer.concat([crc, body]), () => file.close(done));
    }),
  );
}

/** The touches that the process with that start has saved; null when there are none or they cannot be read. */
export function loadGracePeriods(
  files: FileSystem,
  directory: string,
  bootId: string,
  done: (saved: SavedGracePeriods | null) => void,
): void {
  files.open(`${directory}/${FILE_NAME}`, {}, (error, file) => {
    if (error) done(null);
    else
      file.size((_, size) =>
        file.read(0, size, (readError, data) =>
          file.close(() => done(readError ? null : decodeGracePeriods(data, bootId))),
        ),
      );
  });
}

function decodeGracePeriods(data: Buffer, bootId: string): SavedGracePeriods | null {
  const body = data.subarray(CRC_BYTES);
  if (data.length < CRC_BYTES || data.readUInt32BE() !== crc32(body)) return null;
  try {
    const [version, savedBootId, since, until, buckets] = FILE_SCHEMA.check(decode(body));
    if (version !== FORMAT_VERSION || savedBootId !== bootId || bootId === '') return null;
    return { since, until, buckets: buckets.map(([number, bits]) => ({ number, bits })) };
  } catch {
    // Another release may have written it.
    return null;
  }
}
