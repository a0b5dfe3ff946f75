/** The state store's only writer thread. It runs the main thread's requests, one transaction at a time. */
import { rmSync } from 'node:fs';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { fileError } from '../environment/callbacks.js';
import { isOutOfSpace } from '../environment/environment.js';
import { forEachPackedRow } from '../environment/packed-rows.js';
import {
  databaseInode,
  databaseSize,
  freeBytesOf,
  hasFreeSpace,
  hasPanicked,
  isCommitDurable,
  type Lmdb,
  openLmdb,
  type StoreFailure,
  syncDatabase,
  toStoreFailure,
  usedBytesOf,
} from './lmdb.js';
import { copyDirectoryOf, StoreCopy } from './store-copy.js';
import { addChecksum, checksummedLength, FORMAT_KEY, metadataKey, rowKey, rowRangeAfter } from './store-format.js';
import {
  lowerThreadPriority,
  rowBuffersOf,
  type StoreWorkerData,
  WRITER_STATE,
  type WriterReport,
  type WriterRequest,
} from './writer-messages.js';

type WriteJob = Extract<WriterRequest, { readonly kind: 'commit' | 'drop' }>;

const DROP_BATCH_ROWS = 4_096;

const DISK_FULL_RETRY_MS = 250;
/** The longest backoff of a failed transaction while the disk stays full. */
const DISK_FULL_BACKOFF_MS_MAX = 20_000;
const UNEXPLAINED_ERRORS_MAX = 5;

