/**
 * A simulated state store, as opened by one process. Each transaction is written, then flushed, and then reported as
 * complete.
 */

import { isMarkedAsUntransferable } from 'node:worker_threads';
import type { Callback, FileError } from '../../../node/environment/environment.js';
import { forEachPackedRow } from '../../../node/environment/packed-rows.js';
import type {
  RowReader,
  StateStore,
  StoredMetadata,
  StoredRow,
  StoreTransaction,
  StoreUsage,
} from '../../../node/environment/state-store.js';
import { addChecksum, rowKey } from '../../../node/storage/store-format.js';
import type { Random, Scheduler } from '../../../protocol/platform/env.js';
import { type DiskFaults, SimulatedFileError } from './disk-faults.js';
import {
  applyChanges,
  bytesOf,
  type ChecksummedRow,
  lowerBound,
  readVerifiedValue,
  type SimulatedRowChange,
  type StoreContent,
} from './store-content.js';

/** Runs a completion callback in the calling process: immediately, later if it is paused, or never if it has died. */
export type DeliverCallback = (task: () => void) => void;

/** Maximum time to write a transaction, in ms. */
const WRITE_LATENCY_MS_MAX = 40;
const FLUSH_LATENCY_MS_MAX = 20;

/** Maximum time to copy a state store, in ms. */
const COPY_LATENCY_MS_MAX = 500;

/** Delay before a transaction is retried while the disk is full, in ms. */
const DISK_FULL_RETRY_MS = 250;

/**
 * Maximum number of rows that `drop` deletes per transaction. It is low so that a power failure can interrupt the
 * deletion of a key space.
 */
const DROP_BATCH_ROWS = 16;

/** The on-disk content of one state store. */
export interface StoreFile {
  readonly path: string;
  /** The content that a restarted process would read, including transactions that are not flushed yet. */
  written: StoreContent;
  flushed: StoreContent;
  /** Size of the state store's file, which only a compaction shrinks. */
  bytes: number;
  /** Size of a compaction's unfinished copy, which stays on the disk if the process dies. */
  copyBytes: number;
}

/** What an open state store needs from its machine and its process. */
export interface StoreHost {
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly faults: DiskFaults;
  readonly isAlive: () => boolean;
  readonly deliver: DeliverCallback;
  /** Called when checkpoint metadata and all earlier commits have been written, and so may survive a power failure. */
  readonly onCheckpointWritten?: (metadata: StoredMetadata, state: StoreContent) => void;
}

/** Runs a task after a random delay of up to `ms_max` plus `extra_ms`, unless the process has died by then. */
export function runAfterRandomDelay(host: StoreHost, ms_max: number, task: () => void, extra_ms = 0): void {
  const ms = 1 + (host.random.uint32() % ms_max) + extra_ms;
  host.scheduler.after(ms, () => {
    if (host.isAlive()) task();
  });
}

export function removeCopy(file: StoreFile, faults: DiskFaults): void {
  faults.free_bytes += file.copyBytes;
  file.copyBytes = 0;
}

/** A transaction that is queued, in progress, or waiting for free disk space. */
interface QueuedTransaction {
  /**
   * Returns the store's content after the transaction. `isComplete` is false if `apply` must run again, in another
   * transaction.
   */
  apply(state: StoreContent): { readonly next: StoreContent; readonly isComplete: boolean };
  readonly bytes: number;
  readonly metadata: StoredMetadata | null;
  readonly done: Callback;
}

export class SimulatedStateStore implements StateStore {
  readonly #host: StoreHost;
  readonly #file: StoreFile;
  readonly #spaces: readonly number[];
  readonly #readers = new Set<SimulatedRowReader>();
  readonly #transactions: QueuedTransaction[] = [];
  /** The content that reads return, which includes only transactions that were flushed. */
  #visibleContent: StoreContent;
  /** The size of the file's written content. */
  #usedBytes: number;
  #isProcessing = false;
  #fatalError: FileError | null = null;
  #closeCallback: (() => void) | null = null;
  isDiskFull = false;

  constructor(host: StoreHost, file: StoreFile) {
    this.#host = host;
    this.#file = file;
    this.#visibleContent = file.flushed;
    this.#usedBytes = bytesOf(file.written);
    this.#spaces = [...this.#visibleContent.spaces.keys()].sort((a, b) => a - b);
  }

  allMetadata(): ReadonlyMap<string, Buffer> {
    return this.#visibleContent.metadataByGroup;
  }

