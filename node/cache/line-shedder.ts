/** Relinquishes the cache lines of an avoided node, so that calls on other nodes need not wait for a recall from it. */
import type { CacheHost } from '../../protocol/client/cache/host.js';
import { CallbackTimer, UNSET_SLOT } from '../../protocol/platform/timer-heap.js';

/** Limits one batch, so that a recalled cache line is not queued behind all others. */
const BATCH_LINES_MAX = 2000;
const BATCH_INTERVAL_MS = 250;
/** Clients of older releases, and calls with the option `node`, keep bringing cache lines to an avoided node. */
const SWEEP_INTERVAL_MS = 1000;

export class LineShedder {
  readonly #host: Pick<CacheHost<unknown>, 'timers' | 'withController'>;
  readonly #timer = new CallbackTimer(() => this.#shed());

  constructor(host: Pick<CacheHost<unknown>, 'timers' | 'withController'>) {
    this.#host = host;
  }

  setActive(isActive: boolean): void {
    if (!isActive) this.#host.timers.clear(this.#timer);
    else if (this.#timer.slot === UNSET_SLOT) this.#host.timers.set(this.#timer, 0);
  }

  #shed(): void {
    const remaining = this.#host.withController((controller, now_ms) => {
      controller.evictAll(now_ms, BATCH_LINES_MAX);
      return controller.heldLineCount;
    });
    this.#host.timers.set(this.#timer, remaining > 0 ? BATCH_INTERVAL_MS : SWEEP_INTERVAL_MS);
  }
}
