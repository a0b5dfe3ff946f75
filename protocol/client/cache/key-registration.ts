/** Implements `cache.register()`: an ephemeral key that the client writes again after each loss of its session. */
import { ConcordError } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { Backoff } from '../links/backoff.js';
import { emitErrorWarning } from '../session/callbacks.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import type { KeyRegistration } from './watch-types.js';

const BACKOFF_MS = { first: 100, last: 5000 };

export interface RegisteredKey {
  /** Writes the key as an ephemeral key, and returns its version. */
  bind(value: Buffer, options: CallOptions | undefined): Promise<number>;
  /** Deletes the key. With `ifVersion`, fails with CONFLICT if the key has another version. */
  delete(ifVersion: number | undefined, options: CallOptions | undefined): Promise<unknown>;
  encode(value: unknown): Buffer;
  onClosed(): void;
}

export class Registration<T> implements KeyRegistration<T> {
  readonly key: string;
  readonly #connection: ClusterConnection;
  readonly #target: RegisteredKey;
  readonly #backoff: Backoff;
  readonly #retryTimer = new CallbackTimer(() => this.restore());
  #value: Buffer | undefined;
  /** The version of this registration's last write, or undefined if that write's outcome is unknown. */
  #version: number | undefined;
  /** Each write starts when the previous one has ended, so that the last value wins. */
  #lastWrite: Promise<unknown> = Promise.resolve();
  #closing: Promise<void> | undefined;
  #hasWarned = false;

  constructor(connection: ClusterConnection, key: string, target: RegisteredKey) {
    this.key = key;
    this.#connection = connection;
    this.#target = target;
    this.#backoff = new Backoff(connection.random, BACKOFF_MS.first, BACKOFF_MS.last);
  }

  async update(value: T, options?: CallOptions): Promise<void> {
    if (this.#closing !== undefined)
      throw new ConcordError('INVALID', `the registration of key ${this.key} is closed: call register() again`);
    const encoded = this.#target.encode(value);
    await this.#afterLastWrite(() => this.#write(encoded, options));
  }

  close(options?: CallOptions): Promise<void> {
    this.#target.onClosed();
    this.#connection.timers.clear(this.#retryTimer);
    this.#closing ??= this.#afterLastWrite(async () => {
      try {
        if (this.#value !== undefined) await this.#target.delete(this.#version, options);
      } catch (error) {
        // Another client has taken over the key, or the end of this client's session deletes it.
        if (!(error instanceof ConcordError) || (error.code !== 'CONFLICT' && error.code !== 'CLOSED')) throw error;
      }
    });
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Writes the key in the client's next session, and retries until that succeeds. */
  restore(): void {
    this.#afterLastWrite(async () => {
      if (this.#closing === undefined && this.#value !== undefined) await this.#write(this.#value, undefined);
      this.#backoff.reset();
      this.#hasWarned = false;
    }).catch((error: ConcordError) => {
      if (error.code === 'CLOSED' || this.#closing !== undefined) return;
      if (!this.#hasWarned) emitErrorWarning(`cannot register key ${this.key} again, and keeps retrying`, error);
      this.#hasWarned = true;
      this.#connection.timers.set(this.#retryTimer, this.#backoff.nextDelayMs());
    });
  }

  async #write(value: Buffer, options: CallOptions | undefined): Promise<void> {
    try {
      this.#version = await this.#target.bind(value, options);
      this.#value = value;
    } catch (error) {
      if (error instanceof ConcordError && !error.definite) [this.#version, this.#value] = [undefined, value];
      throw error;
    }
  }

  #afterLastWrite(write: () => Promise<void>): Promise<void> {
    const written = this.#lastWrite.then(write);
    this.#lastWrite = written.catch(() => {});
    return written;
  }
}
