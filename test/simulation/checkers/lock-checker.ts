/**
 * Checks the lock invariants after each committed entry of the coordination group. It reads the holders and waiters
 * from the state machine's tables, and does not depend on the logic that produced them.
 */

import { readArgument } from '../../../node/engine/fast-codec.js';
import { RULES_V7, RULES_V11 } from '../../../node/engine/rules.js';
import type { LogPosition, Outcome } from '../../../node/engine/service.js';
import type { Table } from '../../../node/engine/tables/table.js';
import type { Tables } from '../../../node/engine/tables/tables.js';
import { openLockEvents } from '../../../node/services/locks/lock-events.js';
import {
  type HoldRecord,
  isDelayed,
  type LockOwner,
  type LockRecord,
  type LockRequest,
  type RequestItem,
} from '../../../node/services/locks/model.js';
import { LockTables } from '../../../node/services/locks/state.js';
import type { SessionService } from '../../../node/services/sessions/sessions.js';
import type { ApplyResult, GroupMachine } from '../../../node/state-machine/group-machine.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import { LEASE_SESSION, LOCK_EVENT_KINDS } from '../../../protocol/schema/services/locks.js';
import { InvariantViolation } from './invariant-violation.js';
import type { LaneCommand } from './lane-model.js';
import { type CheckedPosition, MinHoldChecker } from './min-hold-checker.js';

/**
 * Added to the log index of a lock request that is not a conversion, so that it sorts after all conversions in the wait
 * queue. Greater than any index.
 */
const NON_CONVERSION_OFFSET = 2 ** 52;
const SHARED_MODE = 1;
const EXCLUSIVE_MODE = 3;

/** A copy of a hold's mode and expiry after an entry, because the row itself is mutable. */
interface HoldSnapshot {
  readonly hold: HoldRecord;
  readonly mode: number;
  readonly expiresAt: number;
}

/**
 * One owner in the cycle that a DEADLOCK error reports: the lock and mode that it waits for, and the mode of the hold
 * with which it blocks the previous owner.
 */
interface DeadlockParticipant {
  readonly session: number;
  readonly owner: number;
  readonly lock: string;
  readonly mode: number;
  readonly holds: number;
}

/** The holders and waiters of all locks after one entry. */
interface LockSnapshot {
  readonly holdsByLock: ReadonlyMap<string, Map<LockOwner, HoldSnapshot>>;
  readonly requests: readonly LockRequest[];
  /** The `birthIndex` of each lock owner, by owner name. A higher index means a younger owner. */
  readonly birthIndexByOwner: ReadonlyMap<string, number>;
}

/** Checks the lock tables while the coordination group's log is replayed. */
export class LockChecker {
  readonly #machine: GroupMachine;
  readonly #sessions: SessionService;
  readonly #state: LockTables;
  readonly #minHolds: MinHoldChecker;
  /** The table of events that notify sessions of changes to their holds. */
  readonly #lockEventTable: Table<
    readonly [number, number],
    { readonly kind: number; readonly owner: number; readonly lock: string }
  >;
  readonly #seenEvents = new WeakSet<object>();
  /** Requests to convert a held lock to a stronger mode. They take priority over all other waiters. */
  readonly #conversions = new WeakSet<RequestItem>();
  #previousSnapshot: LockSnapshot = { holdsByLock: new Map(), requests: [], birthIndexByOwner: new Map() };
  /** The last fencing token of each lock. */
  readonly #lastTokens = new Map<string, number>();
  /**
   * By lock name, the cluster time until which the lock must not be granted, because its holder had set a lock
   * delay, and died or was revoked.
   */
  readonly #lockDelayEnds = new Map<string, number>();
  /** The end of each revoked hold's grace period, if that also ends its lock delay. */
  readonly #graceEnds = new WeakMap<HoldRecord, number>();
  /** True if the entry being checked began under rules in which a revocation respects the lock delay. */
  #revocationRespectsDelay = false;

