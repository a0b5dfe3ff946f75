/** The handle with which a program uses a lock that it holds. */
import { formatFence } from '../../fence.js';
import type { LockMode } from '../../services/locks.js';
import { optionsOf, promised } from '../session/arguments.js';
import type { CallOptions } from '../session/types.js';
import type { Claim } from './claims.js';
import { Life } from './life.js';
import { LOCK_OPTIONS } from './options.js';
import type { Lock } from './types.js';

/** How an owner holds one lock, as far as the cluster has told. All handles that the owner has of this lock share it. */
export interface Hold {
  readonly name: string;
  readonly handles: Handle[];
  mode: LockMode;
  token: number;
}

/** The owner of handles. */
export interface HandleOwner {
  readonly owner: number;
  look(): void;
  keep(handle: Handle): void;
  forget(handle: Handle): void;
  release(handle: Handle, options: CallOptions | undefined): Promise<void>;
  convert(handle: Handle, mode: LockMode, options: CallOptions & { readonly wait_ms?: number }): Promise<void>;
  giveBack(handle: Handle): void;
}

/** A handle. There is one for each time that the owner acquired the lock. */
export class Handle implements Lock, Claim {
  hold: Hold;
  readonly life: Life;
  /** The token with which this handle was granted. News of a smaller token is about an earlier hold of the same lock. */
  readonly granted: number;
  readonly #owner: HandleOwner;
  #released: Promise<void> | undefined;

  constructor(hold: Hold, owner: HandleOwner) {
    this.hold = hold;
    this.granted = hold.token;
    this.life = new Life(`lock ${hold.name}`, () => owner.look());
    this.#owner = owner;
  }

  get owner(): number {
    return this.#owner.owner;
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

  get fence(): string {
    return formatFence({ lock: this.hold.name, token: this.hold.token });
  }

  get state(): Lock['state'] {
    return this.life.state;
  }

  get signal(): AbortSignal {
    return this.life.signal;
  }

  release(options?: CallOptions): Promise<void> {
    if (this.state === 'released' && this.#released !== undefined) return this.#released;
    this.#released = promised(() => this.#owner.release(this, LOCK_OPTIONS.release.check(options)));
    return this.#released;
  }

  convert(mode: LockMode, options?: CallOptions & { readonly wait_ms?: number }): Promise<void> {
    return promised(() => this.#owner.convert(this, mode, optionsOf(LOCK_OPTIONS.convert.check(options))));
  }

  keep(): void {
    this.#owner.keep(this);
  }

  forget(): void {
    this.#owner.forget(this);
  }

  giveBack(): void {
    this.#owner.giveBack(this);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
