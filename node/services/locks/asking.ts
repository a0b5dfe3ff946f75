/** The commands that request locks: acquire and convert. */
import type { ArgumentOf } from '../../../protocol/operations.js';
import { type Command, type Outcome, rejection, result, TOO_MANY_PENDING } from '../machine.js';
import { RULES_V4 } from '../rules.js';
import type { AcquireResult, LockCounts } from './counts.js';
import { type Cycle, findCycle } from './deadlock.js';
import type { Granting, Moment } from './granting.js';
import { EXCLUSIVE, isMode, type Mode, SHARED } from './modes.js';
import type { Refusals } from './refusals.js';
import {
  holdOf,
  type Item,
  isConversion,
  type Lock,
  type LockLimits,
  lockNameProblem,
  type Owner,
  orderOf,
  type Request,
} from './rows.js';
import type { LockState } from './state.js';
import { writeGrant } from './wire.js';

/** Deadlocks that one command resolves by failing the youngest request. Each takes a search of the whole wait graph. */
const VICTIMS_MAX = 16;

export class Asking {
  readonly #state: LockState;
  readonly #granting: Granting;
  readonly #refusals: Refusals;
  readonly #counts: LockCounts;
  readonly #limits: LockLimits;

  constructor(granting: Granting, refusals: Refusals, counts: LockCounts, limits: LockLimits) {
    this.#state = granting.state;
    this.#granting = granting;
    this.#refusals = refusals;
    this.#counts = counts;
    this.#limits = limits;
  }

