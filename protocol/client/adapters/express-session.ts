/** A store for express-session: `session({ store: new ConcordSessionStore(cluster), ... })`. */
import { type SessionData, Store } from 'express-session';
import type { Cluster } from '../types.js';
import {
  CallOrder,
  describeValue,
  emitStoreWarning,
  KeySpace,
  OptionNames,
  STORE_ALIASES,
  STORE_KEYS,
  throwInvalid,
  tryConditionalWrite,
} from './key-space.js';
import { checkLibraryVersion } from './library-version.js';
import { decodeSession, encodeSession, findPeers, reserveUnnamed, SHARING_ADVICE } from './store-identity.js';
import type { StoreOptions } from './types.js';

checkLibraryVersion('express-session', { majors: [1], minMinor: 17 });

/** Options of `ConcordSessionStore`. */
export interface SessionStoreOptions extends StoreOptions {
  /**
   * If a session's cookie has no expiry, the time from its last request until it expires, in milliseconds; Infinity
   * for no expiry. Default: 86,400,000 (one day).
   */
  readonly expire_ms?: number;
}

type Callback<T = void> = (error: unknown, result?: T) => void;

/** Consecutive calls of `touch()` for one session, which share one write of the last cookie. */
interface Touch {
  cookie: SessionData['cookie'];
  hasStarted: boolean;
  done?: Promise<void>;
}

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
  readonly #order = new CallOrder<'read' | 'write' | Touch>();

  /** @throws ConcordError INVALID for an invalid argument */
  constructor(cluster: Cluster, options?: SessionStoreOptions) {
    super();
    const isOwn = (stored: unknown) => this.#decode(stored) !== undefined;
    this.#sessions = KeySpace.create(cluster, OPTIONS.check(options), 'session:', isOwn);
    this.#defaultTtl_ms = options?.expire_ms ?? DEFAULT_EXPIRE_MS;
    if (typeof this.#defaultTtl_ms !== 'number' || !(this.#defaultTtl_ms > 0))
      throwInvalid(
        `\`expire_ms\` must be a positive number of milliseconds, or Infinity for no expiry, got ${describeValue(this.#defaultTtl_ms)}`,
      );
    if (!options?.prefix && !reserveUnnamed(findPeers(cluster), this.#sessions.prefix, this))
      throwInvalid(
        `two ConcordSessionStores have no \`prefix\`, so each would accept and clear the other's sessions: give one its own prefix. ${SHARING_ADVICE}`,
      );
  }

  /** Returns the session, or null if it does not exist. */
  override get(id: string, callback: Callback<SessionData | null>): void {
    respond(callback, async () => {
      const stored = await this.#order.run(id, 'read', (id) => this.#sessions.read(id));
      return this.#decode(stored?.value) ?? null;
    });
  }

  override set(id: string, session: SessionData, callback?: Callback): void {
    respond(callback, async () => {
      const [json, ttl_ms] = [encodeSession(session, this.#sessions.prefix), this.#ttlOf(session.cookie)];
      await this.#order.run(id, 'write', (id) => this.#sessions.write(id, json, ttl_ms));
    });
  }

  /** Stores the session's cookie and its new expiry. It never restores a destroyed session or older session data. */
  override touch(id: string, { cookie }: SessionData, callback?: Callback): void {
    respond(callback, async () => {
      const touch: Touch = { cookie: JSON.parse(JSON.stringify({ cookie })).cookie, hasStarted: false };
      const last = this.#order.lastKind(id);
      // Each of a browser's parallel requests touches the session. An expired cookie must still delete the session.
      if (typeof last === 'object' && !last.hasStarted && this.#ttlOf(last.cookie) > 0) {
        last.cookie = touch.cookie;
        return last.done;
      }
      touch.done = this.#order.run(id, touch, (id) => this.#touch(id, touch));
      return touch.done;
    });
  }

  override destroy(id: string, callback?: Callback): void {
    respond(callback, async () => this.#order.run(id, 'write', (id) => this.#sessions.delete(id)));
  }

  /** Returns all sessions, each with its `id`. */
  override all(callback: Callback<(SessionData & { id: string })[]>): void {
    respond(callback, () =>
      this.#order.runListing(async () => {
        const sessions = [];
        for await (const [id, json] of this.#sessions.entries())
          sessions.push({ ...(this.#decode(json) as SessionData), id });
        return sessions;
      }),
    );
  }

  /** Returns the number of sessions. */
  override length(callback: Callback<number>): void {
    respond(callback, () => this.#order.runListing(() => this.#sessions.count()));
  }

  /** Deletes all sessions. */
  override clear(callback?: Callback): void {
    respond(callback, () => this.#order.runSweep(this.#sessions.createSweep()));
  }

  async #touch(id: string, touch: Touch): Promise<void> {
    touch.hasStarted = true;
    const stored = await this.#sessions.read(id, 'readForWrite');
    const session = this.#decode(stored?.value);
    if (stored === undefined || session === undefined) return;
    // Extending only the key's expiry would leave an old date in the cookie, and a later `save()` would then delete
    // the session. A conflict needs no retry: a concurrent request has just renewed or destroyed the session.
    const json = encodeSession({ ...session, cookie: touch.cookie }, this.#sessions.prefix);
    await tryConditionalWrite(this.#sessions.write(id, json, this.#ttlOf(touch.cookie), { ifVersion: stored.version }));
  }

  #decode(stored: unknown): SessionData | undefined {
    return decodeSession(stored, this.#sessions.prefix);
  }

  #ttlOf(cookie: SessionData['cookie'] | undefined): number {
    // `expires` is a string in a session that `get()` has returned.
    const expires = cookie?.expires as Date | string | number | false | null | undefined;
    return expires || expires === 0 ? new Date(expires).getTime() - Date.now() : this.#defaultTtl_ms;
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
