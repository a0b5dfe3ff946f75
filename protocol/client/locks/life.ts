/** The life of a lock or of permits: held, then released or lost. A signal tells of the loss. */
import { setMaxListeners } from 'node:events';
import { ConcordError } from '../../errors.js';
import type { Hold } from './types.js';

/** The reason of a loss after which calls on the handle fail with FORBIDDEN, like all other calls on that name. */
export const PERMISSION_LOST_REASON = "the user's permission was revoked";

/** A life. It looks at the clock each time it is asked for its state: after a stall of the process timers are late. */
export class HoldState {
  readonly #label: string;
  readonly #checkLease: () => void;
  #state: Hold['state'] = 'held';
  #lostError: ConcordError | undefined;
  #isForbidden = false;
  #controller: AbortController | undefined;

  /** `what`: what is held, for errors. `look` has to call `lose` when the session may have ended. */
  constructor(label: string, checkLease: () => void) {
    this.#label = label;
    this.#checkLease = checkLease;
  }

  get state(): Hold['state'] {
    if (this.#state === 'held') this.#checkLease();
    return this.#state;
  }

  /** Aborted when it is lost; not when it is released. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      // A program may listen as often as it likes: each call under the lock gets this signal.
      setMaxListeners(0, this.#controller.signal);
      checkOnRead(this.#controller.signal, () => {
        if (this.state === 'lost') this.abortSignal();
      });
    }
    if (this.state === 'lost') this.abortSignal();
    return this.#controller.signal;
  }

  /** Does nothing while the state is `held`. @throws ConcordError LOCK_LOST, FORBIDDEN, or NOT_HOLDER after a release */
  assertHeld(): void {
    const state = this.state;
    if (this.#isForbidden) throw new ConcordError('FORBIDDEN', this.#lostError?.message);
    if (state === 'lost') throw this.#lostError ?? new ConcordError('LOCK_LOST');
    if (state === 'released') throw new ConcordError('NOT_HOLDER', `${this.#label} was already released`);
  }

  /** Changes the state to `lost`. `tell` aborts the signal later: first all that is lost together has to be marked. */
  markLost(reason: string): ConcordError {
    this.#isForbidden ||= this.#lostError === undefined && reason === PERMISSION_LOST_REASON;
    this.#lostError ??= new ConcordError('LOCK_LOST', `${this.#label} is lost: ${reason}`);
    this.#state = 'lost';
    return this.#lostError;
  }

  /** Aborts the signal, unless it is aborted already. */
  abortSignal(): void {
    this.#controller?.abort(this.#lostError);
  }

  markReleased(): void {
    this.#state = 'released';
  }

  /** The release was refused: the state is `held` again. */
  markHeld(): void {
    this.#state = 'held';
  }
}

/**
 * Calls `look` whenever the program asks the signal whether it is aborted. So the answer is right even in a program that lets no timer run, or that was
 * stopped and went on. A program that waits for the event hears of it by the first timer.
 */
function checkOnRead(signal: AbortSignal, check: () => void): void {
  const isAborted = (): boolean => {
    check();
    return Reflect.get(AbortSignal.prototype, 'aborted', signal) as boolean;
  };
  Object.defineProperty(signal, 'aborted', { get: isAborted });
  Object.defineProperty(signal, 'throwIfAborted', {
    value: () => {
      if (isAborted()) throw signal.reason;
    },
  });
}
