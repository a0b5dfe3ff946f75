/**
 * Grants that arrive while the session is in danger. The session lived when the command ran, but nobody knows how long it will live. So a grant is handed
 * out after the next keepalive that is answered, or given back if none is answered in time.
 */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { ConcordError } from '../../errors.js';
import { cancelledError, onAbort } from '../session/abort.js';

interface DeferredGrant {
  deliver(): void;
  fail(error: ConcordError): void;
}

/** The grants that wait: never more than there are commands that ask for them. */
export class DeferredGrants {
  readonly #timers: TimerHeap;
  readonly #grants = new Set<DeferredGrant>();

  constructor(timers: TimerHeap) {
    this.#timers = timers;
  }

  /** Resolves with the result of `take` once the session surely lives. If that takes until `until_ms`, calls `giveBack` and rejects. */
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

  /** The session surely lives. */
  deliverAll(): void {
    for (const grant of [...this.#grants]) grant.deliver();
  }

  /** The session has ended, and all that it was granted with it. */
  failAll(error: ConcordError): void {
    for (const grant of [...this.#grants]) grant.fail(error);
  }
}
