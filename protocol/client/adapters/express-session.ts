/** A store for express-session: `session({ store: new ConcordSessionStore(cluster), ... })`. */
import { type SessionData, Store } from 'express-session';
import type { Cluster } from '../types.js';
import {
  checkDuration,
  emitStoreWarning,
  KeySpace,
  OptionNames,
  STORE_ALIASES,
  STORE_KEYS,
  tryConditionalWrite,
} from './key-space.js';
import { checkLibraryVersion } from './library-version.js';
import type { StoreOptions } from './types.js';

checkLibraryVersion('express-session', { majors: [1], minMinor: 17 });

/** Options of `ConcordSessionStore`. */
export interface SessionStoreOptions extends StoreOptions {
  /**
   * If a session's cookie has no expiry, the time from its last request until it expires, in milliseconds; 0 for no
   * expiry. Default: 86,400,000 (one day).
   */
  readonly expire_ms?: number;
}

type Callback<T = void> = (error: unknown, result?: T) => void;

const DEFAULT_EXPIRE_MS = 86_400_000;
const OPTIONS = new OptionNames(
  'ConcordSessionStore',
  { ...STORE_KEYS, expire_ms: true },
  { ...STORE_ALIASES, ttl: 'expire_ms', maxAge: 'expire_ms' },
);

/** Stores HTTP sessions in the cluster's cache, as JSON. A session expires together with its cookie. */
export class ConcordSessionStore extends Store {
  readonly #sessions: KeySpace<string>;
  readonly #defaultTtl_ms: number;

  /** @throws ConcordError INVALID for an invalid argument */
  constructor(cluster: Cluster, options?: SessionStoreOptions) {
    super();
    this.#sessions = KeySpace.create(cluster, OPTIONS.check(options), 'session:');
    this.#defaultTtl_ms =
      checkDuration('expire_ms', options?.expire_ms ?? DEFAULT_EXPIRE_MS) || Number.POSITIVE_INFINITY;
  }

  /** Returns the session, or null if it does not exist. */
  override get(id: string, callback: Callback<SessionData | null>): void {
    respond(callback, async () => {
      const stored = await this.#sessions.read(id);
      return stored === undefined ? null : JSON.parse(stored.value);
    });
  }

  override set(id: string, session: SessionData, callback?: Callback): void {
    respond(callback, () => this.#write(id, session));
  }

  /** Stores the session's cookie and its new expiry. It never restores a destroyed session or older session data. */
  override touch(id: string, { cookie }: SessionData, callback?: Callback): void {
    respond(callback, async () => {
      const stored = await this.#sessions.read(id);
      if (stored === undefined) return;
      // Extending only the key's expiry would leave an old date in the cookie, and a later `save()` would then delete
      // the session. A conflict needs no retry: a concurrent request has just renewed or destroyed the session.
      await tryConditionalWrite(
        this.#write(id, { ...JSON.parse(stored.value), cookie }, { ifVersion: stored.version }),
      );
    });
  }

  override destroy(id: string, callback?: Callback): void {
    respond(callback, () => this.#sessions.delete(id));
  }

  /** Returns all sessions, each with its `id`. */
  override all(callback: Callback<(SessionData & { id: string })[]>): void {
    respond(callback, async () => {
      const sessions = [];
      for await (const [id, json] of this.#sessions.entries()) sessions.push({ ...JSON.parse(json), id });
      return sessions;
    });
  }

  /** Returns the number of sessions. */
  override length(callback: Callback<number>): void {
    respond(callback, () => this.#sessions.count());
  }

  /** Deletes all sessions. */
  override clear(callback?: Callback): void {
    respond(callback, () => this.#sessions.clear());
  }

  async #write(id: string, session: SessionData, condition?: { readonly ifVersion: number }): Promise<void> {
    // `expires` is a string in a session that `get()` has returned.
    const expires = session.cookie?.expires;
    const ttl_ms = expires ? new Date(expires).getTime() - Date.now() : this.#defaultTtl_ms;
    await this.#sessions.write(id, JSON.stringify(session), ttl_ms, condition);
  }
}

/** Calls `callback` outside the promise chain, so that an exception in it does not become a rejection. */
function respond<T>(callback: Callback<T> | undefined, run: () => Promise<T>): void {
  run().then(
    (result) => process.nextTick(callback ?? warnOfFailure, null, result),
    (error) => process.nextTick(callback ?? warnOfFailure, error),
  );
}

/** Applications often call `req.session.destroy()` without a callback. A failure must neither crash nor be silent. */
function warnOfFailure(error: unknown): void {
  if (error === null) return;
  emitStoreWarning(
    'CONCORD_SESSION_STORE',
    `a session store call without a callback failed: ${(error as Error).message}`,
  );
}
