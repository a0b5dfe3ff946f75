/** Signals that end calls. All calls under one signal share a single listener: Node takes more than ten listeners for a leak. */
import { ConcordError } from '../../errors.js';

/** All that is to be called when one signal is aborted. */
class Audience {
  readonly members = new Set<() => void>();
  readonly tell = () => {
    for (const member of [...this.members]) member();
  };
}

const audiences = new WeakMap<AbortSignal, Audience>();

/** Calls `told` once `signal` is aborted, if there is one. Returns a function that stops listening: a call that ends in another way has to call it. */
export function onAbort(signal: AbortSignal | undefined, told: () => void): () => void {
  if (signal === undefined) return () => {};
  const audience = audiences.get(signal) ?? new Audience();
  audiences.set(signal, audience);
  if (audience.members.size === 0) signal.addEventListener('abort', audience.tell, { once: true });
  // The same function may listen twice.
  const member = () => told();
  audience.members.add(member);
  return () => {
    if (audience.members.delete(member) && audience.members.size === 0)
      signal.removeEventListener('abort', audience.tell);
  };
}

/** The error for a call that was aborted before it had any effect. */
export function cancelled(message: string): ConcordError {
  return new ConcordError('CANCELLED', message, { definite: true });
}
