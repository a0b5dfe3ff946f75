/**
 * Spreads the starts of many transfers over event loop iterations, in call order. Otherwise the later starts would
 * block the event loop for the whole timeout of the earlier ones.
 */
import type { TimerHeap } from '../../platform/timer-heap.js';
import { Latch } from '../session/latch.js';

const STARTS_PER_ITERATION_MAX = 256;

export class StartPacer {
  readonly #timers: Pick<TimerHeap, 'defer'>;
  /** The batches that have not started, oldest first. */
  readonly #batches: Latch[] = [];
  /** The number of transfers in the newest batch. */
  #count = 0;

  constructor(timers: Pick<TimerHeap, 'defer'>) {
    this.#timers = timers;
  }

  /** Returns undefined if the transfer can start at once. The wait never depends on the cluster. */
  wait(): Promise<void> | undefined {
    if (++this.#count > STARTS_PER_ITERATION_MAX) {
      this.#count = 1;
      if (this.#batches.push(new Latch()) === 1) this.#timers.defer(() => this.#startBatch());
    }
    return this.#batches.at(-1)?.promise;
  }

  #startBatch(): void {
    this.#batches.shift()?.resolve();
    if (this.#batches.length > 0) this.#timers.defer(() => this.#startBatch());
  }
}
