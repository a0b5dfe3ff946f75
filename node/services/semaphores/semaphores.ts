/** The semaphore service: named sets of permits that are granted in FIFO order. Every wait has a deadline. */
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { type AccessRequirement, writeAccess } from '../../../protocol/schema/primitives/permissions.js';
import { SEMAPHORE_SERVICE } from '../../../protocol/schema/services/semaphores.js';
import { type LimitValues, toLimitValues } from '../../../protocol/schema/services/service.js';
import { FIRST_CLAIM, type HoldClaim, type HoldScan } from '../../engine/claims.js';
import { DeferredWaiters } from '../../engine/deferred-waiters.js';
import { firstItems, hasBudget, withinBudget } from '../../engine/entry-budget.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import { RULES_V9 } from '../../engine/rules.js';
import {
  type Command,
  type CommandId,
  changeResult,
  type Effects,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  PENDING,
  type Position,
  type Rejection,
  rejection,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../../engine/service.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { compareStrings, stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { WaitQueues } from '../../engine/wait-queues.js';
import { validateLockName } from '../locks/model.js';
import { encodeIntegers } from '../locks/wire.js';
import { SemaphoreQueries, type SessionLookup } from './queries.js';
import { type PermitKey, type PermitWaiter, type RequestDetails, SemaphoreTables } from './state.js';

export type SemaphoreLimits = LimitValues<typeof SEMAPHORE_SERVICE.limits>;

export const SEMAPHORE_LIMITS: SemaphoreLimits = toLimitValues(SEMAPHORE_SERVICE.limits);

type PermitRequest = Omit<FieldsOf<'sem.acquire'>, 'wait_ms'> & { readonly session: number };

/** Maximum holders named in an error message. Client names can be long, and the message has a length limit. */
const HOLDERS_IN_MESSAGE_MAX = 2;
const STORED_LIMIT_ADVICE = 'store no limit, and acquire with the option `limit` instead';

export class SemaphoreService implements GroupService<typeof SEMAPHORE_SERVICE> {
  readonly declaration = SEMAPHORE_SERVICE;
  /** Notifies a holder that its permits were revoked because its user lost the permission. */
  onPermitsRevoked: (session: number, owner: number, name: string, at: Position, effects: Effects) => void = () => {};
  readonly #tables: SemaphoreTables;
  readonly #queries: SemaphoreQueries;
  readonly #waiters: WaitQueues<PermitWaiter>;
  readonly #deferred: DeferredWaiters;
  /** For each semaphore whose limit was lowered: the log index of the next waiter to compare with the limit. */
  readonly #limitChecks: Table<string, number>;
  readonly #sessions: SessionLookup;
  readonly #limits: SemaphoreLimits;
  readonly handlers: Handlers<typeof SEMAPHORE_SERVICE> = {
    'sem.set': (argument, _command, at, effects) => this.#setLimit(argument, at, effects),
    'sem.acquire': (argument, command, at, effects) => this.#acquire(command, argument, at, effects),
    'sem.release': (argument, { session }, at, effects) => this.#release(session, argument, at, effects),
    'sem.find': ({ name }) => this.#queries.find(name),
    'sem.describe': (argument, _query, { time }) => this.#queries.describe(argument, time),
    'sem.list': (argument, _query, now) => this.#queries.list(argument, now),
    'sem.list_scoped': ({ patterns, listing }, _query, now) =>
      this.#queries.list(listing, now, new PermittedNames(patterns)),
  };

  constructor(tables: Tables, sessions: SessionLookup, limits: SemaphoreLimits = SEMAPHORE_LIMITS) {
    this.#tables = new SemaphoreTables(tables);
    this.#queries = new SemaphoreQueries(this.#tables, sessions);
    this.#waiters = this.#tables.waiters;
    this.#deferred = new DeferredWaiters(tables, 'semaphores.deferred');
    this.#limitChecks = tables.open('semaphores.checks', stringKey, { ...numberRow, since: 7 });
    this.#sessions = sessions;
    this.#limits = limits;
  }

  permitsOf(session: number, owner: number, name: string): number {
    return this.#tables.permits.get([session, owner, name]) ?? 0;
  }

  /** Returns the semaphores of up to `max` holds of the session. */
  semaphoresOf(session: number, max: number): string[] {
    return firstItems(this.#permitRowsOf([session]), max).map(([[_session, _owner, name]]) => name);
  }

  cancelWaits(commands: readonly CommandId[], at: Position, effects: Effects): void {
    const names = new Set<string>();
    for (const { session, lane } of commands) {
      const waiter = this.#waiters.cancel(session, lane);
      if (waiter !== undefined) names.add(waiter.name);
    }
    for (const name of [...names].sort(compareStrings)) this.#serveWaiters(name, at, effects);
  }

  waitClaims({ session, lane }: CommandId): AccessRequirement[] {
    const waiter = this.#waiters.find(session, lane);
    return waiter === undefined ? [] : [writeAccess('sem', waiter.name)];
  }

  *holdClaims(sessions: ReadonlySet<number>, { from }: HoldScan): Iterable<HoldClaim> {
    for (const [[session, owner, name], permits] of this.#permitRowsOf(sessions, from)) {
      const end = (at: Position, effects: Effects) => {
        this.#adjustPermits(name, session, owner, -permits);
        this.onPermitsRevoked(session, owner, name, at, effects);
        this.#serveWaiters(name, at, effects);
      };
      yield { session, position: [owner, name], requirement: writeAccess('sem', name), end };
    }
  }

  *#permitRowsOf(sessions: Iterable<number>, from = FIRST_CLAIM): Iterable<[PermitKey, number]> {
    for (const session of sessions) yield* this.#tables.permits.scan([session, ...from], [session + 1, 0, '']);
  }

  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    const names = new Set<string>();
    for (const session of sessions) for (const { name } of this.#waiters.removeSession(session)) names.add(name);
    for (const [[session, owner, name], permits] of withinBudget(at, this.#permitRowsOf(sessions))) {
      this.#adjustPermits(name, session, owner, -permits);
      at.work?.spend(1);
      names.add(name);
    }
    for (const name of [...names].sort(compareStrings)) this.#serveWaiters(name, at, effects);
  }

  hasHolds(session: number): boolean {
    return firstItems(this.#permitRowsOf([session]), 1).length > 0;
  }

  advance(at: Position, effects: Effects): void {
    this.#deferred.resume(at, (name) => this.#serveWaiters(name, at, effects));
    for (const [name, from] of withinBudget(at, this.#limitChecks.scan())) {
      this.#rejectWaitersOverLimit(name, from, at, effects);
      this.#serveWaiters(name, at, effects);
    }
    for (let steps = 0; hasBudget(at, steps); steps++) {
      const waiter = this.#waiters.shiftExpired(at.time);
      if (waiter === undefined) return;
      const { name, permits, session, lane } = waiter;
      const limit = this.#limitOf(waiter);
      const free = this.#tables.freePermits(name, limit);
      const message = `${this.#describeShortage(name, permits, limit)}; timed out waiting for ${permits}`;
      effects.settle(session, lane, rejection('LOCK_TIMEOUT', message, { name, free }));
      this.#serveWaiters(name, at, effects);
    }
  }

  deadline(): number {
    return this.#deferred.size > 0 || this.#limitChecks.size > 0 ? 0 : this.#waiters.deadline();
  }

  resourceUsage(): GroupResourceUsage {
    const { semaphores_max, semaphore_holders_max, semaphore_waiters_max } = this.#limits;
    return {
      semaphores: { held: this.#tables.storedLimits.size, limit: semaphores_max },
      semaphore_holders: { held: this.#tables.permits.size, limit: semaphore_holders_max },
      semaphore_waiters: { held: this.#waiters.size, limit: semaphore_waiters_max },
    };
  }

  #setLimit({ name, limit }: FieldsOf<'sem.set'>, at: Position, effects: Effects): OutcomeOf<'sem.set'> {
    const problem = validateLockName(name);
    if (problem !== undefined) return rejection('INVALID', problem);
    const { semaphores_max } = this.#limits;
    const { storedLimits } = this.#tables;
    const stored = storedLimits.get(name);
    if (stored === undefined && limit > 0 && storedLimits.size >= semaphores_max)
      return rejection('LOCK_LIMIT', `semaphore limit reached (${semaphores_max} per cluster): ${STORED_LIMIT_ADVICE}`);
    // A first stored limit can be below the limits that the waiters have passed.
    const isLowered = stored ? limit < stored : at.rulesVersion >= RULES_V9 && this.#waiters.lengthOf(name) > 0;
    if (stored !== undefined || limit > 0 || !this.#tables.exists(name)) storedLimits.put(name, limit);
    if (isLowered) this.#rejectWaitersOverLimit(name, 0, at, effects);
    this.#serveWaiters(name, at, effects);
    return this.#permitsResponse(
      this.#tables.heldByName.get(name) ?? 0,
      name,
      this.#tables.reportedLimitOf(name),
      limit !== (stored ?? 0),
    );
  }

  #acquire(
    command: Command,
    argument: FieldsOf<'sem.acquire'>,
    at: Position,
    effects: Effects,
  ): OutcomeOf<'sem.acquire'> {
    const { session, lane } = command;
    const { owner, name, permits, wait_ms, limit: requested } = argument;
    if (requested === 0 && this.#tables.storedLimits.get(name) === undefined) return this.#noLimitError(name);
    const problem = requested === 0 ? undefined : validateLockName(name);
    if (problem !== undefined) return rejection('INVALID', problem);
    if (permits === 0) return rejection('INVALID', 'the number of permits to acquire must be at least 1');
    const limit = this.#tables.limitFor(name, requested);
    if (permits > limit) return tooManyPermitsError(name, permits, limit);
    // Otherwise the request could never be granted if the stored limit were deleted during its wait.
    if (requested > 0 && permits > requested) return tooManyPermitsError(name, permits, requested);
    const free = this.#tables.freePermits(name, limit);
    if (this.#waiters.lengthOf(name) === 0 && permits <= free) return this.#grant({ session, ...argument }, at);
    if (wait_ms === 0) return rejection('WOULD_BLOCK', this.#describeShortage(name, permits, limit), { name, free });
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    if (this.#waiters.size >= this.#limits.semaphore_waiters_max)
      return rejection('WAIT_LIMIT', 'too many commands are waiting for semaphore permits');
    const deadline = at.time + wait_ms;
    const details = detailsOf(requested, at);
    this.#waiters.add({ name, logIndex: at.index, session, lane, owner, permits, deadline, details });
    return PENDING;
  }

  #noLimitError(name: string): Rejection {
    if (!this.#tables.exists(name)) return noSuchSemaphoreError(name);
    return rejection('NO_SUCH_SEMAPHORE', `semaphore ${name} has no stored limit, and the request has none`, { name });
  }

  #describeShortage(name: string, permits: number, limit: number): string {
    const available = this.#tables.freePermits(name, limit);
    const summary = `semaphore ${name} has ${available} of ${limit} permits free`;
    if (permits <= available) return `${summary}, but an earlier request is waiting for them`;
    const holders: string[] = [];
    for (const { session, permits: heldPermits } of this.#tables.holdersOf(name)) {
      if (holders.length === HOLDERS_IN_MESSAGE_MAX) {
        holders.push('other clients hold the rest');
        break;
      }
      holders.push(`${this.#sessions.clientOf(session) || 'another client'} (session ${session}) holds ${heldPermits}`);
    }
    return `${summary}: ${holders.join(', ')}`;
  }

  #release(
    session: number,
    { owner, name, permits }: FieldsOf<'sem.release'>,
    at: Position,
    effects: Effects,
  ): OutcomeOf<'sem.release'> {
    if (!this.#tables.exists(name)) return noSuchSemaphoreError(name);
    if (permits === 0) return rejection('INVALID', 'the number of permits to release must be at least 1');
    const heldPermits = this.#tables.permits.get([session, owner, name]) ?? 0;
    if (heldPermits < permits)
      return rejection(
        'NOT_HOLDER',
        `cannot release ${permits} of the permits of semaphore ${name}: this owner holds ${heldPermits}`,
        { name, held: heldPermits },
      );
    const requested = this.#tables.grants.get([session, owner, name])?.limit;
    this.#adjustPermits(name, session, owner, -permits);
    this.#serveWaiters(name, at, effects);
    return this.#permitsResponse(heldPermits - permits, name, requested);
  }

  /** Grants permits in strict FIFO order. Deletes a stored limit of 0 if no permits are held. */
  #serveWaiters(name: string, at: Position, effects: Effects): void {
    for (const waiter of this.#waiters.waitersFor(name)) {
      if (waiter.permits > this.#tables.freePermits(name, this.#limitOf(waiter))) return;
      if (!this.#deferred.admit(name, waiter, at, effects)) return;
      this.#waiters.remove(waiter);
      const request = { ...waiter, limit: waiter.details?.limit ?? 0 };
      const outcome = effects.hasCapacity(waiter.session) ? this.#grant(request, at) : TOO_MANY_UNCONFIRMED;
      effects.settle<'sem.acquire'>(waiter.session, waiter.lane, outcome);
    }
    const { storedLimits, heldByName } = this.#tables;
    if (storedLimits.get(name) === 0 && !heldByName.has(name)) storedLimits.delete(name);
  }

  #limitOf({ name, details }: PermitWaiter): number {
    return this.#tables.limitFor(name, details?.limit);
  }

  #grant({ name, session, owner, permits, limit }: PermitRequest, at: Position): OutcomeOf<'sem.acquire'> {
    if (this.#isHolderLimitReached(session, owner, name)) return this.#holderLimitError();
    const key = [session, owner, name] as const;
    const details = detailsOf(limit, at);
    // An owner that adds permits has held since its first grant.
    const { startedAt = at.time } = this.#tables.grants.get(key) ?? {};
    if (details !== undefined) this.#tables.grants.put(key, { ...details, startedAt });
    return this.#permitsResponse(this.#adjustPermits(name, session, owner, permits), name, limit);
  }

  #rejectWaitersOverLimit(name: string, fromLogIndex: number, at: Position, effects: Effects): void {
    let steps = 0;
    this.#limitChecks.delete(name);
    for (const waiter of this.#waiters.waitersFor(name, fromLogIndex)) {
      if (!hasBudget(at, steps++)) {
        this.#limitChecks.put(name, waiter.logIndex);
        return;
      }
      at.work?.spend(1);
      const limit = this.#limitOf(waiter);
      if (waiter.permits <= limit) continue;
      this.#waiters.remove(waiter);
      effects.settle(waiter.session, waiter.lane, tooManyPermitsError(name, waiter.permits, limit));
    }
  }

  /** Adds `delta`, which can be negative, to the owner's permits. Returns the owner's new number of permits. */
  #adjustPermits(name: string, session: number, owner: number, delta: number): number {
    const heldPermits = this.permitsOf(session, owner, name) + delta;
    const key = [session, owner, name] as const;
    if (heldPermits > 0) this.#tables.permits.put(key, heldPermits);
    else {
      this.#tables.permits.delete(key);
      this.#tables.grants.delete(key);
    }
    return heldPermits;
  }

  #isHolderLimitReached(session: number, owner: number, name: string): boolean {
    return (
      this.#tables.permits.size >= this.#limits.semaphore_holders_max &&
      this.#tables.permits.get([session, owner, name]) === undefined
    );
  }

  #holderLimitError(): Rejection {
    return rejection(
      'LOCK_LIMIT',
      `limit of semaphore holders reached (${this.#limits.semaphore_holders_max} per cluster)`,
    );
  }

  #permitsResponse(
    heldPermits: number,
    name: string,
    requested: number | undefined,
    hasChanged = true,
  ): OutcomeOf<'sem.acquire'> {
    const limit = this.#tables.limitFor(name, requested);
    return changeResult(encodeIntegers([limit, this.#tables.freePermits(name, limit), heldPermits]), hasChanged);
  }
}

/** Entries of earlier releases must leave the same rows as on the replicas that still run those releases. */
function detailsOf(limit: number, at: Position): RequestDetails | undefined {
  return limit > 0 || at.rulesVersion >= RULES_V9 ? { limit, startedAt: at.time } : undefined;
}

function noSuchSemaphoreError(name: string): Rejection {
  return rejection('NO_SUCH_SEMAPHORE', `semaphore ${name} does not exist`, { name });
}

function tooManyPermitsError(name: string, permits: number, limit: number): Rejection {
  return rejection('INVALID', `cannot acquire ${permits} permits: semaphore ${name} has a limit of ${limit}`, {
    name,
    limit,
  });
}
