/** Implements `Lock`, the application's handle to an acquired lock. */
import type { CallbackTimer } from '../../platform/timer-heap.js';
import { formatFence } from '../../schema/fence.js';
import type { LockMode, LockModeWord } from '../../schema/services/locks.js';
import { checkOptions, tryAsync } from '../session/arguments.js';
import type { CallOptions } from '../session/types.js';
import { HoldState } from './hold-state.js';
import { LOCK_OPTIONS } from './options.js';
import type { HoldHandle } from './session-holds.js';
import type { Lock, LockContext } from './types.js';

/** An owner's hold on one lock, as last reported by the cluster. All of the owner's handles to the lock share it. */
export interface LockHold {
  readonly name: string;
  readonly handles: LockHandle[];
  mode: LockMode;
  token: number;
  /** Set if the cluster ends the hold at a time that is known, by the local clock. */
  expiry: { readonly timer: CallbackTimer; readonly at_ms: number } | undefined;
  /** True once the cluster has announced the revocation of the hold. */
  isBeingRevoked: boolean;
  delay_ms: number;
}

export interface LockHandleOwner extends LockContext {
  /** Marks the hold as lost if it has expired, or if the session may have. */
  checkExpiry(hold: LockHold): void;
  register(handle: LockHandle): void;
  unregister(handle: LockHandle): void;
  release(handle: LockHandle, options: CallOptions | undefined): Promise<void>;
  convert(
    handle: LockHandle,
    mode: LockMode | LockModeWord,
    options: CallOptions & { readonly wait_ms?: number },
  ): Promise<void>;
  sendRelease(handle: LockHandle): Promise<void>;
}

/** Each acquisition of a lock, including a reentrant one, has its own handle. */
export class LockHandle implements Lock, HoldHandle {
  hold: LockHold;
  readonly holdState: HoldState;
  /** The fencing token at the time of the grant. An event with a lower token is about an earlier hold of the lock. */
  readonly grantedToken: number;
  /** True while a function of `withLock()` or `election.run()` relies on the lock. */
  isGuarding = false;
  readonly #owner: LockHandleOwner;
  #releasePromise: Promise<void> | undefined;

  constructor(hold: LockHold, owner: LockHandleOwner) {
    this.hold = hold;
    this.grantedToken = hold.token;
    this.holdState = new HoldState(`lock ${hold.name}`, () => owner.checkExpiry(this.hold));
    this.#owner = owner;
  }

  get owner(): number {
    return this.#owner.owner;
  }

  get context(): LockContext {
    return this.#owner;
  }

  get name(): string {
    return this.hold.name;
  }

  get mode(): LockMode {
    return this.hold.mode;
  }

  get token(): number {
    return this.hold.token;
  }

  get delay_ms(): number {
    return this.hold.delay_ms;
  }

  get fence(): string {
    return formatFence({ lock: this.hold.name, token: this.hold.token });
  }

  get state(): Lock['state'] {
    this.holdState.isObserved = true;
    return this.holdState.state;
  }

  get signal(): AbortSignal {
    return this.holdState.signal;
  }

  release(rawOptions?: CallOptions, ...surplus: unknown[]): Promise<void> {
    return tryAsync(() => {
      const options = LOCK_OPTIONS.release.check(rawOptions, surplus);
      if (this.state !== 'released' || this.#releasePromise === undefined)
        this.#releasePromise = this.#owner.release(this, options);
      return this.#releasePromise;
    });
  }

  convert(
    mode: LockMode | LockModeWord,
    options?: CallOptions & { readonly wait_ms?: number },
    ...surplus: unknown[]
  ): Promise<void> {
    return tryAsync(() => this.#owner.convert(this, mode, checkOptions(LOCK_OPTIONS.convert.check(options, surplus))));
  }

  register(): void {
    this.#owner.register(this);
  }

  unregister(): void {
    this.#owner.unregister(this);
  }

  sendRelease(): Promise<void> {
    return this.#owner.sendRelease(this);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
