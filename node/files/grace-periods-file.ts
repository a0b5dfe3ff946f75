/**
 * Saves the recently used chunks on shutdown. Otherwise, a cluster that never runs for an hour could never delete a
 * chunk. The file is valid only for the next start. After a crash it is missing or stale, and all chunks count as used.
 */
import { crc32 } from 'node:zlib';
import { decode, encode } from '../../protocol/encoding/codec.js';
import { bytes, list, text, tuple, u32, u53 } from '../../protocol/encoding/fields.js';
import type { FileSystem } from '../environment/environment.js';
import type { SavedGraceBucket } from './grace-periods.js';

const FILE_NAME = 'touched';
export const FORMAT_VERSION = 1;
/** File body, after its CRC: [format version, boot ID, since, until, [[bucket number, filter bits], ...]]. */
const FILE_SCHEMA = tuple(u32, text(64), u53, u53, list(tuple(u53, bytes(1 << 23)), 16));
const CRC_BYTES = 4;

/** The chunks that a process had recently used when it stopped, which must not be garbage collected yet. */
export interface SavedGracePeriods {
  /** All chunk uses between the cluster times `since` and `until` are recorded. */
  readonly since: number;
  readonly until: number;
  readonly buckets: readonly SavedGraceBucket[];
}

/** Saves the chunk uses under this process's boot ID. Errors are ignored, since they only delay garbage collection. */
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
  // Remove the old file first, because the tail of a longer file would remain after the new bytes.
  files.remove(path, () =>
    files.open(path, { create: true }, (error, file) => {
      if (error) done();
      else file.write(0, Buffer.concat([crc, body]), () => file.close(done));
    }),
  );
}

/** Loads the chunk uses that the process with `bootId` saved; null if there are none or they are unreadable. */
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
    // Another release may have written the file in a different format.
    return null;
  }
}
