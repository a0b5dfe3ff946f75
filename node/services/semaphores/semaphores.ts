/** Semaphores: a number of permits under a name, given out in the order in which they are asked for. Every wait for them has a deadline. */
import { encode } from '../../../protocol/codec.js';
import { tuple, u32, u53 } from '../../../protocol/fields.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { writeAccess } from '../../../protocol/rights.js';
import { LOCK_SERVICE } from '../../../protocol/services/locks.js';
import { SEMAPHORE_SERVICE } from '../../../protocol/services/semaphores.js';
import { type LimitValues, toLimitValues } from '../../../protocol/services/service.js';
import type { HoldClaim, WaitClaim } from '../claims.js';
import { compareStrings, stringKey, tupleKey } from '../keys.js';
import type { ClientNameLookup } from '../locks/refusals.js';
import { validateLockName } from '../locks/rows.js';
import { encodeIntegers } from '../locks/wire.js';
import {
  type Command,
  type CommandId,
  type Effects,
  type Handlers,
  type Outcome,
  PENDING,
  type Position,
  type ResourceUsage,
  rejection,
  result,
  type Service,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../machine.js';
import { ResponsePage } from '../paging.js';
import { numberRow, type RowCodec } from '../stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { NULL_VALUE } from '../values.js';
import { type Waiter, type WaiterCodec, WaitQueues } from '../waiters.js';

/** Limits that a test may turn down. */
export type SemaphoreLimits = LimitValues<typeof SEMAPHORE_SERVICE.limits>;

export const SEMAPHORE_LIMITS: SemaphoreLimits = toLimitValues(SEMAPHORE_SERVICE.limits);

/** A semaphore. */
export interface Semaphore {
  limit: number;
  /** Permits that owners have: more than `limit` after the limit was lowered. Counted from the table of permits. */
  held: number;
}

/** A command in line for permits. */
interface PermitWait extends Waiter {
  readonly owner: number;
  readonly permits: number;
}

type BySession = readonly [session: number, owner: number, name: string];
type ByName = readonly [name: string, session: number, owner: number];

const byName = tupleKey('string', 'number', 'number');
const SEMAPHORE_ROW: RowCodec<unknown, Semaphore> = {
  pack: ({ limit }) => limit,
  unpack: (packed) => ({ limit: u32.check(packed), held: 0 }),
};
const WAIT = tuple(u53, u53, u53, u53, u53);
const WAIT_ROW: WaiterCodec<PermitWait> = {
  pack: ({ session, lane, owner, permits, deadline }) => [session, lane, owner, permits, deadline],
  unpack(packed, [name, logIndex]) {
    const [session, lane, owner, permits, deadline] = WAIT.check(packed);
    return { name, logIndex, session, lane, owner, permits, deadline };
  },
};

/** Holders that a refusal names: their names may be long, and have to fit the text of an error. */
const HOLDERS_TOLD_MAX = 2;

/** The semaphores of a cluster. */
export class Semaphores implements Service<typeof SEMAPHORE_SERVICE> {
  readonly declaration = SEMAPHORE_SERVICE;
  /** Notifies a holder whose permits were taken because its user has lost the permission. */
  onForbidden: (session: number, owner: number, name: string, effects: Effects) => void = () => {};
  readonly #rows: Table<string, Semaphore>;
  /** Permits of owners. */
  readonly #permits: Table<BySession, number>;
  /** Told from that: the same by name. */
  readonly #holders: SortedIndex<ByName, number> = createIndex(byName.compare);
  readonly #waiters: WaitQueues<PermitWait>;
  readonly #clientOf: ClientNameLookup;
  readonly #limits: SemaphoreLimits;
  readonly handlers: Handlers<typeof SEMAPHORE_SERVICE> = {
    'sem.set': (argument, _command, _at, effects) => this.#set(argument, effects),
    'sem.acquire': (argument, command, at, effects) => this.#acquire(command, argument, at, effects),
    'sem.release': (argument, { session }, _at, effects) => this.#release(session, argument, effects),
    'sem.find': ([name]) => this.#find(name),
  };

  /** `clientOf`: the names of sessions, for people. */
  constructor(tables: Tables, clientOf: ClientNameLookup, limits: SemaphoreLimits = SEMAPHORE_LIMITS) {
    this.#rows = openSemaphores(tables);
    this.#permits = openPermits(tables);
    this.#waiters = openPermitLines(tables);
    this.#clientOf = clientOf;
    this.#limits = limits;
  }

  onRestored(): void {
    this.#waiters.onRestored();
    for (const [[session, owner, name], permits] of this.#permits.scan()) {
      this.#holders.put([name, session, owner], permits);
      const row = this.#rows.get(name);
      if (row !== undefined) row.held += permits;
    }
  }

  #find(name: string): Outcome {
    const row = this.#rows.get(name);
    if (row === undefined) return result(NULL_VALUE);
    const holders = new ResponsePage(LOCK_SERVICE.limits.lock_rows_max.value);
    for (const [[of, session, owner], permits] of this.#holders.scan([name, 0, 0])) {
      if (of !== name || !holders.add([session, this.#clientOf(session), owner, permits])) break;
    }
    return result(encode([row.limit, free(row), holders.rows, this.#waiters.lengthOf(name)]));
  }

  /** The number of permits that an owner of `session` holds. */
  permitsOf(session: number, owner: number, name: string): number {
    return this.#permits.get([session, owner, name]) ?? 0;
  }

  cancelWaits(commands: readonly CommandId[], _at: Position, effects: Effects): void {
    const names = new Set<string>();
    for (const { session, lane } of commands) {
      const wait = this.#waiters.cancel(session, lane);
      if (wait !== undefined) names.add(wait.name);
    }
    for (const name of [...names].sort(compareStrings)) this.#serve(name, effects);
  }

  *waitClaims(sessions: ReadonlySet<number>): Iterable<WaitClaim> {
    for (const session of sessions)
      for (const { name, lane } of this.#waiters.ofSession(session))
        yield { session, lane, need: writeAccess('sem', name) };
  }

  *holdClaims(sessions: ReadonlySet<number>): Iterable<HoldClaim> {
    for (const session of sessions)
      for (const [[, owner, name], permits] of this.#permits.scan([session, 0, ''], [session + 1, 0, ''])) {
        const end = (_at: Position, effects: Effects) => {
          this.#give(name, session, owner, -permits);
          this.onForbidden(session, owner, name, effects);
          this.#serve(name, effects);
        };
        yield { session, need: writeAccess('sem', name), end };
      }
  }

  onSessionsEnded(sessions: readonly number[], _at: Position, effects: Effects): void {
    const names = new Set<string>();
    for (const session of sessions) {
      for (const { name } of this.#waiters.removeSession(session)) names.add(name);
      for (const [[, owner, name], permits] of this.#permits.scan([session, 0, ''], [session + 1, 0, ''])) {
        this.#give(name, session, owner, -permits);
        names.add(name);
      }
    }
    for (const name of [...names].sort(compareStrings)) this.#serve(name, effects);
  }

  advance({ time }: Position, effects: Effects): void {
    for (let wait = this.#waiters.shiftExpired(time); wait !== undefined; wait = this.#waiters.shiftExpired(time)) {
      const { name, permits, session, lane } = wait;
      const row = this.#rows.get(name);
      const why = `${this.#obstacle(name, permits, row)}; timed out waiting for ${permits}`;
      effects.settle(session, lane, rejection('LOCK_TIMEOUT', why, { name, free: free(row) }));
      this.#serve(name, effects);
    }
  }

  deadline(): number {
    return this.#waiters.deadline();
  }

  resourceUsage(): ResourceUsage {
    const { semaphores_max, semaphore_holders_max, semaphore_waiters_max } = this.#limits;
    return {
      semaphores: { held: this.#rows.size, limit: semaphores_max },
      semaphore_holders: { held: this.#permits.size, limit: semaphore_holders_max },
      semaphore_waiters: { held: this.#waiters.size, limit: semaphore_waiters_max },
    };
  }

  #set([name, limit]: ArgumentOf<'sem.set'>, effects: Effects): Outcome {
    const problem = validateLockName(name);
    if (problem !== undefined) return rejection('INVALID', problem);
    const row = this.#rows.get(name) ?? { limit: 0, held: 0 };
    const { semaphores_max } = this.#limits;
    if (this.#rows.get(name) === undefined && limit > 0 && this.#rows.size >= semaphores_max)
      return rejection('LOCK_LIMIT', `semaphore limit reached (${semaphores_max} per cluster)`);
    // Put first, because the table allows changes of a row only after that.
    this.#rows.put(name, row);
    row.limit = limit;
    this.#refuseTooMany(name, limit, effects);
    this.#serve(name, effects);
    return result(encodeIntegers([limit, free(row), row.held]));
  }

  #acquire(command: Command, argument: ArgumentOf<'sem.acquire'>, at: Position, effects: Effects): Outcome {
    const { session, lane } = command;
    const [owner, name, permits, wait_ms] = argument;
    const row = this.#rows.get(name);
    if (row === undefined) return noSuch(name);
    if (permits === 0) return rejection('INVALID', 'the number of permits to acquire must be at least 1');
    if (permits > row.limit) return tooMany(name, permits, row.limit);
    if (this.#waiters.lengthOf(name) === 0 && permits <= free(row)) {
      if (this.#isFull(session, owner, name)) return this.#full();
      return this.#granted(this.#give(name, session, owner, permits), row);
    }
    if (wait_ms === 0) return rejection('WOULD_BLOCK', this.#obstacle(name, permits, row), { name, free: free(row) });
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    if (this.#waiters.size >= this.#limits.semaphore_waiters_max)
      return rejection('WAIT_LIMIT', 'too many commands are waiting for semaphore permits');
    this.#waiters.add({ name, logIndex: at.index, session, lane, owner, permits, deadline: at.time + wait_ms });
    return PENDING;
  }

  /** Why so many permits are not to be had now. */
  #obstacle(name: string, permits: number, row: Semaphore | undefined): string {
    const left = free(row);
    const told = `semaphore ${name} has ${left} of ${row?.limit ?? 0} permits free`;
    if (permits <= left) return `${told}, but an earlier request is waiting for them`;
    const holders: string[] = [];
    for (const [[of, session], has] of this.#holders.scan([name, 0, 0])) {
      if (of !== name) break;
      if (holders.length === HOLDERS_TOLD_MAX) {
        holders.push('other clients hold the rest');
        break;
      }
      holders.push(`${this.#clientOf(session) || 'another client'} (session ${session}) holds ${has}`);
    }
    return `${told}: ${holders.join(', ')}`;
  }

  #release(session: number, [owner, name, permits]: ArgumentOf<'sem.release'>, effects: Effects): Outcome {
    const row = this.#rows.get(name);
    if (row === undefined) return noSuch(name);
    if (permits === 0) return rejection('INVALID', 'the number of permits to release must be at least 1');
    const has = this.#permits.get([session, owner, name]) ?? 0;
    if (has < permits)
      return rejection(
        'NOT_HOLDER',
        `cannot release ${permits} of the permits of semaphore ${name}: this owner holds ${has}`,
        { name, held: has },
      );
    this.#give(name, session, owner, -permits);
    this.#serve(name, effects);
    return this.#granted(has - permits, row);
  }

  /** Gives free permits to waiting commands in order: none passes one that asks for more. Removes the semaphore when its limit is 0 and all permits are back. */
  #serve(name: string, effects: Effects): void {
    const row = this.#rows.get(name);
    if (row === undefined) return;
    for (const wait of this.#waiters.waitersFor(name)) {
      if (wait.permits > free(row)) return;
      this.#waiters.remove(wait);
      effects.settle(wait.session, wait.lane, this.#served(wait, row, effects));
    }
    if (row.limit === 0 && row.held === 0) this.#rows.delete(name);
  }

  #served({ name, session, owner, permits }: PermitWait, row: Semaphore, effects: Effects): Outcome {
    if (!effects.hasCapacity(session)) return TOO_MANY_UNCONFIRMED;
    if (this.#isFull(session, owner, name)) return this.#full();
    return this.#granted(this.#give(name, session, owner, permits), row);
  }

  /** Refuses waiting commands that ask for more permits than there are now. */
  #refuseTooMany(name: string, limit: number, effects: Effects): void {
    for (const wait of this.#waiters.waitersFor(name)) {
      if (wait.permits <= limit) continue;
      this.#waiters.remove(wait);
      effects.settle(wait.session, wait.lane, tooMany(name, wait.permits, limit));
    }
  }

  /** Gives permits, or takes them when `permits` is negative; returns how many the owner has now. */
  #give(name: string, session: number, owner: number, permits: number): number {
    const row = this.#rows.get(name);
    if (row !== undefined) row.held += permits;
    const has = (this.#permits.get([session, owner, name]) ?? 0) + permits;
    if (has === 0) {
      this.#permits.delete([session, owner, name]);
      this.#holders.delete([name, session, owner]);
    } else {
      this.#permits.put([session, owner, name], has);
      this.#holders.put([name, session, owner], has);
    }
    return has;
  }

  #isFull(session: number, owner: number, name: string): boolean {
    return (
      this.#permits.size >= this.#limits.semaphore_holders_max &&
      this.#permits.get([session, owner, name]) === undefined
    );
  }

  #full(): Outcome {
    return rejection(
      'LOCK_LIMIT',
      `limit of semaphore holders reached (${this.#limits.semaphore_holders_max} per cluster)`,
    );
  }

  #granted(has: number, row: Semaphore): Outcome {
    return result(encodeIntegers([row.limit, free(row), has]));
  }
}

/** Semaphores by name. */
export function openSemaphores(tables: Tables): Table<string, Semaphore> {
  return tables.open('semaphores', stringKey, SEMAPHORE_ROW);
}

/** Permits of owners by session, owner and semaphore. */
export function openPermits(tables: Tables): Table<BySession, number> {
  return tables.open('semaphores.permits', tupleKey('number', 'number', 'string'), numberRow);
}

/** The commands in line for permits. */
export function openPermitLines(tables: Tables): WaitQueues<PermitWait> {
  return new WaitQueues(tables, 'semaphores.lines', WAIT_ROW);
}

function free(row: Semaphore | undefined): number {
  return row === undefined ? 0 : Math.max(0, row.limit - row.held);
}

function noSuch(name: string): Outcome {
  return rejection('NO_SUCH_SEMAPHORE', `semaphore ${name} does not exist`, { name });
}

function tooMany(name: string, permits: number, limit: number): Outcome {
  return rejection('INVALID', `cannot acquire ${permits} permits: semaphore ${name} has a limit of ${limit}`, {
    name,
    limit,
  });
}