  constructor(tables: Tables, machine: GroupMachine, sessions: SessionService) {
    this.#machine = machine;
    this.#sessions = sessions;
    this.#state = new LockTables(tables);
    this.#minHolds = new MinHoldChecker(this.#state, machine);
    this.#lockEventTable = openLockEvents(tables);
  }

  /** Checks all lock invariants after an entry has been applied. @throws InvariantViolation */
  onApplied(commands: readonly LaneCommand[], at: CheckedPosition, applied: ApplyResult): void {
    const { session, lane, outcome, settled, ended } = applied;
    this.#minHolds.onApplied(commands, at, applied);
    for (const command of commands) this.#recordRevocation(command, at);
    const locks = [...this.#state.locks.scan()].map(([, lock]) => lock);
    const requests = [...this.#state.requests.scan()].map(([, request]) => request);
    const owners = [...requests, ...locks.flatMap(({ holds }) => [...holds])].map(({ owner }) => owner);
    const current: LockSnapshot = {
      holdsByLock: new Map(
        locks.map(({ name, holds }) => [name, new Map([...holds].map((hold) => [hold.owner, snapshotHold(hold)]))]),
      ),
      requests,
      birthIndexByOwner: new Map(owners.map((owner) => [ownerNameOf(owner), owner.birthIndex])),
    };
    for (const request of requests)
      if (!this.#previousSnapshot.requests.includes(request))
        for (const item of request.items)
          if (current.holdsByLock.get(item.lock.name)?.has(request.owner)) this.#conversions.add(item);
    for (const lock of locks) {
      this.#followLease(lock, session, at);
      this.#checkHolders(lock, at);
      this.#checkToken(lock, at);
      this.#checkGrantOrder(lock, requests, at);
    }
    for (const request of requests) this.#checkWaiting(request, requests, at);
    this.#checkNoDeadlock(requests);
    this.#checkOutcome(session, lane, outcome, at);
    for (const result of settled) this.#checkOutcome(result.session, result.lane, result.outcome, at);
    this.#checkExpiryEvents(current, at);
    this.#recordDelays(ended, at);
    this.#previousSnapshot = current;
    this.#revocationRespectsDelay = this.#machine.rules.version >= RULES_V11;
  }

  /** A lease that replaces a hold of the commanding session is no new grant, so it counts as that earlier hold. */
  #followLease({ name, holds }: LockRecord, session: number, { index }: LogPosition): void {
    const lease = [...holds].find(({ owner }) => owner.session === LEASE_SESSION && owner.number === index);
    const before = this.#previousSnapshot.holdsByLock.get(name);
    const replaced = [...(before?.values() ?? [])].find(
      ({ hold }) => hold.owner.session === session && hold.grantedAt === lease?.grantedAt && ![...holds].includes(hold),
    );
    if (lease === undefined || replaced === undefined) return;
    before?.delete(replaced.hold.owner);
    before?.set(lease.owner, { ...replaced, hold: lease });
  }

  #recordRevocation({ operation, body, hasSucceeded }: LaneCommand, { time }: LogPosition): void {
    if (operation !== OPERATIONS['lock.revoke'].number || !hasSucceeded) return;
    const argument = readArgument('lock.revoke', body);
    if (argument === undefined || this.#machine.rules.version < RULES_V7) return;
    const { lock, after_ms, ignore_delay } = argument;
    if (this.#revocationRespectsDelay && !ignore_delay) return;
    this.#lockDelayEnds.set(lock, Math.min(this.#lockDelayEnds.get(lock) ?? 0, time + after_ms));
    const earlierHolds = [...(this.#previousSnapshot.holdsByLock.get(lock)?.values() ?? [])].map(({ hold }) => hold);
    for (const hold of [...earlierHolds, ...(this.#state.locks.get(lock)?.holds ?? [])])
      this.#graceEnds.set(hold, Math.min(this.#graceEnds.get(hold) ?? Number.POSITIVE_INFINITY, time + after_ms));
  }

  // Every holder must have an open session or a lease, be within its time limit, and be compatible with the other holders.
  #checkHolders({ name, holds }: LockRecord, { time }: LogPosition): void {
    const before = this.#previousSnapshot.holdsByLock.get(name);
    for (const hold of holds) {
      const { owner, mode, expiresAt } = hold;
      const description = `${name} is held by ${ownerNameOf(owner)}`;
      if (owner.session === LEASE_SESSION ? expiresAt === 0 : !this.#sessions.isOpen(owner.session))
        throw new InvariantViolation(`${description}, whose session has ended`);
      if (expiresAt > 0 && expiresAt <= time)
        throw new InvariantViolation(`${description} ${time - expiresAt} ms past its time limit`);
      const other = [...holds].find((candidate) => candidate !== hold && !areCompatible(candidate.mode, mode));
      if (other !== undefined)
        throw new InvariantViolation(`Exclusion: ${description} and by ${ownerNameOf(other.owner)}`);
      const remaining_ms = (this.#lockDelayEnds.get(name) ?? 0) - time;
      if (remaining_ms > 0 && before?.get(owner)?.hold !== hold)
        throw new InvariantViolation(
          `${description} ${remaining_ms} ms before the end of the lock delay that its lost holder had set`,
        );
    }
  }

  // A fencing token must never decrease. It must increase whenever a lock enters or leaves exclusive mode or changes
  // its exclusive holder, and must stay the same while only shared holders change.
  #checkToken({ name, token, holds }: LockRecord, { index }: LogPosition): void {
    const last = this.#lastTokens.get(name) ?? 0;
    if (holds.length === 0) return;
    this.#lastTokens.set(name, token);
    const before = [...(this.#previousSnapshot.holdsByLock.get(name)?.values() ?? [])];
    const remaining = before.filter(({ hold }) => [...holds].includes(hold));
    const wasExclusive = before.some(({ mode }) => mode === EXCLUSIVE_MODE);
    const isExclusive = [...holds].some(({ mode }) => mode === EXCLUSIVE_MODE);
    const mustIncrease = wasExclusive !== isExclusive || (isExclusive && remaining.length === 0) || before.length === 0;
    if (token < last) throw new InvariantViolation(`the token of ${name} decreased from ${last} to ${token}`);
    if (mustIncrease && token === last)
      throw new InvariantViolation(`${name} changed its holder or mode but kept token ${token}`);
    if (token > last && token !== index)
      throw new InvariantViolation(`${name} got token ${token} in entry ${index}, but the token must equal the index`);
    if (!mustIncrease && remaining.length > 0 && token > last)
      throw new InvariantViolation(
        `the token of ${name} increased from ${last} to ${token} although the lock is still held as before`,
      );
  }

  // A request must not be granted before an earlier one that still waits and conflicts with it.
  #checkGrantOrder({ name, holds }: LockRecord, requests: readonly LockRequest[], { index }: LogPosition): void {
    const before = this.#previousSnapshot.holdsByLock.get(name);
    for (const { owner, mode } of holds) {
      const previousMode = before?.get(owner)?.mode ?? 0;
      if (previousMode >= mode) continue;
      // The granted request is either this entry's command, or a request that was waiting before this entry and no
      // longer is.
      const positions = this.#previousSnapshot.requests
        .filter((request) => request.owner === owner && !requests.includes(request))
        .flatMap((request) => request.items.filter((item) => item.lock.name === name))
        .map((item) => this.#queuePositionOf(item));
      const position = Math.min(previousMode > 0 ? index : NON_CONVERSION_OFFSET + index, ...positions);
      for (const { owner: other, items, logIndex } of requests) {
        // Skip the request that this log entry made, because waiters that became grantable were granted before its
        // command ran.
        if (logIndex === index) continue;
        const overtaken = items.find(
          (item) => item.lock.name === name && !item.alreadyHeld && this.#queuePositionOf(item) < position,
        );
        if (other === owner || overtaken === undefined || areCompatible(overtaken.mode, mode)) continue;
        throw new InvariantViolation(
          `${ownerNameOf(owner)} was granted ${name} before ${ownerNameOf(other)}, which requested it earlier`,
        );
      }
    }
  }

  /** Returns the sort key of a request in a lock's wait queue: conversions first, then by log index. */
  #queuePositionOf(item: RequestItem): number {
    return (this.#conversions.has(item) ? 0 : NON_CONVERSION_OFFSET) + item.request.logIndex;
  }

  #checkWaiting(request: LockRequest, all: readonly LockRequest[], { time }: LogPosition): void {
    const { session, lane, owner, items, deadline } = request;
    const description = `${ownerNameOf(owner)} waits for ${items.map(({ lock }) => lock.name)}`;
    if (!this.#sessions.isOpen(session)) throw new InvariantViolation(`${description}, but its session has ended`);
    if (this.#machine.cachedResponse(session, lane)?.form !== 'pending')
      throw new InvariantViolation(`${description}, but its command ${lane} has already completed`);
    if (deadline <= time) throw new InvariantViolation(`${description} ${time - deadline} ms past its deadline`);
    if (items.every((item) => item.alreadyHeld || this.#isGrantable(item, all)))
      throw new InvariantViolation(`${description} although nothing blocks it`);
  }

  #checkOutcome(session: number, lane: number, outcome: Outcome | undefined, { time }: LogPosition): void {
    if (outcome?.form !== 'rejection') return;
    const { code, details } = outcome;
    const waited = this.#previousSnapshot.requests.find((one) => one.session === session && one.lane === lane);
    if (code === 'LOCK_TIMEOUT' && waited !== undefined && waited.deadline > time)
      throw new InvariantViolation(
        `${ownerNameOf(waited.owner)} received LOCK_TIMEOUT ${waited.deadline - time} ms too early`,
      );
    if (code !== 'DEADLOCK' || details['reason'] !== 'cycle') return;
    const cycle = details['cycle'] as readonly DeadlockParticipant[];
    const names = cycle.map((one) => `${one.session}/${one.owner}`);
    const birth = Number(details['birth']);
    const younger = names.find((one) => (this.#previousSnapshot.birthIndexByOwner.get(one) ?? 0) > birth);
    if (younger !== undefined)
      throw new InvariantViolation(
        `the deadlock victim has birth ${birth}, but ${younger} is younger, in the cycle ${names}`,
      );
    const [one, other] = cycle;
    const same = cycle.length === 2 && one?.lock === other?.lock;
    if (same && cycle.every(({ mode, holds }) => mode === EXCLUSIVE_MODE && holds === SHARED_MODE))
      throw new InvariantViolation(`two shared holders of a lock both waited to convert it to exclusive: ${names}`);
  }

  // If a hold expires, the owner's session must get an event about it.
  #checkExpiryEvents({ holdsByLock }: LockSnapshot, { time }: LogPosition): void {
    for (const [name, holds] of this.#previousSnapshot.holdsByLock) {
      for (const [owner, { hold, expiresAt }] of holds) {
        if (expiresAt === 0 || expiresAt > time || holdsByLock.get(name)?.get(owner)?.hold === hold) continue;
        const { session, number } = owner;
        const rows = [...this.#lockEventTable.scan([session, 0], [session + 1, 0])].map(([, row]) => row);
        if (this.#sessions.isOpen(session) && !rows.some((row) => row.owner === number && row.lock === name))
          throw new InvariantViolation(`the hold of ${ownerNameOf(owner)} on ${name} expired without an event`);
      }
    }
  }

  /** True if nothing blocks the request from this lock, not even an earlier request of the same owner. */
  #isGrantable(item: RequestItem, all: readonly LockRequest[]): boolean {
    return !isDelayed(item.lock, item.mode) && this.#findBlockers(item, all).length === 0;
  }

  /** Returns the owners that block a request: conflicting holders, and conflicting requests ahead of it. */
  #findBlockers(item: RequestItem, all: readonly LockRequest[]): LockOwner[] {
    const { request, lock, mode } = item;
    const position = this.#queuePositionOf(item);
    const holders = [...lock.holds].filter((hold) => hold.owner !== request.owner && !areCompatible(hold.mode, mode));
    const ahead = all.filter(({ items }) =>
      items.some(
        (other) =>
          other.lock === lock &&
          !other.alreadyHeld &&
          this.#queuePositionOf(other) < position &&
          !areCompatible(other.mode, mode),
      ),
    );
    return [...holders, ...ahead].map(({ owner }) => owner);
  }

  // The wait-for graph of lock owners must have no cycle.
  #checkNoDeadlock(requests: readonly LockRequest[]): void {
    if (requests.length < 2) return;
    const waitsFor = new Map<LockOwner, Set<LockOwner>>();
    for (const { owner, items } of requests) {
      const others = waitsFor.get(owner) ?? new Set();
      for (const item of items)
        if (!item.alreadyHeld)
          for (const other of this.#findBlockers(item, requests)) if (other !== owner) others.add(other);
      waitsFor.set(owner, others);
    }
    const visited = new Set<LockOwner>();
    const path = new Set<LockOwner>();
    const visit = (owner: LockOwner): void => {
      if (visited.has(owner)) return;
      if (path.has(owner))
        throw new InvariantViolation(`undetected deadlock: ${[...path].map(ownerNameOf)} wait for each other`);
      path.add(owner);
      for (const other of waitsFor.get(owner) ?? []) visit(other);
      path.delete(owner);
      visited.add(owner);
    };
    for (const owner of waitsFor.keys()) visit(owner);
  }

  #recordDelays(ended: readonly number[], { time }: LogPosition): void {
    const revoked = this.#takeRevokedHolds();
    for (const [name, holds] of this.#previousSnapshot.holdsByLock) {
      for (const { hold, expiresAt } of holds.values()) {
        const { owner, delay_ms } = hold;
        const hasDied = ended.includes(owner.session) && !(expiresAt > 0 && expiresAt <= time);
        const isRevoked = this.#revocationRespectsDelay && revoked.has(`${ownerNameOf(owner)} ${name}`);
        if (delay_ms === 0 || !(hasDied || isRevoked)) continue;
        const end = Math.min(time + delay_ms, this.#graceEnds.get(hold) ?? Number.POSITIVE_INFINITY);
        this.#lockDelayEnds.set(name, Math.max(this.#lockDelayEnds.get(name) ?? 0, end));
        if (isRevoked && end > Math.max(time, this.#state.locks.get(name)?.blockedUntil ?? 0))
          throw new InvariantViolation(`${name} was revoked from ${ownerNameOf(owner)} without its lock delay`);
      }
    }
  }

  /** Returns 'session/owner lock' for each hold whose revocation event is new in this entry. */
  #takeRevokedHolds(): Set<string> {
    const revoked = new Set<string>();
    for (const [[session], event] of this.#lockEventTable.scan()) {
      if (event.kind !== LOCK_EVENT_KINDS.revoked || this.#seenEvents.has(event)) continue;
      this.#seenEvents.add(event);
      revoked.add(`${session}/${event.owner} ${event.lock}`);
    }
    return revoked;
  }
}

/** True if two owners can hold a lock concurrently in these modes (1: shared, 2: update, 3: exclusive). */
function areCompatible(a: number, b: number): boolean {
  return a + b <= 3;
}

function snapshotHold(hold: HoldRecord): HoldSnapshot {
  return { hold, mode: hold.mode, expiresAt: hold.expiresAt };
}

function ownerNameOf({ session, number }: LockOwner): string {
  return `${session}/${number}`;
}
