/**
 * The main thread's handle on the state store's writer thread. The thread starts with the first request, because many
 * nodes write nothing for a long time, and starting a thread takes a fifth of a node's startup time.
 */
import { Worker } from 'node:worker_threads';
import { fileError } from '../environment/callbacks.js';
import type { Callback, FileError } from '../environment/environment.js';
import type { StoredMetadata } from '../environment/state-store.js';
import { databaseInode, databaseSize, type StoreFailure, toFileError, toStoreFailure } from './lmdb.js';
import { RowBufferPool } from './row-buffer-pool.js';
import {
  type KeySpaceRows,
  rowBuffersOf,
  type StoreWorkerData,
  WRITER_STATE,
  type WriterReport,
  type WriterRequest,
} from './writer-messages.js';

/** How long an exiting process waits for a transaction to roll back. A sync in progress cannot be interrupted. */
const EXIT_WAIT_MS_MAX = 10_000;

export interface StoreWriterListener {
  /** Called when LMDB has panicked and the writer thread awaits `reopen`. Only on a copy-on-write file system. */
  onPanic(): void;
  /** Called when a compaction has replaced the database file, which the listener must open before it returns. */
  onReplaced(): void;
}

/** The database must already be open when this class is constructed. */
export class StoreWriter {
  readonly bufferPool = new RowBufferPool();
  #worker: Worker | undefined;
  readonly #sharedState = new SharedArrayBuffer(4);
  readonly #directory: string;
  readonly #inode: bigint | undefined;
  readonly #isCopyOnWrite: boolean;
  readonly #platform: NodeJS.Platform;
  readonly #listener: StoreWriterListener;
  readonly #callbackByRequestId = new Map<number, Callback>();
  #nextId = 0;
  #fatalError: FileError | null = null;
  #hasExited = false;
  #onClosed: () => void = () => {};
  #onCompactionProgress: (fraction: number) => void = () => {};
  isDiskFull = false;
  databaseBytes: number;
  /** The size of the database's pages that are in use. */
  usedBytes: number;

  constructor(
    directory: string,
    isCopyOnWrite: boolean,
    platform: NodeJS.Platform,
    usedBytes: number,
    listener: StoreWriterListener,
  ) {
    this.#directory = directory;
    this.#inode = databaseInode(directory);
    this.#isCopyOnWrite = isCopyOnWrite;
    this.#platform = platform;
    this.#listener = listener;
    this.databaseBytes = databaseSize(directory);
    this.usedBytes = usedBytes;
  }

  /** Writes rows and checkpoint metadata in one transaction. The rows' buffers are transferred to the thread. */
  commit(rows: readonly KeySpaceRows[], metadata: StoredMetadata | null, done: Callback): void {
    this.#submit({ kind: 'commit', id: this.#nextId++, rows, metadata }, done, rowBuffersOf(rows));
  }

  drop(space: number, done: Callback): void {
    this.#submit({ kind: 'drop', id: this.#nextId++, space }, done, []);
  }

  /** Calls `done` after `releaseReplacedFile`, or with an error if the file was not replaced. */
  compact(onProgress: (fraction: number) => void, done: Callback): void {
    this.#onCompactionProgress = onProgress;
    this.#submit({ kind: 'compact', id: this.#nextId++ }, done, []);
  }

  /** Lets the thread close the last handle on the replaced file. That deletes the file, which can take seconds. */
  releaseReplacedFile(): void {
    this.#worker?.postMessage({ kind: 'released' } satisfies WriterRequest);
  }

  /** Lets the thread continue after an LMDB panic. The database must be open again. */
  reopen(): void {
    this.#worker?.postMessage({ kind: 'reopen' } satisfies WriterRequest);
  }

  /** Stops the thread once all requests have completed, or have failed because the disk is full. */
  close(onClosed: () => void): void {
    this.#onClosed = onClosed;
    if (this.#hasExited || this.#worker === undefined) setImmediate(onClosed);
    else this.#worker.postMessage({ kind: 'close' } satisfies WriterRequest);
  }

  #startWorker(): Worker {
    const workerData: StoreWorkerData = {
      directory: this.#directory,
      inode: this.#inode,
      isCopyOnWrite: this.#isCopyOnWrite,
      platform: this.#platform,
      state: this.#sharedState,
    };
    const worker = new Worker(new URL('./store-worker.js', import.meta.url), { workerData, execArgv: [] });
    worker.on('message', (report: WriterReport) => this.#onReport(report));
    worker.on('error', (error) => this.fail(toStoreFailure(error)));
    worker.once('exit', () => this.#onWorkerExit());
    process.on('exit', this.#onProcessExit);
    return worker;
  }

  /** Fails all pending and future requests. */
  fail(failure: StoreFailure): void {
    const fatalError = toFileError(failure, this.#directory);
    this.#fatalError ??= fatalError;
    const callbacks = [...this.#callbackByRequestId.values()];
    this.#callbackByRequestId.clear();
    for (const done of callbacks) done(fatalError);
  }

  #onWorkerExit(): void {
    process.off('exit', this.#onProcessExit);
    this.#hasExited = true;
    this.bufferPool.close();
    this.fail({ code: 'EIO', message: 'its writer thread has exited' });
    this.#onClosed();
  }

  #submit(
    request: Extract<WriterRequest, { readonly id: number }>,
    done: Callback,
    transferList: readonly ArrayBuffer[],
  ): void {
    const fatalError = this.#fatalError;
    if (fatalError !== null) {
      setImmediate(() => done(fatalError));
      return;
    }
    this.#callbackByRequestId.set(request.id, done);
    this.#worker ??= this.#startWorker();
    this.#worker.postMessage(request, transferList);
  }

  #onReport(report: WriterReport): void {
    if (report.kind === 'full') this.isDiskFull = report.full;
    if (report.kind === 'panic') this.#listener.onPanic();
    if (report.kind === 'progress') this.#onCompactionProgress(report.fraction);
    if (report.kind === 'replaced') {
      this.#listener.onReplaced();
      this.#worker?.postMessage({ kind: 'adopted' } satisfies WriterRequest);
    }
    if (report.kind !== 'done' && report.kind !== 'abandoned') return;
    const done = this.#callbackByRequestId.get(report.id);
    this.#callbackByRequestId.delete(report.id);
    if (report.kind === 'abandoned') {
      done?.(fileError(report.failure.code, report.failure.message));
      return;
    }
    this.databaseBytes = report.bytes;
    this.usedBytes = report.usedBytes;
    this.bufferPool.recycle(report.memory);
    done?.(report.failure && toFileError(report.failure, this.#directory));
  }

  /** On process exit, makes the writer thread roll back its transaction, and waits for it. */
  readonly #onProcessExit = (): void => {
    const state = new Int32Array(this.#sharedState);
    const previous = Atomics.exchange(state, 0, WRITER_STATE.stop);
    if (previous === WRITER_STATE.writing) Atomics.wait(state, 0, WRITER_STATE.stop, EXIT_WAIT_MS_MAX);
  };
}
