/** The state of a lock or permit handle (held, released or lost), and the abort signal that reports a loss. */
import { setMaxListeners } from 'node:events';
import { ConcordError } from '../../errors.js';
import type { Hold } from './types.js';

/** If a hold is lost for this reason, calls on its handle fail with FORBIDDEN, like other calls on that lock. */
export const PERMISSION_LOST_REASON = "the user's permission was revoked";

/** Reading the state of a hold checks the session's lease, because timers fire late after the process has stalled. */
export class HoldState {
  /** Set if the application reads the state or the signal, or has a call on this hold refused. */
  isObserved = false;
  readonly #label: string;
  readonly #checkLease: () => void;
  #state: Hold['state'] = 'held';
  #lostError: ConcordError | undefined;
  #isPermissionRevoked = false;
  #controller: AbortController | undefined;
  /** The other holds whose loss also aborts this hold's signal. */
  #companions: readonly HoldState[] | undefined;
  /** The hold that has this hold among its companions. */
  #primary: HoldState | undefined;

  /** `label` names the hold in errors. `checkLease` must call `markLost` if the session may have ended. */
  constructor(label: string, checkLease: () => void) {
    this.#label = label;
    this.#checkLease = checkLease;
  }

  get state(): Hold['state'] {
    if (this.#state === 'held') this.#checkLease();
    return this.#state;
  }

  /** Aborted when the hold is lost, but not when it is released. */
  get signal(): AbortSignal {
    this.isObserved = true;
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      // Disable the listener limit, because the application may pass this signal to every call under the lock.
      setMaxListeners(0, this.#controller.signal);
      checkOnRead(this.#controller.signal, () => this.#abortIfLost());
    }
    this.#abortIfLost();
    return this.#controller.signal;
  }

  /** Aborts `signal` also if one of `companions` is lost. This hold then stays held, and must still be released. */
  abortWith(companions: readonly HoldState[]): void {
    this.#companions = companions;
    for (const companion of companions) companion.#primary = this;
  }

  #abortIfLost(): void {
    if (this.state === 'lost') this.triggerAbort();
    if (this.#companions !== undefined) for (const companion of this.#companions) companion.#abortIfLost();
  }

  /** @throws ConcordError LOCK_LOST or FORBIDDEN if the hold was lost, or NOT_HOLDER if it was released */
  assertHeld(): void {
    const state = this.state;
    if (state !== 'held') this.isObserved = true;
    if (this.#isPermissionRevoked) throw new ConcordError('FORBIDDEN', this.#lostError?.message);
    if (state === 'lost') throw this.#lostError ?? new ConcordError('LOCK_LOST');
    if (state === 'released') throw new ConcordError('NOT_HOLDER', `${this.#label} was already released`);
  }

  /** Does not abort `signal` yet, because all holds that are lost together must be marked before listeners run. */
  markLost(reason: string): ConcordError {
    this.#isPermissionRevoked ||= this.#lostError === undefined && reason === PERMISSION_LOST_REASON;
    this.#lostError ??= new ConcordError('LOCK_LOST', `${this.#label} is lost: ${reason}`);
    this.#state = 'lost';
    return this.#lostError;
  }

  triggerAbort(): void {
    this.#controller?.abort(this.#lostError);
    if (this.#primary !== undefined) this.#primary.#controller?.abort(this.#lostError);
  }

  markReleased(): void {
    this.#state = 'released';
  }

  markHeld(): void {
    this.#state = 'held';
  }
}

/** Makes `aborted` and `throwIfAborted()` call `check` first, so that they are correct even if timers are late. */
export function checkOnRead(signal: AbortSignal, check: () => void): void {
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
