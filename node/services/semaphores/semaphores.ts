/** The semaphore service: named sets of permits that are granted in FIFO order. Every wait has a deadline. */
import { encode } from '../../../protocol/encoding/codec.js';
import { u32, u53 } from '../../../protocol/encoding/fields.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { type AccessRequirement, writeAccess } from '../../../protocol/schema/primitives/permissions.js';
import { LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import { SEMAPHORE_SERVICE } from '../../../protocol/schema/services/semaphores.js';
import { type LimitValues, toLimitValues } from '../../../protocol/schema/services/service.js';
import { FIRST_CLAIM, type HoldClaim, type HoldScan } from '../../engine/claims.js';
import { DeferredWaiters } from '../../engine/deferred-waiters.js';
import { firstItems, hasBudget, withinBudget } from '../../engine/entry-budget.js';
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { ResponsePage } from '../../engine/paging.js';
import {
  type Command,
  type CommandId,
  type Effects,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type Outcome,
  PENDING,
  type Position,
  rejection,
  result,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../../engine/service.js';
import { indexBy, totalsBy } from '../../engine/tables/indexes.js';
import { numberRow, plainRow, recordRow } from '../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../engine/tables/table.js';
import { compareStrings, stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { type Waiter, type WaiterCodec, WaitQueues, waiterKeyFields } from '../../engine/wait-queues.js';
import { validateLockName } from '../locks/model.js';
import type { ClientNameLookup } from '../locks/rejections.js';
import { encodeIntegers } from '../locks/wire.js';

export type SemaphoreLimits = LimitValues<typeof SEMAPHORE_SERVICE.limits>;

export const SEMAPHORE_LIMITS: SemaphoreLimits = toLimitValues(SEMAPHORE_SERVICE.limits);

interface PermitWaiter extends Waiter {
  readonly owner: number;
  readonly permits: number;
}

type PermitKey = readonly [session: number, owner: number, name: string];
type HolderKey = readonly [name: string, session: number, owner: number];

const HOLDER_KEY = tupleKey('string', 'number', 'number');
const WAITER_ROW: WaiterCodec<PermitWaiter> = recordRow(
  { session: u53, lane: u53, owner: u53, permits: u53, deadline: u53 },
  waiterKeyFields,
);

/** Maximum holders named in an error message. Client names can be long, and the message has a length limit. */
const HOLDERS_IN_MESSAGE_MAX = 2;

export class SemaphoreService implements GroupService<typeof SEMAPHORE_SERVICE> {
  readonly declaration = SEMAPHORE_SERVICE;
  /** Notifies a holder that its permits were revoked because its user lost the permission. */
  onPermitsRevoked: (session: number, owner: number, name: string, effects: Effects) => void = () => {};
  /** The limit of each semaphore. A semaphore with a limit of 0 exists until its permits are released. */
  readonly #semaphores: Table<string, number>;
  readonly #permits: Table<PermitKey, number>;
  /** Derived index: the `permits` table, keyed by semaphore name first. */
  readonly #permitsByHolder: ReadonlyIndex<HolderKey, number>;
  /** The held permits of each semaphore. They can exceed its limit if the limit was lowered. */
  readonly #heldByName: ReadonlyMap<string, number>;
  readonly #waiters: WaitQueues<PermitWaiter>;
  readonly #deferred: DeferredWaiters;
  /** For each semaphore whose limit was lowered: the log index of the next waiter to compare with the limit. */
  readonly #limitChecks: Table<string, number>;
  readonly #clientOf: ClientNameLookup;
  readonly #limits: SemaphoreLimits;
  readonly handlers: Handlers<typeof SEMAPHORE_SERVICE> = {
    'sem.set': (argument, _command, at, effects) => this.#setLimit(argument, at, effects),
    'sem.acquire': (argument, command, at, effects) => this.#acquire(command, argument, at, effects),
    'sem.release': (argument, { session }, at, effects) => this.#release(session, argument, at, effects),
    'sem.find': ({ name }) => this.#find(name),
  };

  constructor(tables: Tables, clientOf: ClientNameLookup, limits: SemaphoreLimits = SEMAPHORE_LIMITS) {
    this.#semaphores = openSemaphores(tables);
    this.#permits = openPermits(tables);
    this.#permitsByHolder = indexBy(this.#permits, HOLDER_KEY, ([session, owner, name]) => [name, session, owner]);
    this.#heldByName = totalsBy(
      this.#permits,
      ([, , name]) => name,
      (permits) => permits,
    );
    this.#waiters = openPermitWaiters(tables);
    this.#deferred = new DeferredWaiters(tables, 'semaphores.deferred');
    this.#limitChecks = tables.open('semaphores.checks', stringKey, { ...numberRow, since: 7 });
    this.#clientOf = clientOf;
    this.#limits = limits;
  }

  #find(name: string): Outcome {
    const limit = this.#semaphores.get(name);
    if (limit === undefined) return result(NULL_VALUE);
    const holders = new ResponsePage(LOCK_SERVICE.limits.lock_rows_max.value);
    for (const [[holderSemaphore, session, owner], permits] of this.#permitsByHolder.scan([name, 0, 0])) {
      if (holderSemaphore !== name || !holders.add([session, this.#clientOf(session), owner, permits])) break;
    }
    return result(encode([limit, this.#freePermits(name), holders.rows, this.#waiters.lengthOf(name)]));
  }

  permitsOf(session: number, owner: number, name: string): number {
    return this.#permits.get([session, owner, name]) ?? 0;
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
        this.onPermitsRevoked(session, owner, name, effects);
        this.#serveWaiters(name, at, effects);
      };
      yield { session, position: [owner, name], requirement: writeAccess('sem', name), end };
    }
  }

  *#permitRowsOf(sessions: Iterable<number>, from = FIRST_CLAIM): Iterable<[PermitKey, number]> {
    for (const session of sessions) yield* this.#permits.scan([session, ...from], [session + 1, 0, '']);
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
      const message = `${this.#describeShortage(name, permits)}; timed out waiting for ${permits}`;
      effects.settle(session, lane, rejection('LOCK_TIMEOUT', message, { name, free: this.#freePermits(name) }));
      this.#serveWaiters(name, at, effects);
    }
  }

  deadline(): number {
    return this.#deferred.size > 0 || this.#limitChecks.size > 0 ? 0 : this.#waiters.deadline();
  }

  resourceUsage(): GroupResourceUsage {
    const { semaphores_max, semaphore_holders_max, semaphore_waiters_max } = this.#limits;
    return {
      semaphores: { held: this.#semaphores.size, limit: semaphores_max },
      semaphore_holders: { held: this.#permits.size, limit: semaphore_holders_max },
      semaphore_waiters: { held: this.#waiters.size, limit: semaphore_waiters_max },
    };
  }

  #setLimit({ name, limit }: FieldsOf<'sem.set'>, at: Position, effects: Effects): Outcome {
    const problem = validateLockName(name);
    if (problem !== undefined) return rejection('INVALID', problem);
    const { semaphores_max } = this.#limits;
    if (this.#semaphores.get(name) === undefined && limit > 0 && this.#semaphores.size >= semaphores_max)
      return rejection('LOCK_LIMIT', `semaphore limit reached (${semaphores_max} per cluster)`);
    const isLowered = limit < (this.#semaphores.get(name) ?? 0);
    this.#semaphores.put(name, limit);
    if (isLowered) this.#rejectWaitersOverLimit(name, 0, at, effects);
    this.#serveWaiters(name, at, effects);
    return this.#permitsResponse(this.#heldByName.get(name) ?? 0, name);
  }

  #acquire(command: Command, argument: FieldsOf<'sem.acquire'>, at: Position, effects: Effects): Outcome {
    const { session, lane } = command;
    const { owner, name, permits, wait_ms } = argument;
    const limit = this.#semaphores.get(name);
    if (limit === undefined) return noSuchSemaphoreError(name);
    if (permits === 0) return rejection('INVALID', 'the number of permits to acquire must be at least 1');
    if (permits > limit) return tooManyPermitsError(name, permits, limit);
    if (this.#waiters.lengthOf(name) === 0 && permits <= this.#freePermits(name)) {
      if (this.#isHolderLimitReached(session, owner, name)) return this.#holderLimitError();
      return this.#permitsResponse(this.#adjustPermits(name, session, owner, permits), name);
    }
    if (wait_ms === 0)
      return rejection('WOULD_BLOCK', this.#describeShortage(name, permits), {
        name,
        free: this.#freePermits(name),
      });
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    if (this.#waiters.size >= this.#limits.semaphore_waiters_max)
      return rejection('WAIT_LIMIT', 'too many commands are waiting for semaphore permits');
    this.#waiters.add({ name, logIndex: at.index, session, lane, owner, permits, deadline: at.time + wait_ms });
    return PENDING;
  }

  #describeShortage(name: string, permits: number): string {
    const available = this.#freePermits(name);
    const summary = `semaphore ${name} has ${available} of ${this.#semaphores.get(name) ?? 0} permits free`;
    if (permits <= available) return `${summary}, but an earlier request is waiting for them`;
    const holders: string[] = [];
    for (const [[holderSemaphore, session], heldPermits] of this.#permitsByHolder.scan([name, 0, 0])) {
      if (holderSemaphore !== name) break;
      if (holders.length === HOLDERS_IN_MESSAGE_MAX) {
        holders.push('other clients hold the rest');
        break;
      }
      holders.push(`${this.#clientOf(session) || 'another client'} (session ${session}) holds ${heldPermits}`);
    }
    return `${summary}: ${holders.join(', ')}`;
  }

  #release(
    session: number,
    { owner, name, permits }: FieldsOf<'sem.release'>,
    at: Position,
    effects: Effects,
  ): Outcome {
    if (this.#semaphores.get(name) === undefined) return noSuchSemaphoreError(name);
    if (permits === 0) return rejection('INVALID', 'the number of permits to release must be at least 1');
    const heldPermits = this.#permits.get([session, owner, name]) ?? 0;
    if (heldPermits < permits)
      return rejection(
        'NOT_HOLDER',
        `cannot release ${permits} of the permits of semaphore ${name}: this owner holds ${heldPermits}`,
        { name, held: heldPermits },
      );
    this.#adjustPermits(name, session, owner, -permits);
    this.#serveWaiters(name, at, effects);
    return this.#permitsResponse(heldPermits - permits, name);
  }

  /** Grants permits in strict FIFO order. Deletes the semaphore if its limit is 0 and no permits are held. */
  #serveWaiters(name: string, at: Position, effects: Effects): void {
    const limit = this.#semaphores.get(name);
    if (limit === undefined) return;
    for (const waiter of this.#waiters.waitersFor(name)) {
      if (waiter.permits > this.#freePermits(name)) return;
      if (!this.#deferred.admit(name, waiter, at, effects)) return;
      this.#waiters.remove(waiter);
      effects.settle(waiter.session, waiter.lane, this.#grantToWaiter(waiter, effects));
    }
    if (limit === 0 && !this.#heldByName.has(name)) this.#semaphores.delete(name);
  }

  #grantToWaiter({ name, session, owner, permits }: PermitWaiter, effects: Effects): Outcome {
    if (!effects.hasCapacity(session)) return TOO_MANY_UNCONFIRMED;
    if (this.#isHolderLimitReached(session, owner, name)) return this.#holderLimitError();
    return this.#permitsResponse(this.#adjustPermits(name, session, owner, permits), name);
  }

  #rejectWaitersOverLimit(name: string, fromLogIndex: number, at: Position, effects: Effects): void {
    const limit = this.#semaphores.get(name) ?? 0;
    let steps = 0;
    this.#limitChecks.delete(name);
    for (const waiter of this.#waiters.waitersFor(name, fromLogIndex)) {
      if (!hasBudget(at, steps++)) {
        this.#limitChecks.put(name, waiter.logIndex);
        return;
      }
      at.work?.spend(1);
      if (waiter.permits <= limit) continue;
      this.#waiters.remove(waiter);
      effects.settle(waiter.session, waiter.lane, tooManyPermitsError(name, waiter.permits, limit));
    }
  }

  /** Adds `delta`, which can be negative, to the owner's permits. Returns the owner's new number of permits. */
  #adjustPermits(name: string, session: number, owner: number, delta: number): number {
    const heldPermits = this.permitsOf(session, owner, name) + delta;
    if (heldPermits === 0) this.#permits.delete([session, owner, name]);
    else this.#permits.put([session, owner, name], heldPermits);
    return heldPermits;
  }

  #isHolderLimitReached(session: number, owner: number, name: string): boolean {
    return (
      this.#permits.size >= this.#limits.semaphore_holders_max &&
      this.#permits.get([session, owner, name]) === undefined
    );
  }

  #holderLimitError(): Outcome {
    return rejection(
      'LOCK_LIMIT',
      `limit of semaphore holders reached (${this.#limits.semaphore_holders_max} per cluster)`,
    );
  }

  #permitsResponse(heldPermits: number, name: string): Outcome {
    return result(encodeIntegers([this.#semaphores.get(name) ?? 0, this.#freePermits(name), heldPermits]));
  }

  #freePermits(name: string): number {
    return Math.max(0, (this.#semaphores.get(name) ?? 0) - (this.#heldByName.get(name) ?? 0));
  }
}

export function openSemaphores(tables: Tables): Table<string, number> {
  return tables.open('semaphores', stringKey, plainRow(u32));
}

export function openPermits(tables: Tables): Table<PermitKey, number> {
  return tables.open('semaphores.permits', tupleKey('number', 'number', 'string'), numberRow);
}

export function openPermitWaiters(tables: Tables): WaitQueues<PermitWaiter> {
  return new WaitQueues(tables, 'semaphores.lines', WAITER_ROW);
}

function noSuchSemaphoreError(name: string): Outcome {
  return rejection('NO_SUCH_SEMAPHORE', `semaphore ${name} does not exist`, { name });
}

function tooManyPermitsError(name: string, permits: number, limit: number): Outcome {
  return rejection('INVALID', `cannot acquire ${permits} permits: semaphore ${name} has a limit of ${limit}`, {
    name,
    limit,
  });
}
