/** Reads a client's secrets from their source before each connection, and caches the last valid value. */
import { performance } from 'node:perf_hooks';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { ConcordError } from '../errors.js';
import type { Timer } from '../platform/env.js';
import { attempt, ownTextOf } from '../util/thrown-value.js';
import { parseSecrets, redactSecrets, type Secrets } from './secret-text.js';

const { emitWarning } = process;

type SecretValue = string | Uint8Array;

/** One or more secrets of a user, or a function that returns them, so that they can change at runtime. */
export type SecretSource = SecretValue | (() => SecretValue | PromiseLike<SecretValue>);

export interface SecretStoreOptions {
  /** Names the secret's source in error messages, such as "the secret file /run/secret". */
  readonly origin?: string;
  /** The timeout of each call of an async source at a reconnect, in milliseconds. Default: 5,000. */
  readonly timeout_ms?: number;
  /** Receives the cause when the source fails at a reconnect. Default: emit a process warning. */
  readonly warn?: (message: string) => void;
}

const READ_TIMEOUT_MS = 5000;
const WARNING_INTERVAL_MS = 60_000;
const CAUSE_LENGTH_MAX = 300;
const SET_TIMEOUT_MS_MAX = 2 ** 31 - 1;
const NOOP_TIMER: Timer = { cancel() {} };

type RefreshCallback = (error: Error | null) => void;

export class SecretStore {
  readonly #source: SecretSource;
  readonly #options: SecretStoreOptions;
  #current: Secrets;
  #sourceError: Error | null = null;
  /** The timeout of the async call in flight, which all waiters share. */
  #readTimer: NodeJS.Timeout | null = null;
  readonly #waiters = new Set<RefreshCallback>();
  /** Numbers the calls of the secret source, so that a late result never replaces a newer one. */
  #callCount = 0;
  #lastAcceptedCallNumber = 0;
  /** True if `open` called the source in this event loop iteration, so the first connections need not call it. */
  #wasJustLoaded = false;
  #last_warning_ms = Number.NEGATIVE_INFINITY;

  private constructor(source: SecretSource, initialValue: unknown, options: SecretStoreOptions) {
    this.#source = source;
    this.#options = options;
    this.#current = this.#parse(initialValue);
  }

  /** Reads a synchronous source for the first time. @throws ConcordError INVALID */
  static from(source: SecretSource | SecretStore, options: SecretStoreOptions = {}): SecretStore {
    if (source instanceof SecretStore) return source;
    return new SecretStore(source, typeof source === 'function' ? callSource(source) : source, options);
  }

  /** Reads any source for the first time, within `wait_ms`. @throws ConcordError INVALID, UNREACHABLE */
  static async open(source: SecretSource, wait_ms: number, options: SecretStoreOptions = {}): Promise<SecretStore> {
    if (typeof source !== 'function') return SecretStore.from(source, options);
    let timer: NodeJS.Timeout | undefined;
    const initialValue = await new Promise((resolve, reject) => {
      timer = setTimeout(() => reject(timeoutError(wait_ms)), Math.min(wait_ms, SET_TIMEOUT_MS_MAX));
      Promise.resolve(callSource(source)).then(resolve, (error) => reject(sourceError(error)));
    }).finally(() => clearTimeout(timer));
    const store = new SecretStore(source, initialValue, options);
    store.#wasJustLoaded = true;
    setImmediate(() => {
      store.#wasJustLoaded = false;
    });
    return store;
  }

  /** The last valid secrets. Never calls the source. */
  get current(): Secrets {
    return this.#current;
  }

  /** True if the secrets come from a function, so that they can change. */
  get isReloadable(): boolean {
    return typeof this.#source === 'function';
  }

  /** Why new connections currently cannot authenticate, or undefined if they can. */
  get problem(): string | undefined {
    return (
      this.#sourceError?.message ?? (this.#waiters.size > 0 ? 'the `secret` function has not returned yet' : undefined)
    );
  }

