/** Handles the commands that request locks: `lock.acquire` and `lock.convert`. */
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { withinBudget } from '../../engine/entry-budget.js';
import { RULES_V4 } from '../../engine/rules.js';
import {
  type Command,
  type OutcomeOf,
  type Rejection,
  rejection,
  result,
  TOO_MANY_PENDING,
} from '../../engine/service.js';
import type { AcquireResult, LockCounts } from './counts.js';
import { type DeadlockCycle, findCycle } from './deadlock.js';
import type { ApplyContext, GrantOutcome, GrantRules } from './grant-rules.js';
import {
  findHold,
  isConversion,
  isLockUnused,
  type LockLimits,
  type LockOwner,
  type LockRecord,
  type LockRequest,
  queueOrderOf,
  type RequestItem,
  validateLockName,
} from './model.js';
import { EXCLUSIVE, isMode, type Mode, SHARED } from './modes.js';
import type { LockRejections } from './rejections.js';
import type { LockTables } from './state.js';
import { encodeGrant } from './wire.js';

/** Maximum deadlocks that a command resolves one victim at a time. Each costs a search of the wait-for graph. */
const DEADLOCK_VICTIMS_MAX = 16;
/** The work of a repeated deadlock search, in rows. Its steps cannot be counted, as they differ between replicas. */
const DEADLOCK_SEARCH_ROWS = 100;

export class AcquireHandler {
  readonly #tables: LockTables;
  readonly #grantRules: GrantRules;
  readonly #rejections: LockRejections;
  readonly #counts: LockCounts;
  readonly #limits: LockLimits;

  constructor(grantRules: GrantRules, rejections: LockRejections, counts: LockCounts, limits: LockLimits) {
    this.#tables = grantRules.state;
    this.#grantRules = grantRules;
    this.#rejections = rejections;
    this.#counts = counts;
    this.#limits = limits;
  }

