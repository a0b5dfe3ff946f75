/**
 * Renews the locks of a worker's jobs while large values are transferred. BullMQ renews a lock only while the job's
 * processor runs, and so neither during the download of its data nor while its settlement waits for an upload
 * or for a retry.
 */

import { JOB_DELIVERY } from '../../../schema/services/queues/queue-fields.js';
import type { Client } from '../../cluster.js';
import type { Delivered } from './fetcher.js';
import { LOCK_RENEWAL_POLICY, type NativeQueue } from './native-queue.js';

// An application's tests may replace the global with a fake.
const { setTimeout } = globalThis;

/** BullMQ's first and last renewal can each be half a lock duration away. */
const RENEWALS_PER_LOCK = 4;

export type HeldLock = readonly [job: number | string, proof: { delivery?: number; token?: string }];

export class TransferLocks {
  readonly #queue: NativeQueue;
  readonly #lock_ms: () => number;
  /** The fetched jobs that BullMQ asks for after the current download. */
  readonly #untaken: () => readonly Delivered[];
  readonly #downloading = new Set<Delivered>();
  readonly #settling = new Set<HeldLock>();
  readonly #retrying = new Set<HeldLock>();
  #isScheduled = false;

  constructor(queue: NativeQueue, lock_ms: () => number, untaken: () => readonly Delivered[]) {
    this.#queue = queue;
    this.#lock_ms = lock_ms;
    this.#untaken = untaken;
  }

  duringDownload<T>(job: Delivered, download: Promise<T>): Promise<T> {
    this.#downloading.add(job);
    this.#schedule();
    return download.finally(() => this.#downloading.delete(job));
  }

  duringBackoff(lock: HeldLock, wait: Promise<void>): Promise<void> {
    this.#retrying.add(lock);
    this.#schedule();
    return wait.finally(() => this.#retrying.delete(lock));
  }

  onSettling(lock: HeldLock): void {
    this.#settling.add(lock);
    this.#schedule();
  }

  onSettled(lock: HeldLock): void {
    this.#settling.delete(lock);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setTimeout(() => void this.#renew(), this.#lock_ms() / RENEWALS_PER_LOCK).unref();
  }

  async #renew(): Promise<void> {
    const queue = this.#queue;
    const jobs = this.#downloading.size > 0 ? [...this.#downloading, ...this.#untaken()] : [];
    const locks = jobs.map(JOB_DELIVERY.toFields).map(({ id, delivery }): HeldLock => [id, { delivery }]);
    if ((queue.shared.client.cluster as Client | undefined)?.isUploading) locks.push(...this.#settling);
    locks.push(...this.#retrying);
    // The job's settlement reports a lost lock.
    await Promise.allSettled(
      locks.map(([job, proof]) =>
        queue.change(job, 'extend', { ...proof, value: this.#lock_ms() }, LOCK_RENEWAL_POLICY),
      ),
    );
    this.#isScheduled = false;
    if (this.#downloading.size + this.#settling.size + this.#retrying.size > 0) this.#schedule();
  }
}
