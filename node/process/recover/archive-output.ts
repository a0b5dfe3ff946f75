/** The destination of the archive from `recover`: standard output, a pipe, or a file that appears atomically. */

import { createWriteStream, existsSync, realpathSync, statSync } from 'node:fs';
import { open, rename } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join, relative, sep } from 'node:path';
import type { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { isatty } from 'node:tty';
import { prepareDescriptor } from '../../../protocol/backup/backup-descriptor.js';
import {
  checkSameCluster,
  HEADER_READ_BYTES,
  hasBackupMagic,
  INCOMPLETE_SUFFIX,
} from '../../../protocol/backup/backup-format.js';
import { ConcordError } from '../../../protocol/errors.js';
import { syncSavedFile } from '../../../protocol/platform/durable-directory.js';
import { isStandardOutput } from '../../../protocol/platform/standard-paths.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { identityPath } from '../../storage/identity.js';
import { usageError } from '../startup/load-identity.js';

export class ArchiveOutput {
  readonly isStandardOutput: boolean;
  /** The regular file to create or replace, with links resolved. Null for a stream. */
  readonly file: string | null;
  readonly #path: string;

  /** @throws if the directory of `path` does not exist */
  constructor(path: string) {
    this.#path = path;
    this.isStandardOutput = isStandardOutput(path);
    const stats = this.isStandardOutput ? undefined : statSync(path, { throwIfNoEntry: false });
    if (stats?.isDirectory()) throw usageError(`--output must name a file, but ${path} is a directory`);
    if (this.isStandardOutput || stats?.isFile() === false) this.file = null;
    else this.file = stats === undefined ? join(realpathSync(dirname(path)), basename(path)) : realpathSync(path);
  }

  /** The directory for temporary files. Next to the output file, they need no second disk and can be renamed. */
  get scratchParent(): string {
    return this.file === null ? tmpdir() : dirname(this.file);
  }

  /** @throws ConcordError USAGE if the output is a terminal, an existing non-backup file or in a data directory */
  async check(dataDirectories: readonly string[]): Promise<void> {
    if (this.isStandardOutput && isatty(1)) throw terminalError();
    if (this.isStandardOutput) prepareDescriptor(1, 'standard output');
    const scratch = realpathSync(this.scratchParent);
    const isInside = (directory: string) => relative(realpathSync(directory), scratch).split(sep)[0] !== '..';
    const enclosing = dataDirectories.find((directory) => existsSync(identityPath(directory)) && isInside(directory));
    if (enclosing !== undefined)
      throw usageError(`recover does not write to the data directory ${enclosing}: choose another --output`);
    if (this.file !== null && (await classifyFile(this.file)) === 'other')
      throw usageError(`${this.#path} exists and is not a backup: choose another --output`);
  }

  /**
   * `scratch` must be a directory in `scratchParent`. `isIncomplete` is called after the archive's last piece. Returns
   * the path of an incomplete archive that was set aside to keep an existing backup, and otherwise null.
   * @throws ConcordError LOCAL_FILE, also if the file to replace may be a backup of another cluster than `cluster`
   */
  async write(
    archive: AsyncIterable<Buffer>,
    cluster: string,
    scratch: string,
    isIncomplete: () => boolean,
  ): Promise<string | null> {
    const partialPath = join(scratch, 'archive');
    try {
      await pipeline(archive, await this.#open(partialPath));
      if (this.file === null) return null;
      const isSetAside = isIncomplete() && (await classifyFile(this.file)) !== 'empty';
      const path = isSetAside ? this.file + INCOMPLETE_SUFFIX : this.file;
      if (isSetAside && (await classifyFile(path)) === 'other')
        throw usageError(`the backup is incomplete, and ${path} exists and is not a backup: choose another --output`);
      checkSameCluster(path, await readHeader(path), cluster);
      await rename(partialPath, path);
      syncSavedFile(path);
      return isSetAside ? path : null;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).syscall === undefined) throw error;
      const name = this.isStandardOutput ? 'standard output' : this.#path;
      throw new ConcordError('LOCAL_FILE', `the backup cannot be written to ${name}: ${describeSystemError(error)}`);
    }
  }

  async #open(partialPath: string): Promise<Writable> {
    if (this.file !== null) return createWriteStream(partialPath, { flags: 'wx', mode: 0o600, flush: true });
    if (this.isStandardOutput) {
      const isFile = statSync('/dev/fd/1', { throwIfNoEntry: false })?.isFile();
      // Avoid `process.stdout` for a file, because it ignores the partial write that a full disk causes.
      return isFile ? createWriteStream('', { fd: 1, autoClose: false }) : process.stdout;
    }
    const handle = await open(this.#path, 'a');
    if (isatty(handle.fd)) throw terminalError();
    return handle.createWriteStream();
  }
}

/** A file that does not exist counts as empty. */
async function classifyFile(file: string): Promise<'empty' | 'backup' | 'other'> {
  const header = await readHeader(file);
  if (header.length === 0) return 'empty';
  return hasBackupMagic(header) ? 'backup' : 'other';
}

async function readHeader(file: string): Promise<Buffer> {
  if (!existsSync(file)) return Buffer.alloc(0);
  const handle = await open(file);
  const { buffer, bytesRead } = await handle.read(Buffer.alloc(HEADER_READ_BYTES)).finally(() => handle.close());
  return buffer.subarray(0, bytesRead);
}

function terminalError(): ConcordError {
  return usageError('a backup cannot be written to a terminal: name a file, or redirect the output');
}
