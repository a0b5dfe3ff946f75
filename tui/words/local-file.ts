/** A file of this machine that is written whole or not at all; or a pipe or a device, which takes what comes. */
import { randomBytes } from 'node:crypto';
import { constants, createWriteStream, open as openCallback, type Stats } from 'node:fs';
import { type FileHandle, lstat, open, readlink, realpath, rename, rm, stat } from 'node:fs/promises';
import { Socket } from 'node:net';
import { basename, dirname, isAbsolute, join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { ConcordError } from '../../protocol/errors.js';
import { describeSystemError } from '../../protocol/system-message.js';

const openFd = promisify(openCallback) as (file: string, flags: number) => Promise<number>;

/** Where a file goes that is called `path` in the cluster. */
export interface LocalDestination {
  readonly file: string;
  /** What is there; undefined where nothing is. */
  readonly existing: Stats | undefined;
  /** That is no file to be replaced but something that takes bytes: a pipe, a device, what a shell has opened. */
  readonly isStream: boolean;
}

/** What a shell has opened for this process, as `5> all.log` and `>(gzip > a.gz)` do: its number. */
function parseDescriptorPath(file: string | undefined): number | undefined {
  const [, digits] = /^\/dev\/fd\/(\d+)$/.exec(file === '/dev/stderr' ? '/dev/fd/2' : (file ?? '')) ?? [];
  return digits === undefined ? undefined : Number(digits);
}

/**
 * `local`: a name or a folder. Without it the file keeps the last part of its path and goes into the working folder, where it replaces nothing.
 * @throws ConcordError LOCAL_FILE
 */
export async function resolveDestination(path: string, local: string | undefined): Promise<LocalDestination> {
  const name = basename(path);
  const existing = await statIfExists(local ?? name);
  if (local === undefined && existing !== undefined)
    throw new ConcordError(
      'LOCAL_FILE',
      `local file ${name} already exists: to overwrite it, name the destination, as in \`get ${path} ./${name}\``,
    );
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

/** The file that a link leads to, whether it is there or not: the link stays one. */
async function followSymlinks(file: string): Promise<string> {
  const isLink = await lstat(file).then(
    (stats) => stats.isSymbolicLink(),
    () => false,
  );
  if (!isLink) return file;
  const target = await readlink(file);
  return followSymlinks(isAbsolute(target) ? target : `${await realpath(dirname(file))}/${target}`);
}

interface SaveOptions {
  /** Default: the mode of the file that is replaced, or else the mode that the umask gives. */
  readonly mode?: number;
  /** Runs when the data is complete. If it rejects, the destination is not replaced. */
  beforeRename?(): Promise<void>;
}

/**
 * Writes the stream that `read` opens, and returns it. A file is written under another name in the same folder, and renamed when all is on the disk.
 * @throws ConcordError LOCAL_FILE, CANCELLED, or what the stream fails with
 */
export async function saveToDestination<S extends Readable>(
  read: () => S,
  destination: LocalDestination,
  signal: AbortSignal | undefined,
  { mode, beforeRename }: SaveOptions = {},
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
  const tempFile = join(dirname(file), `.concord-${randomBytes(6).toString('hex')}.part`);
  try {
    const handle = await createTempFile(tempFile, existing, mode);
    const stream = read();
    await pipeline(stream, handle.createWriteStream({ flush: true }));
    await beforeRename?.();
    await rename(tempFile, file);
    return stream;
  } catch (error) {
    await rm(tempFile, { force: true });
    throw toWriteError(
      file,
      error,
      existing === undefined ? '; no partial file was left' : '; the existing file is unchanged',
    );
  }
}

/** A new file with the rights of the one that it will replace: nobody else reads in it meanwhile. */
async function createTempFile(
  tempFile: string,
  existing: Stats | undefined,
  mode: number | undefined,
): Promise<FileHandle> {
  if (existing === undefined) return open(tempFile, 'wx', mode);
  const handle = await open(tempFile, 'wx', 0o600);
  // Only root may give a file away; anybody else owns it from now on.
  await handle.chown(existing.uid, existing.gid).catch(() => {});
  if (mode === undefined) await handle.chmod(existing.mode & 0o7777);
  return handle;
}

/** How often it is looked whether somebody reads from a pipe, ms. */
const READER_POLL_INTERVAL_MS = 20;

/** @throws ConcordError LOCAL_FILE, CANCELLED */
async function openStream({ file, existing }: LocalDestination, signal: AbortSignal | undefined): Promise<Writable> {
  try {
    const fd = parseDescriptorPath(file);
    if (!existing?.isFIFO())
      // Opened anew it would be written from its beginning, and the shell would go on where it was.
      return fd === undefined
        ? (await open(file, 'a')).createWriteStream()
        : createWriteStream(file, { fd, autoClose: false });
    // Opened as a file it would wait for its reader in one of the threads that Node has for files, and the program could not even end meanwhile.
    for (;;) {
      const fd = await openFd(file, constants.O_WRONLY | constants.O_NONBLOCK).catch(ignoreNoReader);
      if (fd !== undefined) return new Socket({ fd, readable: false, writable: true });
      if (signal?.aborted)
        throw new ConcordError('CANCELLED', `no process is reading from the pipe ${file}`, { definite: true });
      await sleep(READER_POLL_INTERVAL_MS);
    }
  } catch (error) {
    throw toWriteError(file, error, '');
  }
}

/** undefined when nobody reads from the pipe yet. */
function ignoreNoReader(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENXIO') throw error;
}

function toWriteError(file: string, error: unknown, suffix: string): unknown {
  if (error instanceof ConcordError) return error;
  return new ConcordError('LOCAL_FILE', `${file} cannot be written: ${describeSystemError(error)}${suffix}`);
}