/** On a copy-on-write file system, a transaction starts only if these bytes are free in addition to its rows. */
const FREE_SPACE_BYTES_MIN = 256 << 10;
const NO_SPACE: StoreFailure = { code: 'ENOSPC', message: 'no space left on device' };
const CLOSING: StoreFailure = { code: 'EBADF', message: 'the state store is closing' };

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
  readonly #isCommitDurable: boolean;
  readonly #directory: string;
  readonly #sharedState: Int32Array;
  readonly #port: MessagePort;
  /** Commits run in order. Key space deletions (drops) are interleaved, because no request depends on them. */
  readonly #commitJobs: WriteJob[] = [];
  readonly #dropJobs: WriteJob[] = [];
  /** For each job that failed for lack of space: its current backoff, and the monotonic time at which that ends. */
  readonly #backoffs = new Map<WriteJob, { readonly ms: number; readonly until: number }>();
  readonly #unexplainedErrors = new WeakMap<WriteJob, number>();
  /** The compaction whose copy is being built. `copy` is null before the first step. */
  #compaction: { readonly id: number; copy: StoreCopy | null } | null = null;
  /** The compaction whose previous file the main thread still reads. */
  #replaced: { readonly id: number; readonly db: Lmdb } | null = null;
  #onAdopted: () => void = () => {};
  #isWorking = false;
  #isDiskFull = false;
  #isClosing = false;
  /** The first write failure. Once it is set, nothing more is written. */
  #fatalFailure: StoreFailure | null = null;
  #wake: () => void = () => {};
  #scratch = Buffer.alloc(64 << 10);
  #usedBytes: number;

  constructor(db: Lmdb, port: MessagePort, { directory, isCopyOnWrite, platform }: StoreWorkerData, state: Int32Array) {
    this.#db = db;
    this.#isCopyOnWrite = isCopyOnWrite;
    this.#isCommitDurable = isCommitDurable(platform);
    this.#directory = directory;
    this.#sharedState = state;
    this.#port = port;
    this.#usedBytes = usedBytesOf(db);
    db.resetReadTxn();
  }

  enqueue(request: WriterRequest): void {
    if (request.kind === 'close') this.#isClosing = true;
    else if (request.kind === 'compact') this.#compaction = { id: request.id, copy: null };
    else if (request.kind === 'adopted') this.#onAdopted();
    else if (request.kind === 'released') void this.#closeReplacedFile();
    else if (request.kind === 'reopen') this.#handleState = 'reopening';
    else (request.kind === 'commit' ? this.#commitJobs : this.#dropJobs).push(request);
    this.#wake();
    if (!this.#isWorking) void this.#drainQueues();
  }

  async #drainQueues(): Promise<void> {
    this.#isWorking = true;
    while (this.#commitJobs.length + this.#dropJobs.length > 0 || this.#compaction !== null) {
      const noSpace = [await this.#runNextJob(this.#commitJobs), await this.#runNextJob(this.#dropJobs)].find(
        (failure) => failure,
      );
      this.#reportDiskFull(noSpace !== undefined);
      await this.#advanceCompaction();
      if (noSpace) await this.#failOrWaitForSpace(noSpace);
    }
    this.#isWorking = false;
    if (!this.#isClosing) return;
    await this.#closeReplacedFile();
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
      if (isDiskFullFailure(failure, this.#directory) || this.#mayHaveLackedSpace(job, failure)) {
        await this.#closeIfPanicked();
        this.#backOff(job);
        return { ...failure, code: 'ENOSPC' };
      }
      this.#fatalFailure = failure;
    }
    if (isComplete) this.#completeJob(queue, this.#fatalFailure);
    return null;
  }

  /**
   * While a job waits for space, the node frees segments and probes for a quota. Space can therefore appear between a
   * partial write and the test for it. An I/O error that keeps recurring is real.
   */
  #mayHaveLackedSpace(job: WriteJob, { code }: StoreFailure): boolean {
    if (code !== 'EIO' || !this.#backoffs.has(job)) return false;
    const count = (this.#unexplainedErrors.get(job) ?? 0) + 1;
    this.#unexplainedErrors.set(job, count);
    return count <= UNEXPLAINED_ERRORS_MAX;
  }

  /**
   * LMDB prints each failed write to stderr, so a failed job runs again only once the disk has space, or after a
   * backoff: the job may also fit into pages that a reader has released.
   */
  #backOff(job: WriteJob): void {
    const previous = this.#backoffs.get(job);
    const ms = Math.min(DISK_FULL_BACKOFF_MS_MAX, previous === undefined ? DISK_FULL_RETRY_MS : 4 * previous.ms);
    this.#backoffs.set(job, { ms, until: performance.now() + ms });
    if (previous === undefined) this.#releaseFreedPages();
  }

  #hasSpaceFor(job: WriteJob): boolean {
    if (performance.now() < (this.#backoffs.get(job)?.until ?? 0) && !hasFreeSpace(this.#directory)) return false;
    // On a copy-on-write file system, a futile transaction would use up the space that the write-ahead log needs.
    if (!this.#isCopyOnWrite) return true;
    const rows = job.kind === 'commit' ? job.rows : [];
    return (
      freeBytesOf(this.#directory) >= rows.reduce((sum, { packed }) => sum + packed.byteLength, FREE_SPACE_BYTES_MIN)
    );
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
    syncDatabase(this.#directory);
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
      if (!this.#isCommitDurable) syncDatabase(this.#directory);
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
      const failure = toStoreFailure(error);
      if (!isDiskFullFailure(failure, this.#directory)) this.#fatalFailure = failure;
    }
  }

  /** Runs one step of the compaction, if there is one. Discards its copy if the step fails or the store needs space. */
  async #advanceCompaction(): Promise<void> {
    const compaction = this.#compaction;
    if (compaction === null) return;
    let copy: StoreCopy;
    try {
      const obstacle = this.#fatalFailure ?? (this.#isClosing ? CLOSING : this.#isDiskFull ? NO_SPACE : null);
      if (obstacle !== null) throw obstacle;
      copy = withExitGuard(this.#sharedState, () => {
        compaction.copy ??= new StoreCopy(this.#db, this.#directory, this.#usedBytes, this.#isCopyOnWrite);
        compaction.copy.step();
        return compaction.copy;
      });
      // Only the copy's last commit must be durable, because a restart discards an unfinished copy.
      if (copy.isComplete && !this.#isCommitDurable) syncDatabase(copyDirectoryOf(this.#directory));
      if (copy.isComplete) copy.rename();
    } catch (error) {
      const failure = toStoreFailure(error);
      const code = isDiskFullFailure(failure, this.#directory) ? 'ENOSPC' : failure.code;
      await compaction.copy?.db.close();
      this.#endCompaction();
      this.#post({ kind: 'abandoned', id: compaction.id, failure: { ...failure, code } });
      return;
    }
    this.#post({ kind: 'progress', fraction: copy.progress });
    if (copy.isComplete) await this.#switchTo(copy, compaction.id);
    // Lets new requests in.
    else await nextIteration();
  }

  async #switchTo(copy: StoreCopy, id: number): Promise<void> {
    this.#replaced = { id, db: this.#db };
    this.#db = copy.db;
    this.#usedBytes = usedBytesOf(copy.db);
    copy.db.resetReadTxn();
    try {
      copy.syncRename();
    } catch (error) {
      this.#fatalFailure = toStoreFailure(error);
    }
    this.#endCompaction();
    // A write could make LMDB panic, and this thread would then close the database before the main thread has found it.
    await new Promise<void>((resolve) => {
      this.#onAdopted = resolve;
      this.#post({ kind: 'replaced' });
    });
  }

  #endCompaction(): void {
    this.#compaction = null;
    // After a rename, this deletes only the name of the lock file, whose memory mapping stays valid.
    rmSync(copyDirectoryOf(this.#directory), { recursive: true, force: true });
  }

  async #closeReplacedFile(): Promise<void> {
    if (this.#replaced === null) return;
    const { id, db } = this.#replaced;
    this.#replaced = null;
    await db.close();
    this.#reportDone(id, this.#fatalFailure, []);
  }

  #throwIfExiting(): void {
    if (Atomics.load(this.#sharedState, 0) === WRITER_STATE.stop) throw new ExitingError();
  }

  #commit({ rows, metadata }: Extract<WriteJob, { kind: 'commit' }>): boolean {
    for (const { space, packed } of rows) {
      const bytes = Buffer.from(packed.buffer, packed.byteOffset, packed.byteLength);
      forEachPackedRow(bytes, (key, value) => {
        this.#throwIfExiting();
        if (value === null) this.#remove(rowKey(space, key));
        else this.#put(rowKey(space, key), value);
      });
    }
    if (metadata !== null) this.#put(metadataKey(metadata.group), Buffer.from(metadata.bytes));
    return true;
  }

  #dropKeySpace({ space }: Extract<WriteJob, { kind: 'drop' }>): boolean {
    const keys = [...this.#db.getKeys({ ...rowRangeAfter(space, null), limit: DROP_BATCH_ROWS })];
    for (const key of keys) this.#remove(key);
    return keys.length < DROP_BATCH_ROWS;
  }

  #remove(storedKey: Buffer): void {
    this.#compaction?.copy?.markChanged(storedKey);
    this.#db.removeSync(storedKey);
  }

  #put(storedKey: Buffer, value: Buffer): void {
    this.#compaction?.copy?.markChanged(storedKey);
    const bytes = checksummedLength(value);
    if (bytes > this.#scratch.length) this.#scratch = Buffer.alloc(2 * bytes);
    // Inside a transaction LMDB copies the value immediately, so the scratch buffer can be reused.
    this.#db.putSync(storedKey, addChecksum(storedKey, value, this.#scratch.subarray(0, bytes)));
  }

  #completeJob(queue: WriteJob[], failure: StoreFailure | null): void {
    const job = queue.shift();
    if (job === undefined) return;
    // The job may have freed the pages that another job waits for.
    this.#backoffs.clear();
    if (failure === null) this.#reportDiskFull(false);
    this.#reportDone(job.id, failure, job.kind === 'commit' ? rowBuffersOf(job.rows) : []);
  }

  #reportDone(id: number, failure: StoreFailure | null, memory: readonly ArrayBuffer[]): void {
    const bytes = databaseSize(this.#directory);
    this.#post({ kind: 'done', id, failure, bytes, usedBytes: this.#usedBytes, memory }, memory);
  }

  #post(report: WriterReport, transferList: readonly ArrayBuffer[] = []): void {
    this.#port.postMessage(report, [...transferList]);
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
  // This thread can start long after the node. A checkpoint holds only changes, so it must not go to another file.
  const checkSameFile = () => {
    if (databaseInode(options.directory) !== options.inode) throw fileError('DATA_LOST', 'its file was replaced');
  };
  checkSameFile();
  const db = withExitGuard(state, () => openLmdb(options.directory, { readOnly: false }));
  checkSameFile();
  const writer = new StoreWorker(db, port, options, state);
  port.on('message', (request: WriterRequest) => writer.enqueue(request));
}

main();
