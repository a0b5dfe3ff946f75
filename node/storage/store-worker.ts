/** The only thread that writes a state store: it takes orders from the main thread (lmdb-store.ts), and runs one transaction after the other. */
import { closeSync, fdatasyncSync, openSync, statfsSync } from 'node:fs';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { eachPackedRow } from '../world/packed-rows.js';
import { isFull } from '../world/world.js';
import { DATA_FILE, type Failure, failureOf, hasPanicked, hasRoom, type Lmdb, openLmdb, sizeOf } from './lmdb.js';
import { giveWay, memoryOf, type Order, type Report, STATE, type WriterOptions } from './store-orders.js';
import { headKey, rangeBehind, rowKey, seal, sealedBytes } from './store-rows.js';

type Job = Exclude<Order, { readonly order: 'close' | 'reopen' }>;

/** Most rows that one transaction of a drop deletes. */
const DROP_ROWS = 4_096;

/** Delay before another attempt while the disk is full, ms. */
const RETRY_MS = 250;

/** On a copy-on-write file system, a transaction starts only if this much is free in addition to its rows. */
const HEADROOM_BYTES = 256 << 10;
const NO_SPACE: Failure = { code: 'ENOSPC', message: 'no space left on device' };

/** Thrown to undo a transaction because the process ends. */
class Stopped extends Error {
  constructor() {
    super('the process is exiting');
  }
}

class Writer {
  #db: Lmdb;
  /** After a panic the handle is 'closed' until the main thread has reopened the database, and then 'reopening'. */
  #handle: 'open' | 'closed' | 'reopening' = 'open';
  readonly #isCopyOnWrite: boolean;
  readonly #folder: string;
  readonly #state: Int32Array;
  readonly #port: MessagePort;
  /** Commits run in order. Drops run in between, because no other order depends on them. */
  readonly #commits: Job[] = [];
  readonly #drops: Job[] = [];
  #working = false;
  #full = false;
  #closing = false;
  /** The failure of the first write that failed. After it, nothing more is written. */
  #dead: Failure | null = null;
  #endPause: () => void = () => {};
  #scratch = Buffer.alloc(64 << 10);

  constructor(db: Lmdb, port: MessagePort, { folder, isCopyOnWrite }: WriterOptions, state: Int32Array) {
    this.#db = db;
    this.#isCopyOnWrite = isCopyOnWrite;
    this.#folder = folder;
    this.#state = state;
    this.#port = port;
  }

