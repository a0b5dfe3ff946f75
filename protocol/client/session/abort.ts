/** Abort signal helpers. Calls with the same signal share one listener, because Node.js warns of a leak above ten. */
import { ConcordError } from '../../errors.js';

class AbortCallbacks {
  readonly callbacks = new Set<() => void>();
  readonly dispatch = () => {
    for (const entry of [...this.callbacks]) entry();
  };
}

const callbacksBySignal = new WeakMap<AbortSignal, AbortCallbacks>();

/** Calls `callback` if `signal` is aborted. Returns an unsubscribe function, to be called when the call ends. */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal === undefined) return () => {};
  const group = callbacksBySignal.get(signal) ?? new AbortCallbacks();
  callbacksBySignal.set(signal, group);
  if (group.callbacks.size === 0) signal.addEventListener('abort', group.dispatch, { once: true });
  // Wrap the callback, so that one function can be registered twice.
  const entry = () => callback();
  group.callbacks.add(entry);
  return () => {
    if (group.callbacks.delete(entry) && group.callbacks.size === 0)
      signal.removeEventListener('abort', group.dispatch);
  };
}

/** The error for a call that was aborted before it had any effect. */
export function cancelledError(message: string): ConcordError {
  return new ConcordError('CANCELLED', message, { definite: true });
}
