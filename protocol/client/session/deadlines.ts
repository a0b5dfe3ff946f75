/** Shares the timeout of one call among the requests that it sends. */
import type { TimerHeap } from '../../platform/timer-heap.js';
import type { CallOptions } from './types.js';

interface DeadlineHost {
  readonly timers: Pick<TimerHeap, 'now'>;
  readonly settings: { readonly timeout_ms: number };
}

/** Starts a call's timeout. The function returns the call's options with the time that is left. */
export function startDeadline<O extends CallOptions | undefined>(
  { timers, settings }: DeadlineHost,
  options: O,
): () => O {
  const start_ms = timers.now();
  return () => {
    const elapsed_ms = timers.now() - start_ms;
    const timeout_ms = options?.timeout_ms ?? settings.timeout_ms;
    // An invalid timeout stays as it is, so that the next request rejects it.
    return timeout_ms > 0 ? { ...options, timeout_ms: Math.max(1, timeout_ms - elapsed_ms) } : options;
  };
}

/** Like `startDeadline`, but leaves the default timeout to restart with each chunk of a download. */
export function startOwnDeadline<O extends CallOptions | undefined>(host: DeadlineHost, options: O): () => O {
  return typeof options?.timeout_ms === 'number' ? startDeadline(host, options) : () => options;
}