  take(order: Order): void {
    if (order.order === 'close') this.#closing = true;
    else if (order.order === 'reopen') this.#handle = 'reopening';
    else (order.order === 'commit' ? this.#commits : this.#drops).push(order);
    this.#endPause();
    if (!this.#working) void this.#work();
  }

  async #work(): Promise<void> {
    this.#working = true;
    while (this.#commits.length + this.#drops.length > 0) {
      const full = [await this.#advance(this.#commits), await this.#advance(this.#drops)].find((failure) => failure);
      this.#tellFull(full !== undefined);
      if (full) await this.#giveUpOrWait(full);
    }
    this.#working = false;
    if (!this.#closing) return;
    if (this.#handle === 'open') await this.#db.close();
    this.#port.close();
  }

  /** Runs one transaction for the first job of a line. Returns the failure when the disk is full: then the job stays in the line. */
  async #advance(line: Job[]): Promise<Failure | null> {
    const [job] = line;
    if (job === undefined) return null;
    let over = true;
    try {
      if (this.#dead === null) {
        if (this.#handle === 'reopening') this.#reopen();
        if (this.#handle === 'closed' || !this.#hasSpaceFor(job)) return NO_SPACE;
        over = this.#transact(() => (job.order === 'commit' ? this.#commit(job) : this.#drop(job)));
        await this.#db.flushed;
      }
    } catch (error) {
      const failure = failureOf(error);
      if (lacksRoom(failure, this.#folder)) {
        await this.#closeIfPanicked();
        return { ...failure, code: 'ENOSPC' };
      }
      this.#dead = failure;
    }
    if (over) this.#end(line, this.#dead);
    return null;
  }

  /** On a copy-on-write file system a futile transaction would use up the space that the log needs. */
  #hasSpaceFor(job: Job): boolean {
    if (!this.#isCopyOnWrite) return true;
    const rows = job.order === 'commit' ? job.rows : [];
    const { bavail, bsize } = statfsSync(this.#folder);
    return bavail * bsize >= rows.reduce((sum, { packed }) => sum + packed.byteLength, HEADROOM_BYTES);
  }

  async #closeIfPanicked(): Promise<void> {
    if (!this.#isCopyOnWrite || this.#handle !== 'open' || !hasPanicked(this.#db)) return;
    this.#handle = 'closed';
    await this.#db.close();
    this.#tell({ report: 'panic' });
  }

  #reopen(): void {
    // The failed root may have reached the disk. LMDB has reverted it in the page cache, and that must be durable
    // before the next transaction overwrites the pages that the failed root refers to.
    const fd = openSync(`${this.#folder}/${DATA_FILE}`, 'r+');
    try {
      fdatasyncSync(fd);
    } finally {
      closeSync(fd);
    }
    this.#db = whole(this.#state, () => openLmdb(this.#folder, { readOnly: false }));
    this.#handle = 'open';
  }

  #transact(work: () => boolean): boolean {
    return whole(this.#state, () => {
      let over = false;
      // The callback must return nothing: given a promise, lmdb would commit later (lmdb.ts).
      this.#db.transactionSync(() => {
        over = work();
      });
      return over;
    });
  }

  /** @throws Stopped when the process is about to end */
  #checkStop(): void {
    if (Atomics.load(this.#state, 0) === STATE.stop) throw new Stopped();
  }

  #commit({ rows, head }: Extract<Job, { order: 'commit' }>): boolean {
    for (const { space, packed } of rows) {
      const bytes = Buffer.from(packed.buffer, packed.byteOffset, packed.byteLength);
      eachPackedRow(bytes, (key, value) => {
        this.#checkStop();
        if (value === null) this.#db.removeSync(rowKey(space, key));
        else this.#put(rowKey(space, key), value);
      });
    }
    if (head !== null) this.#put(headKey(head.group), Buffer.from(head.bytes));
    return true;
  }

  #drop({ space }: Extract<Job, { order: 'drop' }>): boolean {
    const keys = [...this.#db.getKeys({ ...rangeBehind(space, null), limit: DROP_ROWS })];
    for (const key of keys) this.#db.removeSync(key);
    return keys.length < DROP_ROWS;
  }

  #put(stored: Buffer, value: Buffer): void {
    const bytes = sealedBytes(value);
    if (bytes > this.#scratch.length) this.#scratch = Buffer.alloc(2 * bytes);
    // LMDB copies the value at once inside a transaction, so the scratch buffer can be reused.
    this.#db.putSync(stored, seal(stored, value, this.#scratch.subarray(0, bytes)));
  }

  #end(line: Job[], failure: Failure | null): void {
    const job = line.shift();
    if (job === undefined) return;
    const memory = job.order === 'commit' ? memoryOf(job.rows) : [];
    if (failure === null) this.#tellFull(false);
    this.#tell({ report: 'over', id: job.id, failure, bytes: sizeOf(this.#folder), memory }, memory);
  }

  #tell(report: Report, handed: readonly ArrayBuffer[] = []): void {
    this.#port.postMessage(report, handed);
  }

  #tellFull(full: boolean): void {
    if (full !== this.#full) this.#tell({ report: 'full', full });
    this.#full = full;
  }

  async #giveUpOrWait(full: Failure): Promise<void> {
    if (this.#closing) {
      for (const line of [this.#commits, this.#drops]) while (line.length > 0) this.#end(line, full);
      return;
    }
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, RETRY_MS);
      this.#endPause = () => {
        clearTimeout(timer);
        resolve();
      };
    });
    this.#endPause = () => {};
  }
}

/** LMDB reports a write that only found room for a part of its bytes as an error of the device. */
function lacksRoom(failure: Failure, folder: string): boolean {
  return failure.code === 'EIO' ? !hasRoom(folder) : isFull(failure);
}

/**
 * Runs work that holds the lock of the database. An exiting process waits for its end.
 * @throws Stopped when the process is already exiting
 */
function whole<T>(state: Int32Array, work: () => T): T {
  if (Atomics.compareExchange(state, 0, STATE.idle, STATE.writing) !== STATE.idle) throw new Stopped();
  try {
    return work();
  } finally {
    const was = Atomics.compareExchange(state, 0, STATE.writing, STATE.idle);
    if (was === STATE.stop) Atomics.store(state, 0, STATE.stopped);
    Atomics.notify(state, 0);
  }
}

function main(): void {
  const port = parentPort;
  if (port === null) throw new Error('this module must run in a worker thread');
  giveWay();
  const options: WriterOptions = workerData;
  const state = new Int32Array(options.state);
  const db = whole(state, () => openLmdb(options.folder, { readOnly: false }));
  const writer = new Writer(db, port, options, state);
  port.on('message', (order: Order) => writer.take(order));
}

main();
