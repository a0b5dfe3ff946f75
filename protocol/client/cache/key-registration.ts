/**
 * Implements `cache.register()`: an ephemeral key that the client writes again after each loss of its session. Only the
 * first write can take over the key, so a process that returns from a pause does not displace its replacement.
 */

import { isDeepStrictEqual } from 'node:util';
import { decodeCacheValue, encodeCacheValue } from '../../coherence/wire.js';
import { toOwned } from '../../encoding/owned-bytes.js';
import { ConcordError } from '../../errors.js';
import { COORDINATION_GROUP, type RequestDestination } from '../../schema/routing.js';
import { LINE_STATUS } from '../../schema/services/cache.js';
import type { ClusterConnection } from '../session/connection.js';
import type { LongRunningCall } from '../session/long-running-calls.js';
import { asListener } from '../session/option-names.js';
import { Retrier } from '../session/retrier.js';
import type { CallOptions } from '../session/types.js';
import { CACHE_OPTIONS } from './options.js';
import type { RegistrationMonitor } from './registration-monitor.js';
import type { KeyRegistration, RegisterOptions } from './watch-types.js';

export interface RegisteredKey {
  readonly shard: RequestDestination;
  readonly monitor: RegistrationMonitor;
  /** Writes the key as an ephemeral key, or deletes it if `value` is null. Returns the key's new version. */
  write(value: Buffer | null, ifVersion: number | undefined, options: CallOptions | undefined): Promise<number>;
  onClosed(): void;
}

export class Registration<T> implements KeyRegistration<T> {
  readonly key: string;
  readonly #connection: ClusterConnection;
  readonly #target: RegisteredKey;
  readonly #call: LongRunningCall;
  readonly #retrier: Retrier;
  readonly #refused = new AbortController();
  /** The value to write in a new session. Null if the registration has no key to delete. */
  #value: Buffer | null = null;
  /** The version of this registration's last successful write. */
  #version = 0;
  /** The values of the writes since then whose outcome is unknown. */
  readonly #uncertainValues = new Set<Buffer>();
  /** Each write starts when the previous one has ended, so that the last value wins. */
  #lastWrite: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  /** @throws ConcordError INVALID */
  constructor(connection: ClusterConnection, key: string, target: RegisteredKey, onError: RegisterOptions['onError']) {
    this.key = key;
    this.#connection = connection;
    this.#target = target;
    this.#call = connection.longRunningCalls.open({
      subject: `the registration of key ${key}`,
      groups: [COORDINATION_GROUP, target.shard.group],
      onError,
      onRefused: (error) => this.#onRefused(error),
    });
    this.#retrier = new Retrier(connection, this.#call);
  }

  get signal(): AbortSignal {
    return this.#refused.signal;
  }

  open(value: T, options: RegisterOptions | undefined): Promise<void> {
    const encoded = toOwned(encodeCacheValue(value));
    return this.#afterLastWrite(() => this.#write(encoded, options?.ifVersion, options));
  }

  async update(value: T, rawOptions?: CallOptions, ...surplus: unknown[]): Promise<void> {
    this.signal.throwIfAborted();
    if (this.#isClosed)
      throw new ConcordError('INVALID', `the registration of key ${this.key} is closed: call register() again`);
    const options = CACHE_OPTIONS.registration.check(rawOptions, surplus);
    const encoded = toOwned(encodeCacheValue(value));
    await this.#afterLastWrite(() => this.#writeIfOwn(encoded, options));
  }

  readonly close = asListener(async (...args: [options?: CallOptions, ...surplus: unknown[]]): Promise<void> => {
    const [rawOptions, ...surplus] = args;
    const options = CACHE_OPTIONS.registration.check(rawOptions, surplus);
    this.#stop();
    await this.#afterLastWrite(async () => {
      try {
        if (this.#value !== null && !this.signal.aborted) await this.#writeIfOwn(null, options);
      } catch (error) {
        // The key is gone or belongs to another client, or the end of this client's session deletes it.
        if (!(error instanceof ConcordError) || (error.code !== 'CONFLICT' && error.code !== 'CLOSED')) throw error;
      }
      this.#value = null;
    });
  });

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Writes the key again until that succeeds. Even FORBIDDEN is retried, because a permission can be given back. */
  restore(): void {
    this.#target.monitor.delete(this);
    this.#afterLastWrite(async () => {
      if (!this.#isClosed && this.#value !== null) await this.#writeIfOwn(this.#value, undefined);
      this.#retrier.onSuccess();
    }).catch((error: ConcordError) => this.#retryRestore(error));
  }

  #retryRestore(error: ConcordError): void {
    if (error.code !== 'CLOSED' && !this.#isClosed) this.#retrier.schedule(error, () => this.restore());
  }

  /** Reports if the key is gone. Each successful write starts the monitoring, and a report ends it. */
  async check(): Promise<void> {
    const { session } = this.#connection;
    const [sessionId, version] = [session.info.id, this.#version];
    try {
      const line = await this.#connection.readInBackground(this.#target.shard, 'line.find', []);
      const bytes = line === null ? 0 : LINE_STATUS.toFields(line).bytes;
      // The version cannot match a missing key, so this write only shows whether the user still has the permission.
      if (bytes === 0)
        await this.#afterLastWrite(async () => {
          if (!this.#isClosed && version === this.#version) await this.#write(this.#value, version, undefined);
        });
    } catch (caught) {
      const error = caught as ConcordError;
      if (error.code === 'FORBIDDEN') return this.#retryRestore(error);
      if (error.code === 'CLOSED' || this.#isClosed || this.#retrier.isWaiting) return;
      // If the session has changed, its end has deleted the key, and `restore` follows.
      if (error.code === 'CONFLICT' && error.details['version'] === 0 && session.info.id === sessionId)
        return this.#call.report(missingKeyError(this.key), 'has lost its key');
    }
    this.#monitor();
  }

  #monitor(): void {
    if (!this.#isClosed) this.#target.monitor.add(this);
  }

  #onRefused(error: ConcordError): void {
    this.#stop();
    this.#call.report(error, 'has ended');
    this.#refused.abort(error);
  }

  #stop(): void {
    this.#isClosed = true;
    this.#target.onClosed();
    this.#call.close();
    this.#retrier.cancel();
    this.#target.monitor.delete(this);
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
      this.#monitor();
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

function missingKeyError(key: string): ConcordError {
  const cause = "another call has deleted it, or the user's permission was revoked for a while";
  return new ConcordError('CONFLICT', `key ${key} no longer exists: ${cause}; update() sets it again`, {
    details: { key, version: 0 },
  });
}