  /** Reloads the source and calls `done` once, synchronously unless the source is async. Never throws. */
  refresh(done: RefreshCallback): Timer {
    const source = this.#source;
    if (typeof source !== 'function' || this.#wasJustLoaded) {
      done(null);
      return NOOP_TIMER;
    }
    const waiter: RefreshCallback = (error) => done(error);
    this.#waiters.add(waiter);
    if (this.#readTimer === null) this.#readSource(source);
    else this.#readTimer.ref();
    return {
      cancel: () => {
        this.#waiters.delete(waiter);
        // A function that hangs must not keep the process alive after its client has closed.
        if (this.#waiters.size === 0) this.#readTimer?.unref();
      },
    };
  }

  #readSource(source: () => unknown): void {
    const call = ++this.#callCount;
    let value: unknown;
    try {
      value = callSource(source);
    } catch (error) {
      this.#notifyWaiters(error as Error);
      return;
    }
    if (typeof value !== 'object' || value === null || !('then' in value)) {
      this.#acceptSecrets(call, value);
      return;
    }
    const { timeout_ms = READ_TIMEOUT_MS } = this.#options;
    this.#readTimer = setTimeout(() => this.#notifyWaiters(timeoutError(timeout_ms)), timeout_ms);
    Promise.resolve(value).then(
      (result) => this.#acceptSecrets(call, result),
      (error) => this.#failCall(call, sourceError(error)),
    );
  }

  /** Accepts valid secrets even after their timeout; otherwise a consistently slow source would never succeed. */
  #acceptSecrets(call: number, value: unknown): void {
    if (call < this.#lastAcceptedCallNumber) return;
    try {
      this.#current = this.#parse(value);
    } catch (error) {
      this.#failCall(call, error as Error);
      return;
    }
    this.#lastAcceptedCallNumber = call;
    this.#notifyWaiters(null);
  }

  #failCall(call: number, error: Error): void {
    if (call === this.#callCount && (this.#readTimer !== null || this.#waiters.size > 0)) this.#notifyWaiters(error);
  }

  #notifyWaiters(error: Error | null): void {
    clearTimeout(this.#readTimer ?? undefined);
    this.#readTimer = null;
    this.#sourceError = error;
    if (error !== null && this.#waiters.size > 0) this.#warn(error);
    for (const waiter of [...this.#waiters]) if (this.#waiters.delete(waiter)) waiter(error);
  }

  #warn({ message }: Error): void {
    const now_ms = performance.now();
    if (now_ms - this.#last_warning_ms < WARNING_INTERVAL_MS) return;
    this.#last_warning_ms = now_ms;
    const text = `cannot log in to reconnect, and will retry: ${message}`;
    if (this.#options.warn !== undefined) this.#options.warn(text);
    else emitWarning(text, { type: 'ConcordWarning', code: 'CONCORD_SECRET_UNREADABLE' });
  }

  #parse(value: unknown): Secrets {
    const defaultOrigin =
      typeof this.#source === 'function' ? 'the result of the `secret` function' : 'the `secret` option';
    return parseSecrets(value, this.#options.origin ?? defaultOrigin);
  }
}

function callSource(source: () => unknown): unknown {
  try {
    return source();
  } catch (error) {
    throw sourceError(error);
  }
}

/** The original error is not attached as `cause`, because it can contain the secret. */
function sourceError(error: unknown): ConcordError {
  if (error instanceof ConcordError && error.code === 'BAD_CONFIG') return error;
  // The fields of a thrown object can contain the credentials of the secret's source.
  const cause = attempt(() => ownTextOf(error)) ?? 'it has thrown a value without a message';
  const line = redactSecrets(cause).replace(/\s+/g, ' ').slice(0, CAUSE_LENGTH_MAX);
  return new ConcordError('INVALID', `the \`secret\` function failed: ${line}`);
}

function timeoutError(timeout_ms: number): ConcordError {
  return new ConcordError('UNREACHABLE', `the \`secret\` function did not return within ${timeout_ms} ms`);
}
