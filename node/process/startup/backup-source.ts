/**
 * The archive for a restore, which reads it twice: to verify it and to write its contents. A pipe can be read only
 * once, so the first pass copies it to an unlinked file, which cannot outlive the process.
 */
import { createHash, randomBytes } from 'node:crypto';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import {
  ArchiveError,
  type BackupRecord,
  END_RECORD_BYTES,
  type RestoreFailure,
  readBackupRecords,
} from '../../../protocol/backup/backup-format.js';
import { ConcordError } from '../../../protocol/errors.js';
import { isStandardInput } from '../../../protocol/platform/standard-paths.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { type FileError, isOutOfSpace } from '../../environment/callbacks.js';

const READ_BUFFER_BYTES = 1 << 20;

export class BackupSource {
  readonly displayName: string;
  /** The size of the backup in bytes, valid once it has been read to the end. */
  bytes = 0;
  /** The SHA-256 of the backup in hexadecimal, valid once it has been read to the end. */
  sha256 = '';
  #tail: Buffer = Buffer.alloc(0);
  readonly #path: string;
  readonly #spoolDirectory: string;
  /** The backup itself if it is a regular file, and otherwise its temporary copy. Null until it is first read. */
  #seekableFile: FileHandle | null = null;

  constructor(path: string, spoolDirectory: string) {
    this.displayName = path === '-' ? 'standard input' : path;
    this.#path = path;
    this.#spoolDirectory = spoolDirectory;
  }

  /** The backup's `end` record in hexadecimal, valid once the backup has been read to the end. */
  get fingerprint(): string {
    return this.#tail.toString('hex');
  }

  /** Reads the backup from its start. Calls must not overlap. @throws ConcordError LOCAL_FILE */
  async *records(): AsyncGenerator<BackupRecord, void, undefined> {
    const buffers = this.#readBuffers();
    try {
      yield* readBackupRecords(buffers);
    } catch (error) {
      if (error instanceof ConcordError)
        throw this.createError(error.message, error instanceof ArchiveError ? { cause: 'archive' } : error.details);
      throw new ConcordError('LOCAL_FILE', `${this.displayName} cannot be read: ${describeSystemError(error)}`);
    } finally {
      await buffers.return();
    }
  }

  createError(problem: string, failure: RestoreFailure): ConcordError {
    return new ConcordError('LOCAL_FILE', `${this.displayName}: ${problem}`, { details: { ...failure, problem } });
  }

  async close(): Promise<void> {
    await this.#seekableFile?.close();
  }

  async *#readBuffers(): AsyncGenerator<Buffer, void, undefined> {
    this.bytes = 0;
    const hash = this.sha256 === '' ? createHash('sha256') : undefined;
    for await (const buffer of this.#seekableFile === null
      ? this.#readFirstPass()
      : readFileBuffers(this.#seekableFile, 0)) {
      this.bytes += buffer.length;
      hash?.update(buffer);
      this.#tail = Buffer.concat([this.#tail, buffer.subarray(-END_RECORD_BYTES)]).subarray(-END_RECORD_BYTES);
      yield buffer;
    }
    this.sha256 = hash?.digest('hex') ?? this.sha256;
  }

  async *#readFirstPass(): AsyncGenerator<Buffer, void, undefined> {
    if (isStandardInput(this.#path)) {
      if (process.stdin.isTTY)
        throw new ConcordError(
          'LOCAL_FILE',
          'expected a backup, but found a terminal: pipe the backup into the command',
        );
      return yield* this.#copyToSpoolFile(process.stdin);
    }
    const handle = await open(this.#path);
    if ((await handle.stat()).isFile()) {
      this.#seekableFile = handle;
      return yield* readFileBuffers(handle, 0);
    }
    try {
      yield* this.#copyToSpoolFile(readFileBuffers(handle, null));
    } finally {
      await handle.close();
    }
  }

  async *#copyToSpoolFile(buffers: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, undefined> {
    const throwSpoolError = (error: FileError): never => {
      const reason = `cannot store a temporary copy in ${this.#spoolDirectory}: ${describeSystemError(error)}`;
      throw new ConcordError('LOCAL_FILE', reason, { details: isOutOfSpace(error) ? { cause: 'space' } : {} });
    };
    const path = `${this.#spoolDirectory}/.backup-${randomBytes(6).toString('hex')}`;
    const copy = await open(path, 'ax+', 0o600).catch(throwSpoolError);
    this.#seekableFile = copy;
    await unlink(path).catch(throwSpoolError);
    for await (const buffer of buffers) {
      await copy.appendFile(buffer).catch(throwSpoolError);
      yield buffer;
    }
  }
}

/** `start` is the offset of the first byte, or null for a pipe. */
async function* readFileBuffers(handle: FileHandle, start: number | null): AsyncGenerator<Buffer, void, undefined> {
  const buffer = Buffer.allocUnsafeSlow(READ_BUFFER_BYTES);
  for (let position = start; ;) {
    const { bytesRead } = await handle.read(buffer, 0, READ_BUFFER_BYTES, position);
    if (bytesRead === 0) return;
    if (position !== null) position += bytesRead;
    yield Buffer.from(buffer.subarray(0, bytesRead));
  }
}
