/**
 * Grants that arrive while the session is in danger. The session lived when the command ran, but nobody knows how long it will live. So a grant is handed
 * out after the next keepalive that is answered, or given back if none is answered in time.
 */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { ConcordError } from '../../errors.js';
import { cancelled, onAbort } from '../session/abort.js';

interface Grant {
  sure(): void;
  fail(error: ConcordError): void;
}

/** The grants that wait: never more than there are commands that ask for them. */
export class Unsure {
  readonly #alarms: TimerHeap;
  readonly #grants = new Set<Grant>();

  constructor(alarms: TimerHeap) {
    this.#alarms = alarms;
  }

  /** Resolves with the result of `take` once the session surely lives. If that takes until `until_ms`, calls `giveBack` and rejects. */
  wait<T>(until_ms: number, signal: AbortSignal | undefined, take: () => T, giveBack: () => void): Promise<T> {
    return new Promise((resolve, reject) => {
      let ignore = () => {};
      const end = (then: () => void) => {
        this.#grants.delete(grant);
        this.#alarms.clear(late);
        ignore();
        then();
      };
      const giveUp = (error: ConcordError) =>
        end(() => {
          giveBack();
          reject(error);
        });
      const late = new CallbackTimer(() =>
        giveUp(
          new ConcordError(
            'LOCK_LOST',
            'the lock or permits were granted, but the client released them because it could not renew its session in time',
          ),
        ),
      );
      const grant: Grant = {
        sure: () =>
          end(() => {
            try {
              resolve(take());
            } catch (error) {
              reject(error);
            }
          }),
        fail: (error) => end(() => reject(error)),
      };
      this.#grants.add(grant);
      this.#alarms.set(late, until_ms - this.#alarms.now());
      ignore = onAbort(signal, () =>
        giveUp(
          cancelled('the call was cancelled, and the client released the lock or permits that it had been granted'),
        ),
      );
    });
  }

  /** The session surely lives. */
  sure(): void {
    for (const grant of [...this.#grants]) grant.sure();
  }

  /** The session has ended, and all that it was granted with it. */
  fail(error: ConcordError): void {
    for (const grant of [...this.#grants]) grant.fail(error);
  }
}