  /** Grants all requested locks or none. If they are unavailable and `wait_ms` > 0, the command waits for them. */
  acquire(command: Command, argument: FieldsOf<'lock.acquire'>, context: ApplyContext): OutcomeOf<'lock.acquire'>;
  /** With a `leaseKey`, which must not be empty, the result of a grant is `REPEAT_LEASE_REQUEST`. */
  acquire(
    command: Command,
    argument: FieldsOf<'lock.acquire'>,
    context: ApplyContext,
    leaseKey: string,
  ): OutcomeOf<'lease.acquire'>;
  acquire(command: Command, argument: FieldsOf<'lock.acquire'>, context: ApplyContext, leaseKey = ''): GrantOutcome {
    const { locks, wait_ms, hold_ms, delay_ms, birth, note, min_hold_ms } = argument;
    const { index } = context.at;
    const invalidReason = validateLocks(locks);
    if (invalidReason !== undefined) return rejection('INVALID', invalidReason);
    const owner = this.#tables.getOrCreateOwner(command.session, argument.owner, index);
    const request = createRequest(command, owner, wait_ms, context, {
      kind: 'acquire',
      hold_ms,
      delay_ms,
      min_hold_ms,
      note,
      leaseKey,
    });
    for (const [name, mode] of locks) {
      const lock = this.#tables.getOrCreateLock(name, index);
      const hold = findHold(lock, owner);
      if (hold !== undefined && hold.count >= this.#limits.reentrancy_max) {
        const details = { lock: name, count: hold.count };
        return this.#reject(
          request,
          rejection(
            'REENTRANCY_LIMIT',
            `reentrancy limit reached: this owner already holds lock ${name} ${hold.count} times`,
            details,
          ),
        );
      }
      // `validateLocks` has already checked that `mode` is a valid lock mode.
      addItem(request, lock, mode as Mode, hold?.mode);
    }
    return this.#grantOrWait(request, birth, wait_ms, context);
  }

  /** Changes the mode of a held lock. A downgrade is immediate, and an upgrade can wait for up to `wait_ms`. */
  convert(command: Command, argument: FieldsOf<'lock.convert'>, context: ApplyContext): OutcomeOf<'lock.convert'> {
    const { lock: name, mode, wait_ms, birth } = argument;
    const { index } = context.at;
    if (!isMode(mode)) return rejection('INVALID', INVALID_MODE_MESSAGE);
    const owner = this.#tables.getOrCreateOwner(command.session, argument.owner, index);
    const lock = this.#tables.getOrCreateLock(name, index);
    const hold = findHold(lock, owner);
    if (hold === undefined) return this.#rejections.notHolder(name);
    if (hold.mode > mode) {
      // Reject if this log entry granted the lock: its token cannot rise twice, and the owner cannot know of the grant.
      if (lock.token === index) return this.#rejections.notHolder(name);
      this.#grantRules.downgrade(hold, mode, context);
      this.#grantRules.serveWaiters(context);
    }
    if (hold.mode === mode) return result(encodeGrant(lock, mode));
    const request = createRequest(command, owner, wait_ms, context, CONVERSION_OPTIONS);
    addItem(request, lock, mode, hold.mode);
    // `GrantRules.grant` chooses the result by the kind of the request.
    return this.#grantOrWait(request, birth, wait_ms, context) as OutcomeOf<'lock.convert'>;
  }

  /** Breaks the suspected deadlocks that remain after all ending waits and holds have been removed. */
  recheckDeadlocks(context: ApplyContext): void {
    const { suspectedDeadlocks } = this.#tables;
    if (suspectedDeadlocks.size === 0 || this.#hasStaleEdges(context)) return;
    for (const [key] of withinBudget(context.at, suspectedDeadlocks.scan())) {
      suspectedDeadlocks.delete(key);
      context.at.work?.spend(DEADLOCK_SEARCH_ROWS);
      this.#breakDeadlocks(this.#tables.getOrCreateOwner(...key, 0), context);
    }
  }

  /** True if the wait-for graph can have waits or holds that only the work budget has kept from ending. */
  #hasStaleEdges({ at, effects }: ApplyContext): boolean {
    if (at.work === undefined) return false;
    const { revocations, deadlines } = this.#tables;
    return effects.hasUnfinishedCleanup() || revocations.size > 0 || deadlines.nextTime() <= at.time;
  }

  #grantOrWait(request: LockRequest, birthIndex: number, wait_ms: number, context: ApplyContext): GrantOutcome {
    const limitError = this.#checkHoldLimits(request);
    if (limitError !== undefined) return this.#reject(request, limitError);
    const { owner } = request;
    if (this.#grantRules.canGrant(request)) {
      if (birthIndex > 0) this.#tables.lowerBirthIndex(owner, birthIndex);
      const outcome = this.#grantRules.grant(request, context);
      this.#counts.recordAcquire(request, 'granted');
      // A conversion overtakes waiting requests, so this owner's other requests may now be part of a deadlock.
      if (owner.requests.length > 0) this.#breakDeadlocks(owner, context);
      return outcome;
    }
    const conflictingUpgrade = findUpgradeConflict(request);
    if (conflictingUpgrade !== undefined && !this.#hasStaleEdges(context)) {
      this.#counts.recordDeadlock(context.at.index, this.#rejections.summarize(conflictingUpgrade));
      return this.#reject(request, this.#rejections.upgradeDeadlock(conflictingUpgrade), 'deadlock');
    }
    if (wait_ms === 0) return this.#reject(request, this.#rejections.wouldBlock(request, context.at), 'would_block');
    const waitError = this.#checkWaitLimits(request, context);
    if (waitError !== undefined) return this.#reject(request, waitError);
    if (birthIndex > 0) this.#tables.lowerBirthIndex(owner, birthIndex);
    return this.#grantRules.wait(request, () => this.#breakDeadlocks(owner, context));
  }

  #reject(request: LockRequest, outcome: Rejection, acquireResult: AcquireResult = 'refused'): Rejection {
    if (acquireResult === 'deadlock') this.#counts.deadlocks++;
    this.#counts.recordAcquire(request, acquireResult);
    return outcome;
  }

  /** While the owner is part of a deadlock cycle, fails the request of the youngest owner in that cycle. */
  #breakDeadlocks(owner: LockOwner, context: ApplyContext): void {
    for (let brokenCount = 0; owner.requests.length > 0; brokenCount++) {
      const cycle = findCycle(owner, () => this.#counts.deadlockSearchSteps++);
      if (cycle === undefined) return;
      if (this.#hasStaleEdges(context)) {
        this.#tables.suspectedDeadlocks.put([owner.session, owner.number], 0);
        return;
      }
      // Every new deadlock cycle includes this owner, so failing all its requests breaks them without more searches.
      const shouldFailAll = brokenCount === DEADLOCK_VICTIMS_MAX && context.at.rulesVersion >= RULES_V4;
      const victims = shouldFailAll ? [...owner.requests] : [cycle.victim];
      const broken = shouldFailAll ? { ...cycle, victim: findRequestInCycle(cycle, owner) } : cycle;
      const outcome = this.#rejections.deadlock(broken);
      this.#counts.recordDeadlock(context.at.index, this.#rejections.summarize(broken));
      for (const victim of victims) {
        this.#counts.deadlocks++;
        this.#counts.recordAcquire(victim, 'deadlock');
        this.#grantRules.fail(victim, outcome, context);
      }
      this.#grantRules.serveWaiters(context);
    }
  }

  #checkHoldLimits({ session, items }: LockRequest): Rejection | undefined {
    const { locks_max, lock_holds_max, session_holds_max } = this.#limits;
    let newHolds = 0;
    let newLocks = 0;
    for (const { lock, alreadyHeld } of items) {
      if (alreadyHeld) continue;
      newHolds++;
      if (isLockUnused(lock)) newLocks++;
    }
    if (newHolds === 0) return undefined;
    if (newLocks > 0 && this.#tables.locks.size + newLocks > locks_max)
      return lockLimitError(`lock limit reached (${locks_max} per cluster)`);
    if (this.#tables.holdAndWaitCount + newHolds > lock_holds_max)
      return lockLimitError(`limit of lock holds and waits reached (${lock_holds_max} per cluster)`);
    if (this.#tables.holdAndWaitCountOf(session) + newHolds > session_holds_max)
      return lockLimitError(
        `limit of lock holds and waits reached (${session_holds_max} per session): release some locks first`,
      );
    return undefined;
  }

  #checkWaitLimits({ session, items }: LockRequest, { effects }: ApplyContext): Rejection | undefined {
    const { lock_waiters_max, lock_queue_max } = this.#limits;
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    if (this.#tables.requests.size >= lock_waiters_max)
      return rejection('WAIT_LIMIT', 'too many commands are waiting for locks');
    const fullItem = items.find(({ lock }) => (lock.queue?.size ?? 0) >= lock_queue_max);
    return (
      fullItem &&
      rejection('WAIT_LIMIT', `too many commands are waiting for lock ${fullItem.lock.name}`, {
        lock: fullItem.lock.name,
      })
    );
  }
}

const INVALID_MODE_MESSAGE = 'a lock mode must be 1 (shared), 2 (update) or 3 (exclusive)';

function findRequestInCycle({ edges, victim }: DeadlockCycle, owner: LockOwner): LockRequest {
  return edges.find(({ item }) => item.request.owner === owner)?.item.request ?? victim;
}

function lockLimitError(message: string): Rejection {
  return rejection('LOCK_LIMIT', message);
}

function validateLocks(locks: readonly (readonly [string, number])[]): string | undefined {
  if (locks.length === 0) return 'acquire needs at least one lock';
  for (let i = 0; i < locks.length; i++) {
    const [name, mode] = locks[i] as readonly [string, number];
    if (!isMode(mode)) return INVALID_MODE_MESSAGE;
    const problem = validateLockName(name);
    if (problem !== undefined) return problem;
    if (i > 0 && locks.findIndex(([other]) => other === name) < i) return `lock ${name} appears twice in the request`;
  }
  return undefined;
}

type RequestOptions = Pick<LockRequest, 'kind' | 'hold_ms' | 'delay_ms' | 'min_hold_ms' | 'note' | 'leaseKey'>;

const CONVERSION_OPTIONS: RequestOptions = {
  kind: 'convert',
  hold_ms: 0,
  delay_ms: 0,
  min_hold_ms: 0,
  note: '',
  leaseKey: '',
};

function createRequest(
  { session, lane }: Command,
  owner: LockOwner,
  wait_ms: number,
  { at }: ApplyContext,
  options: RequestOptions,
): LockRequest {
  const { index: logIndex, time } = at;
  const { kind, hold_ms, delay_ms, min_hold_ms, note, leaseKey } = options;
  const deadline = time + wait_ms;
  return {
    session,
    lane,
    owner,
    logIndex,
    requestedAt: time,
    deadline,
    items: [],
    kind,
    hold_ms,
    delay_ms,
    min_hold_ms,
    note,
    leaseKey,
  };
}

function addItem(request: LockRequest, lock: LockRecord, mode: Mode, heldMode: Mode | undefined): void {
  const order = queueOrderOf(request.logIndex, heldMode !== undefined);
  request.items.push({ request, lock, mode, order, alreadyHeld: heldMode !== undefined && heldMode >= mode });
}

/** Finds two shared holders that both want exclusive mode, a certain deadlock. The new request is its victim. */
function findUpgradeConflict(request: LockRequest): DeadlockCycle | undefined {
  const { owner, items } = request;
  for (const item of items) {
    const { lock, mode } = item;
    if (mode !== EXCLUSIVE || !isUpgrade(item)) continue;
    const waiting = lock.queue?.itemsAhead(EXCLUSIVE, queueOrderOf(0, false)) ?? [];
    const other = waiting.find((candidate) => candidate.request.owner !== owner && isUpgrade(candidate));
    if (other === undefined) continue;
    const edges = [
      { item, blocker: other.request.owner, heldMode: SHARED },
      { item: other, blocker: owner, heldMode: SHARED },
    ];
    return { edges, victim: request };
  }
  return undefined;
}

function isUpgrade(item: RequestItem): boolean {
  return isConversion(item) && findHold(item.lock, item.request.owner)?.mode === SHARED;
}
