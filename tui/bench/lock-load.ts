/** Locks under load: every place of the pipeline acquires a lock and releases it, its own one or one that it shares with others. */
import { performance } from 'node:perf_hooks';
import type { Cluster, NamedLock } from '../../protocol/client/types.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { LatencyHistogram } from './histogram.js';
import type { Workload } from './workload.js';

/** A lock of the bench, and who gave it back last. */
interface BenchLock {
  readonly name: string;
  /** When its holder began to give it back; NaN while nobody does. */
  releasedAt_ms: number;
}

/** Cycles of acquire and release. */
export class LockWorkload implements Workload {
  readonly group = COORDINATION_GROUP;
  readonly handOvers: LatencyHistogram | null;
  readonly #clients: readonly Cluster[];
  readonly #lockCount: number;
  readonly #now: () => number;
  #isRecording = false;

  /** `names`: so many locks are shared by all places; 0: each place has its own. */
  constructor(clients: readonly Cluster[], lockCount: number, now: () => number = () => performance.now()) {
    this.#clients = clients;
    this.#lockCount = lockCount;
    this.#now = now;
    this.handOvers = lockCount > 0 ? new LatencyHistogram() : null;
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
      return handle === undefined ? () => Promise.resolve() : () => this.#cycle(handle, lock);
    });
  }

  setRecording(isRecording: boolean): void {
    this.#isRecording = isRecording;
  }

  async #cycle(handle: NamedLock, lock: BenchLock): Promise<void> {
    const held = await handle.acquire();
    // Somebody who finds it free has it from nobody.
    if (this.#isRecording && !Number.isNaN(lock.releasedAt_ms))
      this.handOvers?.record(this.#now() - lock.releasedAt_ms);
    const releasedAt_ms = this.#now();
    lock.releasedAt_ms = releasedAt_ms;
    await held.release();
    // The next holder may be giving it back already.
    if (lock.releasedAt_ms === releasedAt_ms) lock.releasedAt_ms = Number.NaN;
  }
}
