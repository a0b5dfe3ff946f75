/** Writes backups and recordings. Only their owner can read them, and they replace only a file of their own kind. */
import { open } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { constants, gunzipSync } from 'node:zlib';
import { isBackup } from '../../protocol/backup.js';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/system-message.js';
import { type LocalDestination, saveToDestination } from './local-file.js';

interface FileKind {
  readonly name: string;
  /** True if a file that starts with `head` is of this kind. The file can be truncated or of any version. */
  matches(header: Buffer): boolean;
}

export const BACKUP_FILE: FileKind = { name: 'backup', matches: isBackup };

export const RECORDING_FILE: FileKind = {
  name: 'recording',
  matches(header) {
    try {
      // The format is described in session/recording-file.ts.
      return gunzipSync(header, { finishFlush: constants.Z_SYNC_FLUSH }).toString('latin1').startsWith('{"recording":');
    } catch {
      return false;
    }
  },
};

interface PrivateFileOptions {
  readonly kind: FileKind;
  /** Replace a file of any kind. */
  readonly force: boolean;
  /** The next step in the error for a file of another kind. Default: choose another name or pass --force. */
  readonly advice?: string;
  readonly signal?: AbortSignal | undefined;
}

const HEADER_BYTES = 4096;

/** Like `save`, with mode 0600. @throws ConcordError LOCAL_FILE, CANCELLED, or what the stream fails with */
export async function savePrivateFile(
  read: () => Readable,
  destination: LocalDestination,
  options: PrivateFileOptions,
): Promise<void> {
  const check = async () => {
    if (!options.force && !destination.isStream) await checkReplaceable(destination.file, options);
  };
  await check();
  // A backup can take hours, during which another file can get its name.
  await saveToDestination(read, destination, options.signal, { mode: 0o600, beforeRename: check });
}

async function checkReplaceable(file: string, options: PrivateFileOptions): Promise<void> {
  const { kind, advice = 'choose another name, or replace it with --force' } = options;
  let problem = `is not a ${kind.name}`;
  try {
    const header = await readHeader(file);
    // An empty file, as `mktemp` creates it, holds nothing that could be lost.
    if (header.length === 0 || kind.matches(header)) return;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return;
    problem = `could not be read to check that it is a ${kind.name} (${describeSystemError(error)})`;
  }
  throw new ConcordError('LOCAL_FILE', `${file} exists and ${problem}: ${advice}`);
}

async function readHeader(file: string): Promise<Buffer> {
  await using handle = await open(file, 'r');
  const { buffer, bytesRead } = await handle.read(Buffer.alloc(HEADER_BYTES), 0, HEADER_BYTES, 0);
  return buffer.subarray(0, bytesRead);
}
