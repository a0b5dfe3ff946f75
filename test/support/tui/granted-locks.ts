/** Fake locks for tests of CLI commands. Every acquire succeeds, unless a test injects a rejection or a lock loss. */
import type {
  AcquireOptions,
  CallOptions,
  Lock,
  LockContext,
  LockEvent,
  LockMode,
} from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';

/** The response metadata that every call reports. */
const RESPONSE_METADATA = { value: null, node: 'n1', group: 'c', term: 3, index: 118, ms: 2 };

/** A fake handle for one held lock. */
export class GrantedLock implements Lock {
  readonly name: string;
  mode: LockMode;
  token: number;
  state: 'held' | 'released' | 'lost' = 'held';
  readonly #lossController = new AbortController();
  readonly #locks: GrantedLocks;

  constructor(name: string, mode: LockMode, token: number, locks: GrantedLocks) {
    this.name = name;
    this.mode = mode;
    this.token = token;
    this.#locks = locks;
  }

  get context(): LockContext {
    return this.#locks;
  }

  get fence(): string {
    return `${this.name}:${this.token}`;
  }

  get signal(): AbortSignal {
    return this.#lossController.signal;
  }

  async release(options?: CallOptions): Promise<void> {
    this.#locks.calls.push({ what: 'release', lock: this.name, options });
    options?.onReceipt?.(RESPONSE_METADATA);
    this.state = 'released';
  }

  async convert(mode: LockMode, options?: CallOptions & { wait_ms?: number }): Promise<void> {
    this.#locks.calls.push({ what: `convert ${mode}`, lock: this.name, options });
    options?.onReceipt?.(RESPONSE_METADATA);
    this.mode = mode;
    this.token += 1;
  }

  /** Simulates losing the lock: marks it as lost and aborts its signal. */
  lose(): void {
    this.state = 'lost';
    this.#lossController.abort(new ConcordError('LOCK_LOST', `${this.name} is lost`));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }
}

/** A fake lock owner that grants every request and records all calls. */
export class GrantedLocks implements LockContext {
  readonly owner = 1;
  readonly held: GrantedLock[] = [];
  readonly calls: { readonly what: string; readonly lock: unknown; readonly options: object | undefined }[] = [];
  /** If set, the next acquire throws this error. */
  nextError: ConcordError | undefined;
  /** Every acquire waits for this promise before it grants the lock. */
  grantGate: Promise<void> = Promise.resolve();
  readonly #listeners = new Set<(event: LockEvent) => void>();

  async acquire(
    requested: string | readonly (string | readonly [string, LockMode])[],
    options?: AcquireOptions,
  ): Promise<GrantedLock[]> {
    this.calls.push({ what: 'acquire', lock: requested, options });
    const { nextError } = this;
    this.nextError = undefined;
    if (nextError !== undefined) throw nextError;
    await this.grantGate;
    options?.onReceipt?.(RESPONSE_METADATA);
    const all = typeof requested === 'string' ? [requested] : requested;
    const granted = all.map((item) => {
      const [name, mode] = typeof item === 'string' ? ([item, 'x'] as const) : item;
      return new GrantedLock(name, mode, 118, this);
    });
    this.held.push(...granted);
    return granted;
  }

  onNews(listener: (event: LockEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Marks a held lock as lost, and sends a lock event to all listeners. */
  lose(name: string, kind: LockEvent['kind'] = 'revoked', owner = this.owner): void {
    const lock = this.held.find((item) => item.name === name && item.state === 'held');
    lock?.lose();
    for (const listener of this.#listeners) listener({ kind, lock: name, token: lock?.token ?? 0, owner, ms: 0 });
  }
}
