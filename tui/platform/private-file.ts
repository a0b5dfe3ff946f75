/** Writes backups and recordings with owner-only permissions, replacing only a file of the same kind. */
import { open } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { constants, gunzipSync } from 'node:zlib';
import { checkSameCluster, HEADER_READ_BYTES, hasBackupMagic } from '../../protocol/backup/backup-format.js';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/platform/system-error.js';
import { type LocalDestination, type SaveOptions, saveToDestination } from './local-file.js';

interface FileKind {
  readonly name: string;
  /** True if a file that starts with `header` is of this kind. The file can be truncated or of any version. */
  matches(header: Buffer): boolean;
}

export const BACKUP_FILE: FileKind = { name: 'backup', matches: hasBackupMagic };

export const RECORDING_FILE: FileKind = {
  name: 'recording',
  matches(header) {
    try {
      // A recording is gzipped JSON whose first key is `recording`.
      return gunzipSync(header, { finishFlush: constants.Z_SYNC_FLUSH }).toString('latin1').startsWith('{"recording":');
    } catch {
      return false;
    }
  },
};

interface PrivateFileOptions extends Pick<SaveOptions, 'onWritten'> {
  readonly kind: FileKind;
  readonly force: boolean;
  /** The identity of the cluster that a backup is of. Not even `force` replaces a backup that may be of another. */
  readonly cluster?: string;
  /** The advice in the error if the existing file is of another kind. Default: rename, or pass `--force`. */
  readonly advice?: string;
  readonly signal?: AbortSignal | undefined;
  /** Runs when the data is complete, and returns a path in the destination's directory. Default: the destination. */
  choosePath?(): string;
}

/** Writes the stream to a file with mode 0600. @throws ConcordError LOCAL_FILE, CANCELLED, or the stream's error */
export async function savePrivateFile(
  read: () => Readable,
  destination: LocalDestination,
  options: PrivateFileOptions,
): Promise<void> {
  const check = async (path: string) => {
    if (!destination.isStream) await checkReplaceable(path, options);
    return path;
  };
  await check(destination.file);
  // Check again before the rename: a backup can take hours, during which another file can take its name.
  const choosePath = () => check(options.choosePath?.() ?? destination.file);
  await saveToDestination(read, destination, options.signal, { mode: 0o600, choosePath, onWritten: options.onWritten });
}

async function checkReplaceable(file: string, options: PrivateFileOptions): Promise<void> {
  const { kind, force, cluster, advice = 'choose another name, or replace it with --force' } = options;
  if (force && cluster === undefined) return;
  let header: Buffer;
  try {
    header = await readHeader(file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return;
    const problem = `could not be read to check that it is a ${kind.name} (${describeSystemError(error)})`;
    const remedy = cluster === undefined ? advice : 'move that file away, or choose another name';
    throw new ConcordError('LOCAL_FILE', `${file} exists and ${problem}: ${remedy}`);
  }
  if (cluster !== undefined) checkSameCluster(file, header, cluster);
  // An empty file, such as `mktemp` creates, is safe to replace.
  if (force || header.length === 0 || kind.matches(header)) return;
  throw new ConcordError('LOCAL_FILE', `${file} exists and is not a ${kind.name}: ${advice}`);
}

async function readHeader(file: string): Promise<Buffer> {
  await using handle = await open(file, 'r');
  const { buffer, bytesRead } = await handle.read(Buffer.alloc(HEADER_READ_BYTES), 0, HEADER_READ_BYTES, 0);
  return buffer.subarray(0, bytesRead);
}
