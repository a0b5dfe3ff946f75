/** The sessions of the cluster, kept by group `c`. Only entries open and end them. */

import { encode } from '../../protocol/codec.js';
import { text, tuple, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { ArgumentOf } from '../../protocol/operations.js';
import { isPrintable } from '../../protocol/printable.js';
import { isCacheClient, nodeOfCache } from '../../protocol/services/cache.js';
import { CACHE_SESSION_MARKER, SESSION_SERVICE } from '../../protocol/services/sessions.js';
import type { InternalEntry } from './entry.js';
import { numberKey } from './keys.js';
import {
  type Command,
  type Effects,
  type Handlers,
  type Outcome,
  type Position,
  type ResourceUsage,
  rejection,
  result,
  type Service,
} from './machine.js';
import { numberRow, plainRow, type RowCodec } from './stored-table.js';
import type { Table } from './table.js';
import type { Tables } from './tables.js';
import { FALSE_VALUE, TRUE_VALUE, writeInteger } from './values.js';

/** An open session. */
export interface OpenSession {
  /** Index of the entry that opened the session. */
  readonly id: number;
  /** The name that the client gave itself. */
  readonly client: string;
  readonly ttl_ms: number;
  /** Cluster time at which the session was opened, ms. */
  readonly openedAt: number;
}

const SESSION = tuple(text(LIMITS.name_length_max), u53, u53);
export const SESSION_ROW: RowCodec<number, OpenSession> = {
  pack: ({ client, ttl_ms, openedAt }) => [client, ttl_ms, openedAt],
  unpack(packed, id) {
    const [client, ttl_ms, openedAt] = SESSION.check(packed);
    return { id, client, ttl_ms, openedAt };
  },
};

const { limits } = SESSION_SERVICE;

/** The version of entries in which `session.close` lets a cache end by its TTL. */
export const DEFERRED_CLOSE_SINCE = 2;

/** The version of entries in which `session.open` records the user. */
export const SESSION_USER_SINCE = 3;

const USER_ROW = { ...plainRow(text(LIMITS.name_length_max)), since: 4 };

/** Gives the present table of sessions, which a snapshot replaces. */
export interface SessionsProvider {
  readonly sessions: SessionService;
}

/** The table of open sessions. Renewals make no entries: the leader counts TTLs, and proposes the end of expired sessions. */
export class SessionService implements Service<typeof SESSION_SERVICE> {
  readonly declaration = SESSION_SERVICE;
  readonly #table: Table<number, OpenSession>;
  /** Closed caches and sessions of removed users, with the index of that entry. They can no longer be renewed. */
  readonly #expiring: Table<number, number>;
  /** Clients that only have the name of a node's cache, with the index of the entry that opened them. */
  readonly #cacheLookalikes: Table<number, number>;
  /** The user of each session, where a login is needed: numbers of foreign sessions could be guessed. */
  readonly #users: Table<number, string>;
  /** Derived from `users`: the sessions of each user, ascending. */
  readonly #byUser = new Map<string, Set<number>>();
  readonly #sessions_max: number;
  readonly handlers: Handlers<typeof SESSION_SERVICE> = {
    'session.open': (argument, command, at) => this.#open(argument, command, at),
    'session.close': ([id], { session }, at, effects) =>
      result(this.#close(id, session, at, effects) ? TRUE_VALUE : FALSE_VALUE),
    'session.list': () => {
      const first = [...this.all()].slice(0, limits.session_rows_max.value);
      return result(encode(first.map(({ id, client, ttl_ms }) => [id, client, ttl_ms, id])));
    },
  };

  constructor(tables: Tables, sessions_max: number = limits.sessions_max.value) {
    this.#table = tables.open('sessions', numberKey, SESSION_ROW);
    this.#expiring = tables.open('sessions.leaving', numberKey, { ...numberRow, since: 3 });
    this.#cacheLookalikes = tables.open('sessions.namesakes', numberKey, { ...numberRow, since: 4 });
    this.#users = tables.open('sessions.users', numberKey, USER_ROW);
    this.#sessions_max = sessions_max;
  }

  onRestored(): void {
    for (const [id, user] of this.#users.scan()) this.#indexByUser(id, user);
  }

  get size(): number {
    return this.#table.size;
  }

  /** True while the session is open. */
  isOpen(id: number): boolean {
    return this.#table.get(id) !== undefined;
  }

  /** The user who opened the session; '' when no login was needed. */
  userOf(id: number): string {
    return this.#users.get(id) ?? '';
  }

  /** The open sessions of a user, ascending. */
  sessionsOf(user: string): number[] {
    return [...(this.#byUser.get(user) ?? [])];
  }

  /**
   * Stops the renewal of a removed user's sessions. The leader ends them right after its revocation, which their
   * clients would not be notified of if the sessions ended here (leader/session-expiry.ts).
   */
  stopRenewals(user: string, at: Position): void {
    for (const id of this.sessionsOf(user)) if (!this.isExpiring(id)) this.#expiring.put(id, at.index);
  }

  /** True when the session is no longer kept alive. */
  isExpiring(id: number): boolean {
    return this.#expiring.get(id) !== undefined;
  }

  /**
   * True when a living cache has to end by its TTL after `by` has closed it: it goes on answering hits until its own clock ends its session. A cache of the
   * same name may end it at once, because it knows that the other one is gone.
   */
  shouldDeferClose(id: number, by: number): boolean {
    const client = this.#table.get(id)?.client ?? '';
    const isCache = isCacheClient(client) && !this.#isCacheLookalike(id);
    return isCache && id !== by && (this.#table.get(by)?.client !== client || this.#isCacheLookalike(by));
  }

  /** Like `all`, with the node whose cache has the session; undefined for all other sessions. */
  *allWithNodes(from = 0): IterableIterator<{ readonly id: number; readonly node: string | undefined }> {
    for (const { id } of this.all(from)) yield { id, node: this.nodeOf(id) };
  }

  /** The node whose cache has that session; undefined when the session has ended, or belongs to no node's cache. */
  nodeOf(id: number): string | undefined {
    return this.#isCacheLookalike(id) ? undefined : nodeOfCache(this.#table.get(id)?.client ?? '');
  }

  /** The open session with that id. */
  find(id: number): OpenSession | undefined {
    return this.#table.get(id);
  }

  /** Open sessions, by id. */
  *all(from = 0): IterableIterator<OpenSession> {
    for (const [, session] of this.#table.scan(from)) yield session;
  }

  /** Ends sessions whose TTL is over. Some may have been closed since that was proposed. */
  applyInternalEntry(entry: InternalEntry, _at: Position, effects: Effects): boolean {
    if (entry.kind !== 'expire') return false;
    for (const id of entry.sessions) this.#end(id, effects);
    return true;
  }

  resourceUsage(): ResourceUsage {
    return { sessions: { held: this.#table.size, limit: this.#sessions_max } };
  }

  #open([client, ttl_ms]: ArgumentOf<'session.open'>, command: Command, at: Position): Outcome {
    if (command.session !== 0) return rejection('INVALID', 'session.open must not be sent within a session');
    const { ttl_ms_min, ttl_ms_max } = LIMITS;
    if (ttl_ms < ttl_ms_min || ttl_ms > ttl_ms_max) {
      return rejection('INVALID', `the session TTL must be ${ttl_ms_min} to ${ttl_ms_max} ms`);
    }
    if (client.length === 0 || !isPrintable(client)) return rejection('INVALID', CLIENT_NAME_RULE);
    if (this.#table.size >= this.#sessions_max) {
      return rejection('OVERLOADED', `session limit reached (${this.#sessions_max} per cluster): close unused clients`);
    }
    this.#table.put(at.index, { id: at.index, client, ttl_ms, openedAt: at.time });
    // Caches of earlier releases do not name OF_CACHE.
    if (at.hasTimestamp && command.name !== CACHE_SESSION_MARKER && nodeOfCache(client) !== undefined)
      this.#cacheLookalikes.put(at.index, at.index);
    const { principal = '' } = command;
    if (principal !== '' && (at.version === undefined || at.version >= SESSION_USER_SINCE)) {
      this.#users.put(at.index, principal);
      this.#indexByUser(at.index, principal);
    }
    return result(writeInteger(at.index));
  }

  #indexByUser(id: number, user: string): void {
    this.#byUser.set(user, (this.#byUser.get(user) ?? new Set<number>()).add(id));
  }

  #isCacheLookalike(id: number): boolean {
    return this.#cacheLookalikes.size > 0 && this.#cacheLookalikes.get(id) !== undefined;
  }

  #close(id: number, by: number, at: Position, effects: Effects): boolean {
    // The first release had no caches, and ended every session at once.
    const canDefer = at.version === undefined || at.version >= DEFERRED_CLOSE_SINCE;
    if (!canDefer || !this.shouldDeferClose(id, by)) return this.#end(id, effects);
    if (!this.isExpiring(id)) this.#expiring.put(id, at.index);
    return true;
  }

  #end(id: number, effects: Effects): boolean {
    this.#expiring.delete(id);
    this.#cacheLookalikes.delete(id);
    const user = this.userOf(id);
    const userSessions = this.#byUser.get(user);
    if (userSessions?.delete(id) && userSessions.size === 0) this.#byUser.delete(user);
    this.#users.delete(id);
    if (!this.#table.delete(id)) return false;
    effects.endSession(id);
    return true;
  }
}

const CLIENT_NAME_RULE = `a client name must have 1 to ${LIMITS.name_length_max} characters and no control characters`;
