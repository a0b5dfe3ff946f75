/** Writes a local file atomically, or streams to a pipe or device. */
import { constants, createWriteStream, open as openCallback, type Stats } from 'node:fs';
import { type FileHandle, lstat, open, readlink, realpath, rename, rm, stat } from 'node:fs/promises';
import { Socket } from 'node:net';
import { basename, dirname, isAbsolute, join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { ConcordError } from '../../protocol/errors.js';
import { syncSavedFile } from '../../protocol/platform/durable-directory.js';
import { describeSystemError } from '../../protocol/platform/system-error.js';
import { createTempName } from './temp-files.js';

const openFd = promisify(openCallback) as (file: string, flags: number) => Promise<number>;

const SYNC_INTERVAL_BYTES = 1 << 20;

export interface LocalDestination {
  readonly file: string;
  readonly existing: Stats | undefined;
  /** True for a pipe, a device or a descriptor opened by the shell, which is written to instead of replaced. */
  readonly isStream: boolean;
}

/** Returns the number of the descriptor that `file` names, as opened by `5> all.log` or `>(gzip > a.gz)`. */
export function parseDescriptorPath(file: string | undefined): number | undefined {
  const [, digits] = /^\/dev\/fd\/(\d+)$/.exec(file === '/dev/stderr' ? '/dev/fd/2' : (file ?? '')) ?? [];
  return digits === undefined ? undefined : Number(digits);
}

/** `local` is a file or directory. Default: `path`'s base name. @throws ConcordError LOCAL_FILE */
export async function resolveDestination(path: string, local: string | undefined): Promise<LocalDestination> {
  const name = basename(path);
  const existing = await statIfExists(local ?? name);
  if (local !== undefined && existing?.isDirectory()) return resolveDestination(path, join(local, name));
  const isStream = existing !== undefined && (!existing.isFile() || parseDescriptorPath(local) !== undefined);
  const file = local ?? name;
  return { file: isStream ? file : await followSymlinks(file), existing, isStream };
}

async function statIfExists(file: string): Promise<Stats | undefined> {
  try {
    return await stat(file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw toWriteError(file, error, '');
  }
}

/** Returns the final target of a symlink, even if it does not exist, so that writing does not replace the link. */
async function followSymlinks(file: string): Promise<string> {
  const isLink = await lstat(file).then(
    (stats) => stats.isSymbolicLink(),
    () => false,
  );
  if (!isLink) return file;
  const target = await readlink(file);
  return followSymlinks(isAbsolute(target) ? target : `${await realpath(dirname(file))}/${target}`);
}

export interface SaveOptions {
  /** File permissions. Default: those of the replaced file, or else those that the umask gives. */
  readonly mode?: number;
  /** Runs when the data is complete, and returns the path to save it as. If it rejects, nothing is replaced. */
  choosePath?(): Promise<string>;
  /** If false, the caller must sync the directory to make the file's name durable. Default: true. */
  readonly syncsDirectory?: boolean;
  /** Receives each piece once a regular file no longer needs it. Never called for a pipe or device. */
  readonly onWritten?: ((piece: Buffer) => void) | undefined;
}

/** Saves and returns the stream; replaces a file atomically and durably. @throws ConcordError LOCAL_FILE, CANCELLED */
export async function saveToDestination<S extends Readable>(
  read: () => S,
  destination: LocalDestination,
  signal: AbortSignal | undefined,
  { mode, choosePath, syncsDirectory = true, onWritten }: SaveOptions = {},
): Promise<S> {
  const { file, existing, isStream } = destination;
  if (isStream) {
    const sink = await openStream(destination, signal);
    const stream = read();
    await pipeline(stream, sink).catch((error: unknown) => {
      throw toWriteError(file, error, '');
    });
    return stream;
  }
  const tempFile = join(dirname(file), createTempName());
  let stream: S;
  let path: string;
  try {
    {
      await using handle = await createTempFile(tempFile, existing, mode);
      stream = read();
      await writeDurably(stream, handle, onWritten);
    }
    path = (await choosePath?.()) ?? file;
    await rename(tempFile, path);
  } catch (error) {
    await rm(tempFile, { force: true });
    throw toWriteError(
      file,
      error,
      existing === undefined ? '; no partial file was left' : '; the existing file is unchanged',
    );
  }
  if (syncsDirectory) syncSavedFile(path);
  return stream;
}

/**
 * Writes and syncs the pieces. A large file is also synced in the background, because one large sync at the end would
 * stall every other sync on that disk, such as those of a node's Raft log.
 */
export async function writeDurably(
  pieces: AsyncIterable<Buffer>,
  file: Pick<FileHandle, 'writeFile' | 'sync'>,
  onWritten?: SaveOptions['onWritten'],
): Promise<void> {
  let unsyncedBytes = 0;
  let isSyncing = false;
  let lastSync = Promise.resolve();
  for await (const piece of pieces) {
    await file.writeFile(piece);
    unsyncedBytes += piece.length;
    onWritten?.(piece);
    if (unsyncedBytes < SYNC_INTERVAL_BYTES || isSyncing) continue;
    // The system reports a failed write to only one sync.
    await lastSync;
    [unsyncedBytes, isSyncing] = [0, true];
    lastSync = file.sync();
    const onEnded = () => (isSyncing = false);
    lastSync.then(onEnded, onEnded);
  }
  await lastSync;
  await file.sync();
}

/** Creates a file with the permissions of the file that it will replace, so that partial data is not exposed. */
async function createTempFile(
  tempFile: string,
  existing: Stats | undefined,
  mode: number | undefined,
): Promise<FileHandle> {
  if (existing === undefined) return open(tempFile, 'wx', mode);
  const handle = await open(tempFile, 'wx', 0o600);
  // Ignore a failure, because only root can change a file's owner.
  await handle.chown(existing.uid, existing.gid).catch(() => {});
  if (mode === undefined) await handle.chmod(existing.mode & 0o7777);
  return handle;
}

const READER_POLL_INTERVAL_MS = 20;

async function openStream({ file, existing }: LocalDestination, signal: AbortSignal | undefined): Promise<Writable> {
  try {
    const fd = parseDescriptorPath(file);
    if (!existing?.isFIFO())
      // Reuse the shell's descriptor, because a reopened file would not share its write offset with the shell.
      return fd === undefined
        ? (await open(file, 'a')).createWriteStream()
        : createWriteStream(file, { fd, autoClose: false });
    // Poll, because a blocking open would wait for a reader in Node's thread pool and keep the process from exiting.
    for (;;) {
      const fd = await openFd(file, constants.O_WRONLY | constants.O_NONBLOCK).catch(ignoreNoPipeReader);
      if (fd !== undefined) return new Socket({ fd, readable: false, writable: true });
      if (signal?.aborted)
        throw new ConcordError('CANCELLED', `no process is reading from the pipe ${file}`, { definite: true });
      await sleep(READER_POLL_INTERVAL_MS);
    }
  } catch (error) {
    throw toWriteError(file, error, '');
  }
}

function ignoreNoPipeReader(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENXIO') throw error;
}

function toWriteError(file: string, error: unknown, suffix: string): unknown {
  if (error instanceof ConcordError) return error;
  const details = { system_code: (error as NodeJS.ErrnoException).code ?? null };
  return new ConcordError('LOCAL_FILE', `${file} cannot be written: ${describeSystemError(error)}${suffix}`, {
    details,
  });
}
