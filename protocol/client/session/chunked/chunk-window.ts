/** Limits the chunks that are in flight to or from one shard, so that other requests wait behind few bytes. */
import type { ConcordError } from '../../../errors.js';
import { CallbackTimer, type TimerHeap } from '../../../platform/timer-heap.js';
import type { LinkPool } from '../../links/links.js';
import { onAbort } from '../abort.js';
import { callError } from '../calls/call-errors.js';
import { ConcurrencyLimiter } from '../concurrency-limiter.js';

const CHUNKS_IN_FLIGHT_MAX = 6;

export interface WindowHost {
  readonly timers: TimerHeap;
  readonly links: LinkPool;
}

interface Patience {
  readonly subject: string;
  readonly isDefinite: boolean;
  readonly signal: AbortSignal | undefined;
  readonly timeout_ms: number;
  /** If true, each chunk that passes the window restarts the timeout. */
  readonly isPerChunk: boolean;
}

export class ChunkWindow {
  readonly #host: WindowHost;
  readonly #group: string;
  /** Workers have their own turns, so that their results do not wait for a burst of new jobs. */
  readonly #limiters = {
    urgent: new ConcurrencyLimiter(CHUNKS_IN_FLIGHT_MAX),
    normal: new ConcurrencyLimiter(CHUNKS_IN_FLIGHT_MAX),
  };
  #lastChunk_ms = Number.NEGATIVE_INFINITY;

  constructor(host: WindowHost, group: string) {
    this.#host = host;
    this.#group = group;
  }

  /** Starts the transfers in order, after those of earlier calls. The first error cancels the remaining ones. */
  async run(
    transfers: readonly ((signal: AbortSignal) => Promise<unknown>)[],
    signal: AbortSignal,
    isUrgent = false,
  ): Promise<void> {
    signal.throwIfAborted();
    const limiter = this.#limiters[isUrgent ? 'urgent' : 'normal'];
    const stop = new AbortController();
    const forget = onAbort(signal, () => stop.abort(signal.reason));
    const onDone = () => {
      this.#lastChunk_ms = this.#host.timers.now();
    };
    await Promise.allSettled(
      transfers.map((transfer) =>
        limiter.run(() => transfer(stop.signal).then(onDone, (error) => stop.abort(error)), stop.signal),
      ),
    );
    forget();
    stop.signal.throwIfAborted();
  }

  /** Calls `fail` if a call that waits for chunks times out or is aborted. Returns a function that ends the watch. */
  watch(call: Patience, fail: (error: ConcordError) => void): () => void {
    const { timers, links } = this.#host;
    const { signal, timeout_ms, isPerChunk, isDefinite } = call;
    const timer = new CallbackTimer(() => {
      const left_ms = this.#lastChunk_ms + timeout_ms - timers.now();
      if (isPerChunk && left_ms > 0) return timers.set(timer, left_ms);
      const blocker = links.sendBlockerFor(this.#group);
      const problem = `the transfer of large job data timed out after ${Math.round(timeout_ms)} ms: ${blocker?.message ?? 'raise `timeout_ms`'}`;
      fail(callError(isDefinite ? (blocker?.code ?? 'DEADLINE') : 'TIMEOUT', call, problem, blocker?.details));
    }, false);
    timers.set(timer, timeout_ms);
    const cancel = () => fail(callError('CANCELLED', call, 'the call was cancelled'));
    const forget = onAbort(signal, cancel);
    if (signal?.aborted) cancel();
    return () => {
      timers.clear(timer);
      forget();
    };
  }
}
