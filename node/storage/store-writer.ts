/**
 * Starts the thread that writes a state store (store-worker.ts) with the first order, gives it orders, closes it, and waits for it at exit. Many nodes write
 * nothing for long, and a thread takes a fifth of the time of a start.
 */
import { Worker } from 'node:worker_threads';
import type { Head } from '../world/state-store.js';
import type { Done, FileError } from '../world/world.js';
import { errorOf, type Failure, failureOf, sizeOf } from './lmdb.js';
import { SpareMemory } from './spare-memory.js';
import { memoryOf, type Order, type Report, type SpaceRows, STATE, type WriterOptions } from './store-orders.js';

/** Longest time that an exiting process waits for a transaction to be undone, ms. A running sync cannot be interrupted. */
const EXIT_MS_MAX = 10_000;

/** The database must be open already. */
export class StoreWriter {
  /** The memory of rows that are written. */
  readonly spare = new SpareMemory();
  #worker: Worker | undefined;
  readonly #state = new SharedArrayBuffer(4);
  readonly #folder: string;
  readonly #isCopyOnWrite: boolean;
  readonly #onPanic: () => void;
  readonly #waiting = new Map<number, Done>();
  #ids = 0;
  #dead: FileError | null = null;
  #gone = false;
  #closed: () => void = () => {};
  /** As in StateStore. */
  full = false;
  bytes: number;

  /** `onPanic` is called when the thread starts to wait for `reopen`, which happens only if `isCopyOnWrite`. */
  constructor(folder: string, isCopyOnWrite: boolean, onPanic: () => void) {
    this.#folder = folder;
    this.#isCopyOnWrite = isCopyOnWrite;
    this.#onPanic = onPanic;
    this.bytes = sizeOf(folder);
  }

  /** Writes rows and a head in one transaction. The buffers of the rows are transferred to the thread. */
  commit(rows: readonly SpaceRows[], head: Head | null, done: Done): void {
    this.#order({ order: 'commit', id: this.#ids++, rows, head }, done, memoryOf(rows));
  }

  drop(space: number, done: Done): void {
    this.#order({ order: 'drop', id: this.#ids++, space }, done, []);
  }

  /** Lets the thread continue after a panic. The database must be open again. */
  reopen(): void {
    this.#worker?.postMessage({ order: 'reopen' } satisfies Order);
  }

  /** Ends the thread once all orders are done, or given up because the disk is full. */
  close(closed: () => void): void {
    this.#closed = closed;
    if (this.#gone || this.#worker === undefined) setImmediate(closed);
    else this.#worker.postMessage({ order: 'close' } satisfies Order);
  }

  #start(): Worker {
    const workerData: WriterOptions = { folder: this.#folder, isCopyOnWrite: this.#isCopyOnWrite, state: this.#state };
    const worker = new Worker(new URL('./store-worker.js', import.meta.url), { workerData, execArgv: [] });
    worker.on('message', (report: Report) => this.#hear(report));
    worker.on('error', (error) => this.fail(failureOf(error)));
    worker.once('exit', () => this.#ended());
    process.on('exit', this.#stop);
    return worker;
  }

  /** Fails all waiting orders and all later ones. */
  fail(failure: Failure): void {
    const dead = errorOf(failure, this.#folder);
    this.#dead ??= dead;
    const waiting = [...this.#waiting.values()];
    this.#waiting.clear();
    for (const done of waiting) done(dead);
  }

  #ended(): void {
    process.off('exit', this.#stop);
    this.#gone = true;
    this.spare.close();
    this.fail({ code: 'EIO', message: 'its writer thread has exited' });
    this.#closed();
  }

  #order(order: Extract<Order, { readonly id: number }>, done: Done, handed: readonly ArrayBuffer[]): void {
    const dead = this.#dead;
    if (dead !== null) {
      setImmediate(() => done(dead));
      return;
    }
    this.#waiting.set(order.id, done);
    this.#worker ??= this.#start();
    this.#worker.postMessage(order, handed);
  }

  #hear(report: Report): void {
    if (report.report === 'full') this.full = report.full;
    if (report.report === 'panic') this.#onPanic();
    if (report.report !== 'over') return;
    const done = this.#waiting.get(report.id);
    this.#waiting.delete(report.id);
    this.bytes = report.bytes;
    this.spare.keep(report.memory);
    done?.(report.failure && errorOf(report.failure, this.#folder));
  }

  /** Called when the process exits. */
  readonly #stop = (): void => {
    const state = new Int32Array(this.#state);
    const was = Atomics.exchange(state, 0, STATE.stop);
    if (was === STATE.writing) Atomics.wait(state, 0, STATE.stop, EXIT_MS_MAX);
  };
}
