/** Writes backups and recordings. Only their owner can read them, and they replace only a file of their own kind. */
import { open } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { constants, gunzipSync } from 'node:zlib';
import { isBackup } from '../../protocol/backup.js';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/system-message.js';
import { type Destination, save } from './local-file.js';

interface FileKind {
  readonly name: string;
  /** True if a file that starts with `head` is of this kind. The file can be truncated or of any version. */
  matches(head: Buffer): boolean;
}

export const BACKUP_FILE: FileKind = { name: 'backup', matches: isBackup };

export const RECORDING_FILE: FileKind = {
  name: 'recording',
  matches(head) {
    try {
      // The format is described in session/recording-file.ts.
      return gunzipSync(head, { finishFlush: constants.Z_SYNC_FLUSH }).toString('latin1').startsWith('{"recording":');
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

const HEAD_BYTES = 4096;

/** Like `save`, with mode 0600. @throws ConcordError LOCAL_FILE, CANCELLED, or what the stream fails with */
export async function savePrivate(
  read: () => Readable,
  destination: Destination,
  options: PrivateFileOptions,
): Promise<void> {
  const check = async () => {
    if (!options.force && !destination.isOpen) await checkReplaceable(destination.file, options);
  };
  await check();
  // A backup can take hours, during which another file can get its name.
  await save(read, destination, options.signal, { mode: 0o600, beforeRename: check });
}

async function checkReplaceable(file: string, options: PrivateFileOptions): Promise<void> {
  const { kind, advice = 'choose another name, or replace it with --force' } = options;
  let problem = `is not a ${kind.name}`;
  try {
    const head = await readHead(file);
    // An empty file, as `mktemp` creates it, holds nothing that could be lost.
    if (head.length === 0 || kind.matches(head)) return;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return;
    problem = `could not be read to check that it is a ${kind.name} (${describeSystemError(error)})`;
  }
  throw new ConcordError('LOCAL_FILE', `${file} exists and ${problem}: ${advice}`);
}

async function readHead(file: string): Promise<Buffer> {
  await using handle = await open(file, 'r');
  const { buffer, bytesRead } = await handle.read(Buffer.alloc(HEAD_BYTES), 0, HEAD_BYTES, 0);
  return buffer.subarray(0, bytesRead);
}
