/** The state store's only writer thread. It runs the main thread's requests, one transaction at a time. */
import { closeSync, fdatasyncSync, openSync, statfsSync } from 'node:fs';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { isOutOfSpace } from '../environment/environment.js';
import { forEachPackedRow } from '../environment/packed-rows.js';
import {
  databaseSize,
  hasFreeSpace,
  hasPanicked,
  LMDB_DATA_FILE,
  type Lmdb,
  openLmdb,
  type StoreFailure,
  toStoreFailure,
  usedBytesOf,
} from './lmdb.js';
import { addChecksum, checksummedLength, FORMAT_KEY, metadataKey, rowKey, rowRangeAfter } from './store-format.js';
import {
  lowerThreadPriority,
  rowBuffersOf,
  type StoreWorkerData,
  WRITER_STATE,
  type WriterReport,
  type WriterRequest,
} from './writer-messages.js';

type WriteJob = Exclude<WriterRequest, { readonly kind: 'close' | 'reopen' }>;

const DROP_BATCH_ROWS = 4_096;

const DISK_FULL_RETRY_MS = 250;

/** On a copy-on-write file system, a transaction starts only if these bytes are free in addition to its rows. */
const FREE_SPACE_BYTES_MIN = 256 << 10;
const NO_SPACE: StoreFailure = { code: 'ENOSPC', message: 'no space left on device' };

/** Deletions that free this many bytes are worth an extra transaction that makes their pages reusable. */
const RELEASE_BYTES_MIN = 256 << 10;

/** Thrown to roll back a transaction because the process is exiting. */
class ExitingError extends Error {
  constructor() {
    super('the process is exiting');
  }
}

class StoreWorker {
  #db: Lmdb;
  /** After a panic, the state is 'closed' until the main thread has reopened the database, and then 'reopening'. */
  #handleState: 'open' | 'closed' | 'reopening' = 'open';
  readonly #isCopyOnWrite: boolean;
  readonly #directory: string;
  readonly #sharedState: Int32Array;
  readonly #port: MessagePort;
  /** Commits run in order. Key space deletions (drops) are interleaved, because no request depends on them. */
  readonly #commitJobs: WriteJob[] = [];
  readonly #dropJobs: WriteJob[] = [];
  #isWorking = false;
  #isDiskFull = false;
  #isClosing = false;
  /** The first write failure. Once it is set, nothing more is written. */
  #fatalFailure: StoreFailure | null = null;
  #wake: () => void = () => {};
  #scratch = Buffer.alloc(64 << 10);
  #usedBytes: number;

  constructor(db: Lmdb, port: MessagePort, { directory, isCopyOnWrite }: StoreWorkerData, state: Int32Array) {
    this.#db = db;
    this.#isCopyOnWrite = isCopyOnWrite;
    this.#directory = directory;
    this.#sharedState = state;
    this.#port = port;
    this.#usedBytes = usedBytesOf(db);
    db.resetReadTxn();
  }