  spaces(): readonly number[] {
    return this.#spaces;
  }

  bytes(): number {
    return this.#file.bytes;
  }

  usage(): StoreUsage {
    return { fileBytes: this.#file.bytes, unusedBytes: Math.max(0, this.#file.bytes - this.#usedBytes) };
  }

  get(space: number, key: Buffer): Buffer | undefined {
    const rows = this.#visibleContent.spaces.get(space) ?? [];
    const row = rows[lowerBound(rows, key)];
    return row?.key.equals(key) ? readVerifiedValue(space, row, this.#file.path) : undefined;
  }

  read(space: number, after: Buffer | null): RowReader {
    const rows = this.#visibleContent.spaces.get(space) ?? [];
    const from = after === null ? 0 : lowerBound(rows, Buffer.concat([after, Buffer.alloc(1)]));
    const reader = new SimulatedRowReader(space, rows.slice(from), this.#file.path, () => this.#readers.delete(reader));
    this.#readers.add(reader);
    return reader;
  }

  begin(): StoreTransaction {
    const spaces = new Map<number, Map<string, SimulatedRowChange>>();
    let bytes = 0;
    return {
      add: (space, packed) => {
        bytes += packed.length;
        const changes = spaces.get(space) ?? new Map<string, SimulatedRowChange>();
        spaces.set(space, changes);
        forEachPackedRow(detachBuffer(packed), (key, value) => {
          const sealed = value && addChecksum(rowKey(space, key), value);
          changes.set(key.toString('latin1'), { key: Buffer.from(key), sealed });
        });
      },
      commit: (metadata, done) => {
        const all = new Map(spaces);
        const apply = (state: StoreContent) => ({ next: applyChanges(state, all, metadata), isComplete: true });
        this.#enqueue({ apply, bytes: bytes + (metadata?.bytes.length ?? 0), metadata, done });
      },
      abort: () => spaces.clear(),
    };
  }

  drop(space: number, done: Callback): void {
    const apply = (state: StoreContent) => {
      const rows = state.spaces.get(space) ?? [];
      const deletions = rows
        .slice(0, DROP_BATCH_ROWS)
        .map(({ key }) => [key.toString('latin1'), { key, sealed: null }] as const);
      return {
        next: applyChanges(state, new Map([[space, new Map(deletions)]]), null),
        isComplete: deletions.length < DROP_BATCH_ROWS,
      };
    };
    this.#enqueue({ apply, bytes: 0, metadata: null, done });
  }

  compact(onProgress: (fraction: number) => void, done: Callback): void {
    const { faults } = this.#host;
    const file = this.#file;
    const finish: Callback = (error) => {
      removeCopy(file, faults);
      this.#deliver(() => done(error));
    };
    const growCopy = () => {
      const growth = Math.max(0, this.#usedBytes - file.copyBytes);
      const fits = growth <= faults.free_bytes && !this.isDiskFull;
      if (fits) file.copyBytes += faults.allocate(growth);
      return fits;
    };
    const hasStarted = growCopy();
    runAfterRandomDelay(this.#host, COPY_LATENCY_MS_MAX, () => {
      if (this.#closeCallback !== null) return finish(new SimulatedFileError('EBADF', file.path));
      if (!hasStarted || !growCopy()) return finish(new SimulatedFileError('ENOSPC', file.path));
      // The rename: the previous file is now the one to remove.
      if (this.#fatalError === null) [file.bytes, file.copyBytes] = [file.copyBytes, file.bytes];
      this.#deliver(() => onProgress(1));
      runAfterRandomDelay(this.#host, FLUSH_LATENCY_MS_MAX, () => finish(this.#fatalError));
    });
  }

  close(done: () => void): void {
    this.#closeCallback = done;
    if (this.isDiskFull) this.#abortQueued();
    if (!this.#isProcessing) this.#finishClose();
  }

  #enqueue(job: QueuedTransaction): void {
    const error = this.#closeCallback ? new SimulatedFileError('EBADF', this.#file.path) : this.#fatalError;
    if (error !== null) {
      this.#host.scheduler.defer(() => this.#deliver(() => job.done(error)));
      return;
    }
    this.#transactions.push(job);
    if (!this.#isProcessing) this.#processNext();
  }

  /** Processes the first queued transaction: writes it, flushes it, and then reports it. */
  #processNext(): void {
    const [job] = this.#transactions;
    this.#isProcessing = job !== undefined;
    if (job === undefined) {
      if (this.#closeCallback !== null) this.#finishClose();
      return;
    }
    runAfterRandomDelay(this.#host, WRITE_LATENCY_MS_MAX, () => {
      // The transaction may have been aborted during the delay.
      if (this.#transactions[0] !== job) this.#processNext();
      else if (this.#fatalError !== null) this.#finish(job, this.#fatalError);
      else if (!this.#allocateSpace(job)) this.#waitForSpace();
      else this.#write(job);
    });
  }

  #write(job: QueuedTransaction): void {
    const { faults, scheduler } = this.#host;
    const call = { operation: 'sync', path: this.#file.path } as const;
    const failure = faults.failureOf(call);
    if (failure !== null) {
      this.#fatalError = failure;
      this.#finish(job, failure);
      return;
    }
    const { next, isComplete } = job.apply(this.#file.written);
    this.#file.written = next;
    this.#usedBytes = bytesOf(next);
    if (job.metadata !== null) this.#host.onCheckpointWritten?.(job.metadata, next);
    const flush = () => {
      this.#file.flushed = next;
      this.#deliver(() => {
        this.#visibleContent = next;
      });
      if (isComplete) this.#finish(job, null);
      else this.#processNext();
    };
    runAfterRandomDelay(this.#host, FLUSH_LATENCY_MS_MAX, flush, faults.delayOf(call));
    const hook = faults.takeHook(call);
    if (hook !== null) scheduler.after(0, hook);
  }

  /**
   * Allocates disk space for a transaction, or returns false if the disk is full. Overwritten rows free their space
   * only after the commit.
   */
  #allocateSpace({ bytes }: QueuedTransaction): boolean {
    const { faults } = this.#host;
    const growth = Math.max(0, this.#usedBytes + bytes - this.#file.bytes);
    if (growth > faults.free_bytes) {
      faults.onFault('ENOSPC on commit');
      return false;
    }
    this.isDiskFull = false;
    this.#file.bytes += faults.allocate(growth);
    return true;
  }

  #waitForSpace(): void {
    this.isDiskFull = true;
    if (this.#closeCallback !== null) {
      this.#abortQueued();
      this.#processNext();
      return;
    }
    this.#host.scheduler.after(DISK_FULL_RETRY_MS, () => {
      if (this.#host.isAlive() && this.#isProcessing) this.#processNext();
    });
  }

  #abortQueued(): void {
    const error = new SimulatedFileError('ENOSPC', this.#file.path);
    for (const job of this.#transactions.splice(0))
      this.#host.scheduler.defer(() => this.#deliver(() => job.done(error)));
  }

  #finish(job: QueuedTransaction, error: FileError | null): void {
    this.#transactions.shift();
    this.#deliver(() => job.done(error));
    this.#processNext();
  }

  #finishClose(): void {
    const closing = this.#closeCallback;
    for (const reader of this.#readers) reader.close();
    this.#host.scheduler.defer(() => this.#deliver(() => closing?.()));
  }

  #deliver(task: () => void): void {
    if (this.#host.isAlive()) this.#host.deliver(task);
  }
}

class SimulatedRowReader implements RowReader {
  readonly #space: number;
  readonly #rows: readonly ChecksummedRow[];
  readonly #path: string;
  readonly #onClose: () => void;
  #position = 0;
  #isOpen = true;

  constructor(space: number, rows: readonly ChecksummedRow[], path: string, closed: () => void) {
    this.#space = space;
    this.#rows = rows;
    this.#path = path;
    this.#onClose = closed;
  }

  next(bytes_max: number): StoredRow[] {
    const rows: StoredRow[] = [];
    let bytes = 0;
    let at = this.#position;
    for (let row = this.#rows[at]; this.#isOpen && row !== undefined && bytes < bytes_max; row = this.#rows[at]) {
      rows.push({ key: Buffer.from(row.key), value: readVerifiedValue(this.#space, row, this.#path) });
      bytes += row.key.length + row.sealed.length - 4;
      at++;
    }
    this.#position = at;
    return rows;
  }

  close(): void {
    this.#isOpen = false;
    this.#onClose();
  }
}

/** Detaches the caller's buffer, like a transfer to another thread, to expose code that keeps using it. */
function detachBuffer(packed: Buffer): Buffer {
  if (isMarkedAsUntransferable(packed.buffer)) return Buffer.from(packed);
  const { byteOffset, length } = packed;
  const memory = packed.buffer as ArrayBuffer;
  return Buffer.from(structuredClone(memory, { transfer: [memory] }), byteOffset, length);
}
