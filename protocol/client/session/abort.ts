/** Signals that end calls. All calls under one signal share a single listener: Node takes more than ten listeners for a leak. */
import { ConcordError } from '../../errors.js';

/** All that is to be called when one signal is aborted. */
class AbortCallbacks {
  readonly callbacks = new Set<() => void>();
  readonly dispatch = () => {
    for (const entry of [...this.callbacks]) entry();
  };
}

const callbacksBySignal = new WeakMap<AbortSignal, AbortCallbacks>();

/** Calls `told` once `signal` is aborted, if there is one. Returns a function that stops listening: a call that ends in another way has to call it. */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal === undefined) return () => {};
  const group = callbacksBySignal.get(signal) ?? new AbortCallbacks();
  callbacksBySignal.set(signal, group);
  if (group.callbacks.size === 0) signal.addEventListener('abort', group.dispatch, { once: true });
  // The same function may listen twice.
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
