/**
 * Implements `cache.register()`: an ephemeral key that the client writes again after each loss of its session. Only the
 * first write can take over the key, so a process that returns from a pause does not displace its replacement.
 */
import { isDeepStrictEqual } from 'node:util';
import { decodeCacheValue, encodeCacheValue } from '../../coherence/wire.js';
import { ConcordError } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { Backoff } from '../links/backoff.js';
import { emitErrorWarning } from '../session/callbacks.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import { CACHE_OPTIONS } from './options.js';
import type { KeyRegistration, RegisterOptions } from './watch-types.js';

const BACKOFF_MS = { first: 100, last: 5000 };

export interface RegisteredKey {
  /** Writes the key as an ephemeral key, or deletes it if `value` is null. Returns the key's new version. */
  write(value: Buffer | null, ifVersion: number | undefined, options: CallOptions | undefined): Promise<number>;
  onClosed(): void;
}

export class Registration<T> implements KeyRegistration<T> {
  readonly key: string;
  readonly #connection: ClusterConnection;
  readonly #target: RegisteredKey;
  readonly #backoff: Backoff;
  readonly #retryTimer = new CallbackTimer(() => this.restore());
  /** The value to write in a new session. Null if the registration has no key to delete. */
  #value: Buffer | null = null;
  /** The version of this registration's last successful write. */
  #version = 0;
  /** The values of the writes since then whose outcome is unknown. */
  readonly #uncertainValues = new Set<Buffer>();
  /** Each write starts when the previous one has ended, so that the last value wins. */
  #lastWrite: Promise<unknown> = Promise.resolve();
  #isClosed = false;
  #hasWarned = false;

  constructor(connection: ClusterConnection, key: string, target: RegisteredKey) {
    this.key = key;
    this.#connection = connection;
    this.#target = target;
    this.#backoff = new Backoff(connection.random, BACKOFF_MS.first, BACKOFF_MS.last);
  }

  open(value: T, options: RegisterOptions | undefined): Promise<void> {
    const encoded = encodeCacheValue(value);
    return this.#afterLastWrite(() => this.#write(encoded, options?.ifVersion, options));
  }

  async update(value: T, options?: CallOptions): Promise<void> {
    if (this.#isClosed)
      throw new ConcordError('INVALID', `the registration of key ${this.key} is closed: call register() again`);
    CACHE_OPTIONS.registration.check(options);
    const encoded = encodeCacheValue(value);
    await this.#afterLastWrite(() => this.#writeIfOwn(encoded, options));
  }

  close(options?: CallOptions): Promise<void> {
    this.#target.onClosed();
    this.#connection.timers.clear(this.#retryTimer);
    this.#isClosed = true;
    return this.#afterLastWrite(async () => {
      try {
        if (this.#value !== null) await this.#writeIfOwn(null, CACHE_OPTIONS.registration.check(options));
      } catch (error) {
        // The key is gone or belongs to another client, or the end of this client's session deletes it.
        if (!(error instanceof ConcordError) || (error.code !== 'CONFLICT' && error.code !== 'CLOSED')) throw error;
      }
      this.#value = null;
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Writes the key in the client's next session, and retries until that succeeds. */
  restore(): void {
    this.#afterLastWrite(async () => {
      if (!this.#isClosed && this.#value !== null) await this.#writeIfOwn(this.#value, undefined);
      this.#backoff.reset();
      this.#hasWarned = false;
    }).catch((error: ConcordError) => {
      if (error.code === 'CLOSED' || this.#isClosed) return;
      if (!this.#hasWarned) emitErrorWarning(`cannot register key ${this.key} again, and keeps retrying`, error);
      this.#hasWarned = true;
      this.#connection.timers.set(this.#retryTimer, this.#backoff.nextDelayMs());
    });
  }

  /** Writes the key only if it is missing or this registration wrote it last. @throws ConcordError CONFLICT */
  async #writeIfOwn(value: Buffer | null, options: CallOptions | undefined): Promise<void> {
    try {
      await this.#write(value, this.#version, options);
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'CONFLICT') throw error;
      const { version, value: current } = error.details as { version: number; value: unknown };
      const isOwn = (sent: Buffer) => isDeepStrictEqual(decodeCacheValue(sent), current);
      if (version === 0 ? value === null : ![...this.#uncertainValues].some(isOwn)) throw error;
      await this.#write(value, version, options);
    }
  }

  async #write(value: Buffer | null, ifVersion: number | undefined, options: CallOptions | undefined): Promise<void> {
    try {
      this.#version = await this.#target.write(value, ifVersion, options);
      this.#value = value;
      this.#uncertainValues.clear();
    } catch (error) {
      if (value !== null && error instanceof ConcordError && !error.definite) {
        this.#value = value;
        this.#uncertainValues.add(value);
      }
      throw error;
    }
  }

  #afterLastWrite(write: () => Promise<void>): Promise<void> {
    const written = this.#lastWrite.then(write);
    this.#lastWrite = written.catch(() => {});
    return written;
  }
}