  /** `lock.acquire`: grants all of the locks or none; at once, or later if the command may wait. */
  acquire(command: Command, argument: ArgumentOf<'lock.acquire'>, now: Moment): Outcome {
    const [number, locks, wait_ms, hold_ms, delay_ms, birth, note] = argument;
    const { index } = now.at;
    const wrong = wrongIn(locks);
    if (wrong !== undefined) return rejection('INVALID', wrong);
    const owner = this.#state.owner(command.session, number, index);
    const request = requestOf(command, owner, wait_ms, now, { form: 'acquire', hold_ms, delay_ms, note });
    for (const [name, mode] of locks) {
      const lock = this.#state.lock(name, index);
      const hold = holdOf(lock, owner);
      if (hold !== undefined && hold.count >= this.#limits.reentrancy_max) {
        const details = { lock: name, count: hold.count };
        return this.#refuse(
          request,
          rejection(
            'REENTRANCY_LIMIT',
            `reentrancy limit reached: this owner already holds lock ${name} ${hold.count} times`,
            details,
          ),
        );
      }
      // `wrongIn` has checked the mode.
      add(request, lock, mode as Mode, hold?.mode);
    }
    return this.#ask(request, birth, wait_ms, now);
  }

  /** `lock.convert`: a weaker mode at once; a stronger one at once, or later if the command may wait. */
  convert(command: Command, argument: ArgumentOf<'lock.convert'>, now: Moment): Outcome {
    const [number, name, mode, wait_ms, birth] = argument;
    const { index } = now.at;
    if (!isMode(mode)) return rejection('INVALID', MODE_RULE);
    const owner = this.#state.owner(command.session, number, index);
    const lock = this.#state.lock(name, index);
    const hold = holdOf(lock, owner);
    if (hold === undefined) return this.#refusals.notHolder(name);
    if (hold.mode > mode) {
      // The lock was granted in this very entry: its token cannot rise again, and the owner cannot know yet that it holds the lock.
      if (lock.token === index) return this.#refusals.notHolder(name);
      this.#granting.weaken(hold, mode, now);
      this.#granting.serve(now);
    }
    if (hold.mode === mode) return result(writeGrant(lock, mode));
    const request = requestOf(command, owner, wait_ms, now, CONVERSION);
    add(request, lock, mode, hold.mode);
    return this.#ask(request, birth, wait_ms, now);
  }

  #ask(request: Request, birth: number, wait_ms: number, now: Moment): Outcome {
    const limit = this.#overLimit(request);
    if (limit !== undefined) return this.#refuse(request, limit);
    const { owner } = request;
    if (this.#granting.mayHave(request)) {
      if (birth > 0) this.#state.age(owner, birth);
      const outcome = this.#granting.grant(request, now);
      this.#counts.acquired(request, 'granted');
      // A conversion overtakes waiting requests. So other requests of this owner may have become part of a deadlock.
      if (owner.requests.length > 0) this.#breakCircles(owner, now);
      return outcome;
    }
    const upgrade = secondUpgrade(request);
    if (upgrade !== undefined) return this.#refuse(request, this.#refusals.upgrade(...upgrade), 'deadlock');
    const { time } = now.at;
    if (wait_ms === 0) return this.#refuse(request, this.#refusals.wouldBlock(request, time), 'would_block');
    const full = this.#overWaits(request, now);
    if (full !== undefined) return this.#refuse(request, full);
    if (birth > 0) this.#state.age(owner, birth);
    return this.#granting.wait(request, () => this.#breakCircles(owner, now));
  }

  #refuse(request: Request, outcome: Outcome, as: AcquireResult = 'refused'): Outcome {
    if (as === 'deadlock') this.#counts.deadlocks++;
    this.#counts.acquired(request, as);
    return outcome;
  }

  /** While the owner is part of a deadlock, fails the youngest request in it. */
  #breakCircles(owner: Owner, now: Moment): void {
    for (let broken = 0; owner.requests.length > 0; broken++) {
      const cycle = findCycle(owner, () => this.#counts.searched++);
      if (cycle === undefined) return;
      // All new cycles pass through the owner, so failing its requests ends them all without further searches.
      const givesUp = broken === VICTIMS_MAX && now.at.rules >= RULES_V4;
      const victims = givesUp ? [...owner.requests] : [cycle.victim];
      const outcome = this.#refusals.deadlock({
        edges: cycle.edges,
        victim: givesUp ? requestIn(cycle, owner) : cycle.victim,
      });
      for (const victim of victims) {
        this.#counts.deadlocks++;
        this.#counts.acquired(victim, 'deadlock');
        this.#granting.fail(victim, outcome, now);
      }
      this.#granting.serve(now);
    }
  }

  #overLimit({ session, items }: Request): Outcome | undefined {
    const { locks_max, lock_holds_max, session_holds_max } = this.#limits;
    let added = 0;
    let made = 0;
    for (const { lock, covered } of items) {
      if (covered) continue;
      added++;
      if (isUnknown(lock)) made++;
    }
    if (added === 0) return undefined;
    if (made > 0 && this.#state.locks.size + made > locks_max)
      return limit(`lock limit reached (${locks_max} per cluster)`);
    if (this.#state.claimed + added > lock_holds_max)
      return limit(`limit of lock holds and waits reached (${lock_holds_max} per cluster)`);
    if (this.#state.claimedBy(session) + added > session_holds_max)
      return limit(
        `limit of lock holds and waits reached (${session_holds_max} per session): release some locks first`,
      );
    return undefined;
  }

  #overWaits({ session, items }: Request, { effects }: Moment): Outcome | undefined {
    const { lock_waiters_max, lock_queue_max } = this.#limits;
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    if (this.#state.requests.size >= lock_waiters_max)
      return rejection('WAIT_LIMIT', 'too many commands are waiting for locks');
    const full = items.find(({ lock }) => (lock.queue?.size ?? 0) >= lock_queue_max);
    return (
      full &&
      rejection('WAIT_LIMIT', `too many commands are waiting for lock ${full.lock.name}`, { lock: full.lock.name })
    );
  }
}

const MODE_RULE = 'a lock mode must be 1 (shared), 2 (update) or 3 (exclusive)';

function requestIn({ edges, victim }: Cycle, owner: Owner): Request {
  return edges.find(({ item }) => item.request.owner === owner)?.item.request ?? victim;
}

function limit(why: string): Outcome {
  return rejection('LOCK_LIMIT', why);
}

/** What is wrong with the requested locks. */
function wrongIn(locks: readonly (readonly [string, number])[]): string | undefined {
  if (locks.length === 0) return 'acquire needs at least one lock';
  for (let i = 0; i < locks.length; i++) {
    const [name, mode] = locks[i] as readonly [string, number];
    if (!isMode(mode)) return MODE_RULE;
    const problem = lockNameProblem(name);
    if (problem !== undefined) return problem;
    if (i > 0 && locks.findIndex(([other]) => other === name) < i) return `lock ${name} appears twice in the request`;
  }
  return undefined;
}

/** The fields in which an acquire and a conversion differ. */
type Wish = Pick<Request, 'form' | 'hold_ms' | 'delay_ms' | 'note'>;

const CONVERSION: Wish = { form: 'convert', hold_ms: 0, delay_ms: 0, note: '' };

/** The request of a command, without any locks yet. */
function requestOf({ session, lane }: Command, owner: Owner, wait_ms: number, { at }: Moment, wish: Wish): Request {
  const { index, time } = at;
  const { form, hold_ms, delay_ms, note } = wish;
  const deadline = time + wait_ms;
  return { session, lane, owner, place: index, since: time, deadline, items: [], form, hold_ms, delay_ms, note };
}

function add(request: Request, lock: Lock, mode: Mode, held: Mode | undefined): void {
  const order = orderOf(request.place, held !== undefined);
  request.items.push({ request, lock, mode, order, covered: held !== undefined && held >= mode });
}

/** True for a lock that has no row. */
function isUnknown({ holds, queue, delayUntil }: Lock): boolean {
  return holds.length === 0 && queue === undefined && delayUntil === 0;
}

/** Finds two owners that share a lock and both want it exclusively: neither could ever get it. Returns the new item and the waiting one. */
function secondUpgrade({ owner, items }: Request): [Item, Item] | undefined {
  for (const item of items) {
    const { lock, mode } = item;
    if (mode !== EXCLUSIVE || !isUpgrade(item)) continue;
    const waiting = lock.queue?.before(EXCLUSIVE, orderOf(0, false)) ?? [];
    const other = waiting.find((one) => one.request.owner !== owner && isUpgrade(one));
    if (other !== undefined) return [item, other];
  }
  return undefined;
}

function isUpgrade(item: Item): boolean {
  return isConversion(item) && holdOf(item.lock, item.request.owner)?.mode === SHARED;
}
