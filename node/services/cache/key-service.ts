/** Handles counters, expiry changes and ephemeral keys, and deletes the ephemeral keys of sessions that have ended. */
import { writeAccess } from '../../../protocol/schema/primitives/permissions.js';
import { KEY_SERVICE } from '../../../protocol/schema/services/key-operations.js';
import type { ChangeFeed } from '../../engine/change-feed.js';
import type { HoldClaim, HoldScan } from '../../engine/claims.js';
import { hasBudget, withinBudget } from '../../engine/entry-budget.js';
import {
  type Effects,
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Position,
} from '../../engine/service.js';
import { firstHoldsOf } from '../../engine/session-holds.js';
import type { KeyBindings } from './key-bindings.js';
import { lookUpKey } from './key-lookup.js';
import type { LineArbiter } from './line-arbiter.js';
import { toLineRequest } from './line-request.js';

/** Maximum number of ephemeral keys whose deletion one log entry begins. The next entry continues. */
const RELEASED_KEYS_PER_ENTRY_MAX = 1000;
/** Maximum number of ephemeral keys that one log entry takes from their sessions. */
const UNBOUND_PER_ENTRY_MAX = KEY_SERVICE.limits.ephemeral_keys_max.value;

export class KeyService implements GroupService<typeof KEY_SERVICE> {
  readonly declaration = KEY_SERVICE;
  readonly handlers: Handlers<typeof KEY_SERVICE> = {
    'line.increment': (argument, ...rest) => this.#arbiter.request(toLineRequest['line.increment'](argument), ...rest),
    'line.expire': (argument, ...rest) => this.#arbiter.request(toLineRequest['line.expire'](argument), ...rest),
    'line.ttl': (_, ...rest) => this.#arbiter.request(toLineRequest['line.ttl'](), ...rest),
    'line.bind': (argument, ...rest) => this.#arbiter.request(toLineRequest['line.bind'](argument), ...rest),
    'line.unbind': (_, { session }, at, effects) => {
      this.onSessionsEnded([session], at, effects);
      return encodeResult(this.hasHolds(session));
    },
    'line.lookup': (argument, { name }, now) => lookUpKey(this.#arbiter.directory, name, argument, now),
    'line.binding': (_, { name }) => encodeResult(this.#bindings.sessionOf(name)),
    'line.unbound': ({ session, keys }) => encodeResult(keys.filter((key) => !this.#bindings.isBoundTo(key, session))),
  };
  readonly changes: ChangeFeed;
  readonly #arbiter: LineArbiter;
  readonly #bindings: KeyBindings;

  constructor(arbiter: LineArbiter) {
    this.#arbiter = arbiter;
    this.#bindings = arbiter.directory.bindings;
    this.changes = this.#bindings.feed;
  }

  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    const keys = firstHoldsOf(sessions, UNBOUND_PER_ENTRY_MAX, (session) => this.#bindings.keysOf(session));
    for (const key of withinBudget(at, keys)) this.#bindings.set(key, 'released');
    this.advance(at, effects);
  }

  hasHolds(session: number): boolean {
    return this.#bindings.countBySession.has(session);
  }

  watchedSessions(): Iterable<number> {
    return this.#bindings.countBySession.keys();
  }

  *holdClaims(sessions: ReadonlySet<number>, { from: [, firstKey] }: HoldScan): Iterable<HoldClaim> {
    for (const session of sessions)
      for (const key of this.#bindings.keysOf(session, firstKey))
        yield {
          session,
          position: [0, key],
          requirement: writeAccess('key', key),
          perEntry_max: UNBOUND_PER_ENTRY_MAX,
          end: () => this.#release(key, session),
        };
  }

  deadline(): number {
    return this.#bindings.size > 0 && this.#bindings.firstReleased() !== undefined ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Position, effects: Effects): void {
    for (let count = 0; count < RELEASED_KEYS_PER_ENTRY_MAX && hasBudget(at, count); count++) {
      const key = this.#bindings.firstReleased();
      if (key === undefined) return;
      this.#bindings.set(key, 'recalling');
      this.#arbiter.deleteAbandonedKey(key, at, effects);
    }
  }

  resourceUsage(): GroupResourceUsage {
    return { cache_ephemeral_keys: { held: this.#bindings.size, limit: this.#arbiter.limits.ephemeral_keys_max } };
  }

  #release(key: string, session: number): void {
    if (this.#bindings.isBoundTo(key, session)) this.#bindings.set(key, 'released');
  }
}
