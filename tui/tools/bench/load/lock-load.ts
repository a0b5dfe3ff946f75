/** The workload of `bench lock`: concurrent callers repeatedly acquire and release private or contended locks. */
import { performance } from 'node:perf_hooks';
import type { Cluster, NamedLock } from '../../../../protocol/client/types.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { LatencyHistogram } from '../measurement/histogram.js';
import type { Workload } from '../measurement/workload.js';

interface BenchLock {
  readonly name: string;
  /** When the holder started to release the lock; NaN if no release is in progress. */
  releasedAt_ms: number;
}

export class LockWorkload implements Workload {
  readonly group = COORDINATION_GROUP;
  readonly handOverLatencies: LatencyHistogram | null;
  readonly #clients: readonly Cluster[];
  readonly #lockCount: number;
  readonly #now: () => number;
  #isRecording = false;

  /** `lockCount` is the number of locks that all pipeline slots share. If it is 0, each slot has its own lock. */
  constructor(clients: readonly Cluster[], lockCount: number, now: () => number = () => performance.now()) {
    this.#clients = clients;
    this.#lockCount = lockCount;
    this.#now = now;
    this.handOverLatencies = lockCount > 0 ? new LatencyHistogram() : null;
  }

  createCalls(depth: number): (() => Promise<unknown>)[] {
    const count = this.#lockCount > 0 ? this.#lockCount : depth;
    const locks = Array.from(
      { length: count },
      (_, i): BenchLock => ({ name: `bench ${i}`, releasedAt_ms: Number.NaN }),
    );
    return Array.from({ length: depth }, (_, slot) => {
      const lock = locks[slot % count] as BenchLock;
      const handle = this.#clients[slot % this.#clients.length]?.lock(lock.name);
      return handle === undefined ? () => Promise.resolve() : () => this.#acquireAndRelease(handle, lock);
    });
  }

  setRecording(isRecording: boolean): void {
    this.#isRecording = isRecording;
  }

  async #acquireAndRelease(handle: NamedLock, lock: BenchLock): Promise<void> {
    const held = await handle.acquire();
    // If no release was in progress, the lock was free, so there is no handover to record.
    if (this.#isRecording && !Number.isNaN(lock.releasedAt_ms))
      this.handOverLatencies?.record(this.#now() - lock.releasedAt_ms);
    const releasedAt_ms = this.#now();
    lock.releasedAt_ms = releasedAt_ms;
    await held.release();
    // The next holder may already have started its own release.
    if (lock.releasedAt_ms === releasedAt_ms) lock.releasedAt_ms = Number.NaN;
  }
}
