/** The session service of the coordination group `c`. Only log entries open and end sessions. */

import { text, u32, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { ProcessIdentity } from '../../../protocol/platform/env.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { isCacheClient, nodeOfCache } from '../../../protocol/schema/services/cache.js';
import { LEASE_CLIENT_NAME, LEASE_SESSION } from '../../../protocol/schema/services/locks.js';
import { CACHE_SESSION_MARKER, SESSION_SERVICE } from '../../../protocol/schema/services/sessions.js';
import { isPrintable } from '../../../protocol/util/printable.js';
import { firstItems } from '../../engine/entry-budget.js';
import { FALSE_VALUE, TRUE_VALUE, writeInteger } from '../../engine/fast-codec.js';
import type { InternalEntry } from '../../engine/log-entries.js';
import { RULES_V6 } from '../../engine/rules.js';
import {
  type Command,
  type Effects,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  type Position,
  rejection,
  result,
} from '../../engine/service.js';
import { indexBy } from '../../engine/tables/indexes.js';
import { numberRow, plainRow, type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../engine/tables/table.js';
import { numberKey, stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

export interface OpenSession {
  /** Index of the log entry that opened the session. */
  readonly id: number;
  readonly client: string;
  readonly ttl_ms: number;
  /** Cluster time at which the session was opened, in ms. */
  readonly openedAt: number;
}

export const SESSION_ROW: RowCodec<number, OpenSession> = recordRow(
  { client: text(LIMITS.name_length_max), ttl_ms: u53, openedAt: u53 },
  (id: number) => ({ id }),
);

const { limits } = SESSION_SERVICE;

/** From this entry format version on, `session.close` lets a cache's session expire instead of ending it. */
export const DEFERRED_CLOSE_SINCE = 2;

/** From this entry format version on, `session.open` records the session's user. */
export const SESSION_USER_SINCE = 3;

const SESSION_USER_ROW = { ...plainRow(text(LIMITS.name_length_max)), since: 4 };

const PROCESS_ROW = { ...recordRow({ host: text(limits.host_length_max.value), pid: u32 }), since: 10 };

/** Provides the current session service. Installing a snapshot replaces that service, so do not cache it. */
export interface SessionsProvider {
  readonly sessions: SessionService;
}

/** The open sessions. Keepalives are not logged: the leader tracks the TTLs and proposes `expire` entries. */
export class SessionService implements GroupService<typeof SESSION_SERVICE> {
  readonly declaration = SESSION_SERVICE;
  /** Called before a session ends that did not close itself, while it still has its name and its holds. */
  onSessionLost: (session: number, cause: 'expired' | 'closed', at: Position) => void = () => {};
  readonly #table: Table<number, OpenSession>;
  /** Sessions that can no longer be renewed (closed caches, removed users) -> index of the entry that marked them. */
  readonly #expiringSessions: Table<number, number>;
  /** Sessions of ordinary clients that are named like a node's cache -> index of the entry that opened them. */
  readonly #cacheLookalikes: Table<number, number>;
  /** The user of each authenticated session. Ownership must be checked because session IDs can be guessed. */
  readonly #userBySession: Table<number, string>;
  readonly #sessionsByUser: ReadonlyIndex<readonly [user: string, id: number], unknown>;
  /** Removed users who still have sessions -> index of the removal. Their earlier sessions cannot be renewed. */
  readonly #removalByUser: Table<string, number>;
  readonly #processBySession: Table<number, ProcessIdentity>;
  readonly #sessions_max: number;
  readonly handlers: Handlers<typeof SESSION_SERVICE> = {
    'session.open': (argument, command, at) => this.#open(argument, command, at),
    'session.close': ({ session: id }, { session }, at, effects) =>
      result(this.#close(id, session, at, effects) ? TRUE_VALUE : FALSE_VALUE),
    'session.list': () => {
      const first = firstItems(this.all(), limits.session_rows_max.value);
      return encodeResult(first.map(({ id, client, ttl_ms }) => [id, client, ttl_ms, id]));
    },
  };

  constructor(tables: Tables, sessions_max: number = limits.sessions_max.value) {
    this.#table = tables.open('sessions', numberKey, SESSION_ROW);
    this.#expiringSessions = tables.open('sessions.leaving', numberKey, { ...numberRow, since: 3 });
    this.#cacheLookalikes = tables.open('sessions.namesakes', numberKey, { ...numberRow, since: 4 });
    this.#userBySession = tables.open('sessions.users', numberKey, SESSION_USER_ROW);
    this.#sessionsByUser = indexBy(this.#userBySession, tupleKey('string', 'number'), (id, user) => [user, id]);
    this.#removalByUser = tables.open('sessions.removals', stringKey, { ...numberRow, since: 7 });
    this.#processBySession = tables.open('sessions.processes', numberKey, PROCESS_ROW);
    this.#sessions_max = sessions_max;
  }

  get size(): number {
    return this.#table.size;
  }

  isOpen(id: number): boolean {
    return this.#table.get(id) !== undefined;
  }

  /** Returns the client name of a holder or waiter, or '' if its session has ended. */
  clientOf(id: number): string {
    return id === LEASE_SESSION ? LEASE_CLIENT_NAME : (this.find(id)?.client ?? '');
  }

  /** Returns the user who opened the session, or '' if no login was required. */
  userOf(id: number): string {
    return this.#userBySession.get(id) ?? '';
  }

  /** Returns undefined if the session has ended, or if its client reported no process. */
  processOf(id: number): ProcessIdentity | undefined {
    return this.#processBySession.get(id);
  }

  /** Returns one `SESSION_PROCESS` row for each of these sessions that has a process. */
  listProcesses(ids: readonly number[]): [session: number, host: string, pid: number][] {
    return [...new Set(ids)].flatMap((id) => {
      const process = this.processOf(id);
      return process === undefined ? [] : [[id, process.host, process.pid]];
    });
  }

  /** Returns the IDs of a user's open sessions, in ascending order. */
  sessionsOf(user: string): number[] {
    return Array.from(this.#sessionsByUser.scan([user, 0], [user, Number.POSITIVE_INFINITY]), ([[, id]]) => id);
  }

  /**
   * Stops the renewal of a removed user's sessions. The leader ends them right after it logs the revocation. If they
   * ended here, their clients would not be notified of the revocation.
   */
  stopRenewals(user: string, at: Position): void {
    if (at.rulesVersion >= RULES_V6) {
      if (this.#hasSessionBefore(user, at.index)) this.#removalByUser.put(user, at.index);
      return;
    }
    for (const id of this.sessionsOf(user)) if (!this.isExpiring(id)) this.#expiringSessions.put(id, at.index);
  }

  #hasSessionBefore(user: string, index: number): boolean {
    return firstItems(this.#sessionsByUser.scan([user, 0], [user, index]), 1).length > 0;
  }

  /** True if the session can no longer be renewed. */
  isExpiring(id: number): boolean {
    if (this.#removalByUser.size > 0 && id < (this.#removalByUser.get(this.userOf(id)) ?? 0)) return true;
    return this.#expiringSessions.get(id) !== undefined;
  }

  /**
   * True if session `by` must let the cache session `id` expire instead of ending it, because a cache serves hits until
   * its own lease runs out. A cache of the same name can end it immediately, as it knows that its predecessor is gone.
   */
  shouldDeferClose(id: number, by: number): boolean {
    const client = this.#table.get(id)?.client ?? '';
    const isCache = isCacheClient(client) && !this.#isCacheLookalike(id);
    return isCache && id !== by && (this.#table.get(by)?.client !== client || this.#isCacheLookalike(by));
  }

  /** Yields each open session's ID, with the node whose cache owns the session, if any. */
  *allWithNodes(from = 0): IterableIterator<{ readonly id: number; readonly node: string | undefined }> {
    for (const { id } of this.all(from)) yield { id, node: this.nodeOf(id) };
  }

  /** Returns the node whose cache owns the session; undefined if the session has ended or is not a node's cache. */
  nodeOf(id: number): string | undefined {
    return this.#isCacheLookalike(id) ? undefined : nodeOfCache(this.#table.get(id)?.client ?? '');
  }

  find(id: number): OpenSession | undefined {
    return this.#table.get(id);
  }

  *all(from = 0): IterableIterator<OpenSession> {
    for (const [, session] of this.#table.scan(from)) yield session;
  }

  /** Ends the sessions whose TTL has passed. Some may have been closed since the entry was proposed. */
  applyInternalEntry(entry: InternalEntry, at: Position, effects: Effects): boolean {
    if (entry.kind !== 'expire') return false;
    for (const id of entry.sessions) {
      if (this.isOpen(id)) this.onSessionLost(id, 'expired', at);
      this.#end(id, effects);
    }
    return true;
  }

  resourceUsage(): GroupResourceUsage {
    return { sessions: { held: this.#table.size, limit: this.#sessions_max } };
  }

  #open(
    { client, ttl_ms, host, pid }: FieldsOf<'session.open'>,
    command: Command,
    at: Position,
  ): OutcomeOf<'session.open'> {
    if (command.session !== 0) return rejection('INVALID', 'session.open must not be sent within a session');
    const { ttl_ms_min, ttl_ms_max } = LIMITS;
    if (ttl_ms < ttl_ms_min || ttl_ms > ttl_ms_max) {
      return rejection('INVALID', `the session TTL must be ${ttl_ms_min} to ${ttl_ms_max} ms`);
    }
    if (client.length === 0 || !isPrintable(client)) return rejection('INVALID', CLIENT_NAME_RULE);
    if (!isPrintable(host)) return rejection('INVALID', 'a host name must not contain control characters');
    if (this.#table.size >= this.#sessions_max) {
      return rejection('OVERLOADED', `session limit reached (${this.#sessions_max} per cluster): close unused clients`);
    }
    this.#table.put(at.index, { id: at.index, client, ttl_ms, openedAt: at.time });
    if (host !== '' || pid !== 0) this.#processBySession.put(at.index, { host, pid });
    // Older node caches do not send `CACHE_SESSION_MARKER`, so this check starts once all nodes are upgraded.
    if (at.hasTimestamp && command.name !== CACHE_SESSION_MARKER && nodeOfCache(client) !== undefined)
      this.#cacheLookalikes.put(at.index, at.index);
    const { principal = '' } = command;
    if (principal !== '' && (at.version === undefined || at.version >= SESSION_USER_SINCE))
      this.#userBySession.put(at.index, principal);
    return result(writeInteger(at.index));
  }

  #isCacheLookalike(id: number): boolean {
    return this.#cacheLookalikes.size > 0 && this.#cacheLookalikes.get(id) !== undefined;
  }

  #close(id: number, by: number, at: Position, effects: Effects): boolean {
    // The first release had no caches, and ended every closed session immediately.
    const canDefer = at.version === undefined || at.version >= DEFERRED_CLOSE_SINCE;
    if (!canDefer || !this.shouldDeferClose(id, by)) {
      if (id !== by && this.isOpen(id)) this.onSessionLost(id, 'closed', at);
      return this.#end(id, effects);
    }
    if (!this.isExpiring(id)) this.#expiringSessions.put(id, at.index);
    return true;
  }

  #end(id: number, effects: Effects): boolean {
    this.#expiringSessions.delete(id);
    this.#cacheLookalikes.delete(id);
    this.#processBySession.delete(id);
    const user = this.userOf(id);
    this.#userBySession.delete(id);
    const removal = this.#removalByUser.get(user);
    if (removal !== undefined && !this.#hasSessionBefore(user, removal)) this.#removalByUser.delete(user);
    if (!this.#table.delete(id)) return false;
    effects.endSession(id);
    return true;
  }
}

const CLIENT_NAME_RULE = `a client name must have 1 to ${LIMITS.name_length_max} characters and no control characters`;
