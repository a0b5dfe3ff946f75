/** Implements `Leadership` on top of the handle of the election's lock. */
import { setMaxListeners } from 'node:events';
import { ConcordError } from '../../errors.js';
import { cancelledError } from '../session/abort.js';
import { checkTimeout } from '../session/arguments.js';
import { withoutEvent } from '../session/option-names.js';
import type { Leadership } from './election-types.js';
import { checkOnRead } from './hold-state.js';
import type { LockHandle } from './lock-handle.js';
import { ELECTION_OPTIONS } from './options.js';

export class LockLeadership<Value> implements Leadership<Value> {
  readonly value: Value;
  readonly token: number;
  readonly fence: string;
  readonly signal: AbortSignal;
  readonly #lock: LockHandle;
  readonly #controller = new AbortController();
  readonly #onEnded: () => void;

  /** `onEnded` is called at least once after the lock was released or lost. */
  constructor(lock: LockHandle, value: Value, onEnded: () => void) {
    this.value = value;
    this.token = lock.token;
    this.fence = lock.fence;
    this.signal = this.#controller.signal;
    this.#lock = lock;
    this.#onEnded = onEnded;
    // Disable the listener limit, because the application may pass this signal to every call of the leader.
    setMaxListeners(0, this.signal);
    const abortIfLost = () => {
      if (!lock.signal.aborted) return;
      onEnded();
      this.#controller.abort(lock.signal.reason);
    };
    lock.signal.addEventListener('abort', abortIfLost, { once: true });
    checkOnRead(this.signal, abortIfLost);
  }

  /** An arrow function, so that the application can destructure it together with `signal` and `fence`. */
  readonly resign: Leadership['resign'] = async (...args) => {
    const [options, ...surplus] = withoutEvent(args);
    const { timeout_ms } = ELECTION_OPTIONS.resign.check(options, surplus) ?? {};
    const callOptions =
      timeout_ms === undefined || timeout_ms === null ? {} : { timeout_ms: checkTimeout(timeout_ms, 0) };
    this.requestStop('the leader resigned');
    try {
      await this.#lock.release(callOptions);
    } catch (error) {
      // A lost lock has the effect that the caller wants.
      if (!(error instanceof ConcordError) || this.#lock.state !== 'lost') throw error;
    } finally {
      if (this.#lock.state !== 'held') this.#onEnded();
    }
  };

  /** Aborts `signal`, and keeps the lock. */
  requestStop(reason: string): void {
    if (!this.signal.aborted) this.#controller.abort(cancelledError(`election ${this.#lock.name}: ${reason}`));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.resign();
  }
}
