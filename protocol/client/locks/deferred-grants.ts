/**
 * Defers locks and permits that are granted while the session is suspended and could expire at any moment. A grant is
 * delivered after the next successful keepalive, or released if none succeeds in time.
 */

import { ConcordError } from '../../errors.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import { cancelledError, onAbort } from '../session/abort.js';

interface DeferredGrant {
  deliver(): void;
  fail(error: ConcordError): void;
}

/** The deferred grants of a session. The set needs no size limit, because each acquire command adds at most one. */
export class DeferredGrants {
  readonly #timers: TimerHeap;
  readonly #grants = new Set<DeferredGrant>();

  constructor(timers: TimerHeap) {
    this.#timers = timers;
  }

  /** Resolves with `accept()` once the lease is valid again. At `deadline_ms`, calls `discard` and rejects instead. */
  defer<T>(deadline_ms: number, signal: AbortSignal | undefined, accept: () => T, discard: () => void): Promise<T> {
    return new Promise((resolve, reject) => {
      let unsubscribeAbort = () => {};
      const finish = (settle: () => void) => {
        this.#grants.delete(grant);
        this.#timers.clear(deadlineTimer);
        unsubscribeAbort();
        settle();
      };
      const abandon = (error: ConcordError) =>
        finish(() => {
          discard();
          reject(error);
        });
      const deadlineTimer = new CallbackTimer(() =>
        abandon(
          new ConcordError(
            'LOCK_LOST',
            'the lock or permits were granted, but the client released them because it could not renew its session in time',
          ),
        ),
      );
      const grant: DeferredGrant = {
        deliver: () =>
          finish(() => {
            try {
              resolve(accept());
            } catch (error) {
              reject(error);
            }
          }),
        fail: (error) => finish(() => reject(error)),
      };
      this.#grants.add(grant);
      this.#timers.set(deadlineTimer, deadline_ms - this.#timers.now());
      unsubscribeAbort = onAbort(signal, () =>
        abandon(
          cancelledError(
            'the call was cancelled, and the client released the lock or permits that it had been granted',
          ),
        ),
      );
    });
  }

  deliverAll(): void {
    for (const grant of [...this.#grants]) grant.deliver();
  }

  /** Returns true if there was a grant. */
  failAll(error: ConcordError): boolean {
    const grants = [...this.#grants];
    for (const grant of grants) grant.fail(error);
    return grants.length > 0;
  }
}