  enqueue(request: WriterRequest): void {
    if (request.kind === 'close') this.#isClosing = true;
    else if (request.kind === 'reopen') this.#handleState = 'reopening';
    else (request.kind === 'commit' ? this.#commitJobs : this.#dropJobs).push(request);
    this.#wake();
    if (!this.#isWorking) void this.#drainQueues();
  }

  async #drainQueues(): Promise<void> {
    this.#isWorking = true;
    while (this.#commitJobs.length + this.#dropJobs.length > 0) {
      const noSpace = [await this.#runNextJob(this.#commitJobs), await this.#runNextJob(this.#dropJobs)].find(
        (failure) => failure,
      );
      this.#reportDiskFull(noSpace !== undefined);
      if (noSpace) await this.#failOrWaitForSpace(noSpace);
    }
    this.#isWorking = false;
    if (!this.#isClosing) return;
    if (this.#handleState === 'open') await this.#db.close();
    this.#port.close();
  }

  /** Runs one transaction for the queue's first job. If the disk is full, returns that failure and keeps the job. */
  async #runNextJob(queue: WriteJob[]): Promise<StoreFailure | null> {
    const [job] = queue;
    if (job === undefined) return null;
    let isComplete = true;
    try {
      if (this.#fatalFailure === null) {
        if (this.#handleState === 'reopening') this.#reopen();
        if (this.#handleState === 'closed' || !this.#hasSpaceFor(job)) return NO_SPACE;
        const usedBefore = this.#usedBytes;
        isComplete = this.#transact(() => (job.kind === 'commit' ? this.#commit(job) : this.#dropKeySpace(job)));
        if (usedBefore - this.#usedBytes >= RELEASE_BYTES_MIN) this.#releaseFreedPages();
        await this.#db.flushed;
      }
    } catch (error) {
      const failure = toStoreFailure(error);
      if (isDiskFullFailure(failure, this.#directory)) {
        await this.#closeIfPanicked();
        return { ...failure, code: 'ENOSPC' };
      }
      this.#fatalFailure = failure;
    }
    if (isComplete) this.#completeJob(queue, this.#fatalFailure);
    return null;
  }

  /** On a copy-on-write file system, a futile transaction would use up the space that the write-ahead log needs. */
  #hasSpaceFor(job: WriteJob): boolean {
    if (!this.#isCopyOnWrite) return true;
    const rows = job.kind === 'commit' ? job.rows : [];
    const { bavail, bsize } = statfsSync(this.#directory);
    return bavail * bsize >= rows.reduce((sum, { packed }) => sum + packed.byteLength, FREE_SPACE_BYTES_MIN);
  }

  async #closeIfPanicked(): Promise<void> {
    if (!this.#isCopyOnWrite || this.#handleState !== 'open' || !hasPanicked(this.#db)) return;
    this.#handleState = 'closed';
    await this.#db.close();
    this.#post({ kind: 'panic' });
  }

  #reopen(): void {
    // The failed meta page may have reached the disk. LMDB has reverted it in the page cache, and that revert must be
    // durable before the next transaction overwrites the pages that the failed meta page references.
    const fd = openSync(`${this.#directory}/${LMDB_DATA_FILE}`, 'r+');
    try {
      fdatasyncSync(fd);
    } finally {
      closeSync(fd);
    }
    this.#db = withExitGuard(this.#sharedState, () => openLmdb(this.#directory, { readOnly: false }));
    this.#handleState = 'open';
  }

  #transact(work: () => boolean): boolean {
    return withExitGuard(this.#sharedState, () => {
      let isComplete = false;
      let usedBytes = 0;
      // The callback must return nothing, because lmdb defers the commit if it gets a promise.
      this.#db.transactionSync(() => {
        isComplete = work();
        usedBytes = usedBytesOf(this.#db);
      });
      this.#usedBytes = usedBytes;
      return isComplete;
    });
  }

  /**
   * LMDB reuses the pages that a transaction freed only from the second transaction after it, because the older meta
   * page still refers to them. This minimal transaction therefore keeps the next checkpoint from growing the file.
   */
  #releaseFreedPages(): void {
    // On a copy-on-write file system, a reused page needs as much free space as a new page.
    if (this.#isCopyOnWrite) return;
    try {
      this.#transact(() => {
        this.#db.putSync(FORMAT_KEY, this.#db.get(FORMAT_KEY) as Buffer);
        return true;
      });
    } catch (error) {
      if (!isDiskFullFailure(toStoreFailure(error), this.#directory)) throw error;
    }
  }

  #throwIfExiting(): void {
    if (Atomics.load(this.#sharedState, 0) === WRITER_STATE.stop) throw new ExitingError();
  }

  #commit({ rows, metadata }: Extract<WriteJob, { kind: 'commit' }>): boolean {
    for (const { space, packed } of rows) {
      const bytes = Buffer.from(packed.buffer, packed.byteOffset, packed.byteLength);
      forEachPackedRow(bytes, (key, value) => {
        this.#throwIfExiting();
        if (value === null) this.#db.removeSync(rowKey(space, key));
        else this.#put(rowKey(space, key), value);
      });
    }
    if (metadata !== null) this.#put(metadataKey(metadata.group), Buffer.from(metadata.bytes));
    return true;
  }

  #dropKeySpace({ space }: Extract<WriteJob, { kind: 'drop' }>): boolean {
    const keys = [...this.#db.getKeys({ ...rowRangeAfter(space, null), limit: DROP_BATCH_ROWS })];
    for (const key of keys) this.#db.removeSync(key);
    return keys.length < DROP_BATCH_ROWS;
  }

  #put(storedKey: Buffer, value: Buffer): void {
    const bytes = checksummedLength(value);
    if (bytes > this.#scratch.length) this.#scratch = Buffer.alloc(2 * bytes);
    // Inside a transaction LMDB copies the value immediately, so the scratch buffer can be reused.
    this.#db.putSync(storedKey, addChecksum(storedKey, value, this.#scratch.subarray(0, bytes)));
  }

  #completeJob(queue: WriteJob[], failure: StoreFailure | null): void {
    const job = queue.shift();
    if (job === undefined) return;
    const memory = job.kind === 'commit' ? rowBuffersOf(job.rows) : [];
    if (failure === null) this.#reportDiskFull(false);
    const bytes = databaseSize(this.#directory);
    this.#post({ kind: 'done', id: job.id, failure, bytes, usedBytes: this.#usedBytes, memory }, memory);
  }

  #post(report: WriterReport, transferList: readonly ArrayBuffer[] = []): void {
    this.#port.postMessage(report, transferList);
  }

  #reportDiskFull(full: boolean): void {
    if (full !== this.#isDiskFull) this.#post({ kind: 'full', full });
    this.#isDiskFull = full;
  }

  async #failOrWaitForSpace(noSpace: StoreFailure): Promise<void> {
    if (this.#isClosing) {
      for (const queue of [this.#commitJobs, this.#dropJobs])
        while (queue.length > 0) this.#completeJob(queue, noSpace);
      return;
    }
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, DISK_FULL_RETRY_MS);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
    this.#wake = () => {};
  }
}

/** True if the failure was caused by a full disk. LMDB reports a partial write as EIO, so that needs a test. */
function isDiskFullFailure(failure: StoreFailure, directory: string): boolean {
  return failure.code === 'EIO' ? !hasFreeSpace(directory) : isOutOfSpace(failure);
}

/** Runs work that holds the database lock, and delays a process exit. @throws ExitingError if already exiting */
function withExitGuard<T>(state: Int32Array, work: () => T): T {
  if (Atomics.compareExchange(state, 0, WRITER_STATE.idle, WRITER_STATE.writing) !== WRITER_STATE.idle)
    throw new ExitingError();
  try {
    return work();
  } finally {
    const previous = Atomics.compareExchange(state, 0, WRITER_STATE.writing, WRITER_STATE.idle);
    if (previous === WRITER_STATE.stop) Atomics.store(state, 0, WRITER_STATE.stopped);
    Atomics.notify(state, 0);
  }
}

function main(): void {
  const port = parentPort;
  if (port === null) throw new Error('this module must run in a worker thread');
  lowerThreadPriority();
  const options: StoreWorkerData = workerData;
  const state = new Int32Array(options.state);
  const db = withExitGuard(state, () => openLmdb(options.directory, { readOnly: false }));
  const writer = new StoreWorker(db, port, options, state);
  port.on('message', (request: WriterRequest) => writer.enqueue(request));
}

main();
