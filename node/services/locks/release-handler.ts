/** Ends lock holds and requests on release, revocation, timeout or the end of their session. */

import type { LostHolds } from '../../../protocol/schema/node-state.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { LEASE_SESSION, LOCK_EVENT_KINDS, PERMISSION_LOST_EVENT } from '../../../protocol/schema/services/locks.js';
import { hasBudget, withinBudget } from '../../engine/entry-budget.js';
import { RULES_V7, RULES_V11 } from '../../engine/rules.js';
import { type Command, type OutcomeOf, rejection, result } from '../../engine/service.js';
import type { LockCounts } from './counts.js';
import type { LockDeadline } from './deadlines.js';
import type { ApplyContext, GrantRules } from './grant-rules.js';
import { holdsFrom } from './holds.js';
import type { LockEvents } from './lock-events.js';
import { dateAfter, type HoldRecord, hasMinHold, type LockRecord, NO_MIN_HOLD } from './model.js';
import type { ClientNameLookup, LockRejections } from './rejections.js';
import type { LockRevocation } from './row-formats.js';
import type { LockTables } from './state.js';
import { encodeIntegers } from './wire.js';

export class ReleaseHandler {
  readonly #tables: LockTables;
  readonly #grantRules: GrantRules;
  readonly #rejections: LockRejections;
  readonly #events: LockEvents;
  readonly #counts: LockCounts;
  readonly #clientOf: ClientNameLookup;

  constructor(
    grantRules: GrantRules,
    rejections: LockRejections,
    events: LockEvents,
    counts: LockCounts,
    clientOf: ClientNameLookup,
  ) {
    this.#tables = grantRules.state;
    this.#grantRules = grantRules;
    this.#rejections = rejections;
    this.#events = events;
    this.#counts = counts;
    this.#clientOf = clientOf;
  }

  /** Lowers the hold count by `times` (0: releases the lock fully). Responds with [mode, remaining count, token]. */
  release({ session }: Command, argument: FieldsOf<'lock.release'>, context: ApplyContext): OutcomeOf<'lock.release'> {
    const { owner, lock: name, token, times, unused } = argument;
    const hold = this.#tables.holdOf(session, owner, name);
    if (hold === undefined) return this.#rejections.notHolder(name);
    const { lock } = hold;
    const { token: currentToken } = lock;
    if (token > 0 && token !== currentToken) return this.#rejections.staleToken(name, currentToken);
    if (times > hold.count)
      return rejection('INVALID', `cannot release lock ${name} ${times} times: its hold count is ${hold.count}`);
    const remaining = times === 0 ? 0 : hold.count - times;
    if (remaining > 0) {
      this.#tables.updateHold(hold, remaining, hold.delay_ms);
      if (hasMinHold(hold) && !unused) this.#tables.setMinHold(hold, hold.minHoldEnd, true);
    } else {
      if (unused && !hold.isMinHoldUsed) this.#tables.setMinHold(hold, NO_MIN_HOLD);
      this.#grantRules.endHold(hold, context);
      this.#grantRules.serveWaiters(context);
    }
    return result(encodeIntegers([hold.mode, remaining, currentToken]));
  }

  /** Revokes all holds of a lock. If `after_ms` > 0, the holders are notified and have that long to release it. */
  revoke(argument: FieldsOf<'lock.revoke'>, context: ApplyContext): OutcomeOf<'lock.revoke'> {
    const { lock: name, after_ms, ignore_delay } = argument;
    const lock = this.#tables.locks.get(name);
    if (lock === undefined) return result(encodeIntegers([0, 0]));
    const { token } = lock;
    const holdCount = lock.holds.length;
    const earlier = this.#tables.revocations.get(name);
    const graceEnd = context.at.time + after_ms;
    const endsAt = Math.min(graceEnd, earlier?.endsAt ?? graceEnd);
    let delayCutoff = earlier?.delayCutoff ?? Number.POSITIVE_INFINITY;
    if (!revocationRespectsDelay(context)) {
      if (context.at.rulesVersion >= RULES_V7) this.#shortenDelay(lock, endsAt, context);
    } else if (ignore_delay) {
      delayCutoff = Math.min(graceEnd, delayCutoff);
      this.#shortenDelay(lock, delayCutoff, context);
    }
    this.#shortenMinHoldRest(lock, endsAt, context);
    this.#revokeHolds(name, { endsAt, delayCutoff, session: 0, number: 0 }, context);
    return result(encodeIntegers([after_ms === 0 && holdCount > 0 ? token : 0, holdCount]));
  }

  #shortenDelay(lock: LockRecord, endsAt: number, { at }: ApplyContext): void {
    if (lock.blockedUntil <= endsAt) return;
    // A lock whose token is from this log entry needs a delay of 1 ms (see `GrantRules.endHold`).
    if (endsAt > at.time || lock.token === at.index) this.#tables.setDelay(lock, Math.max(endsAt, at.time + 1));
    else this.#grantRules.endDelay(lock);
  }

  #shortenMinHoldRest(lock: LockRecord, endsAt: number, { at }: ApplyContext): void {
    const { minHoldRest } = lock;
    const date = dateAfter(endsAt - at.time, at);
    if (minHoldRest === undefined || minHoldRest.date <= date) return;
    if (endsAt > at.time) this.#tables.setMinHoldRest(lock, { ...minHoldRest, date });
    else this.#grantRules.endMinHold(lock);
  }

  #shortenMinHold(hold: HoldRecord, endsAt: number, { at }: ApplyContext): void {
    const { time, date } = hold.minHoldEnd;
    const endDate = dateAfter(endsAt - at.time, at);
    if (time > endsAt || date > endDate)
      this.#tables.setMinHold(hold, { time: Math.min(time, endsAt), date: Math.min(date, endDate) });
  }

  /** Starts the lock delay of a lost hold. */
  #startDelay(hold: HoldRecord, context: ApplyContext): void {
    const { at } = context;
    const { lock, delay_ms } = hold;
    if (delay_ms === 0) return;
    const until = Math.min(at.time + delay_ms, this.#delayCutoffOf(hold, context));
    this.#tables.extendDelay(lock, Math.max(until, at.time + 1));
  }

  /** Returns the cluster time at which a revocation ends the hold's lock delay, or Infinity. */
  #delayCutoffOf(hold: HoldRecord, context: ApplyContext): number {
    if (revocationRespectsDelay(context)) return this.#tables.delayCutoffOf(hold);
    if (context.at.rulesVersion >= RULES_V7) return this.#tables.revocationTimeOf(hold);
    return hold.revokedAt || Number.POSITIVE_INFINITY;
  }

  continueRevocations(context: ApplyContext): void {
    for (const [name, revocation] of withinBudget(context.at, this.#tables.revocations.scan()))
      this.#revokeHolds(name, revocation, context);
  }

  #revokeHolds(name: string, { endsAt, delayCutoff, ...firstOwner }: LockRevocation, context: ApplyContext): void {
    const { locks, revocations } = this.#tables;
    const { at } = context;
    let steps = 0;
    for (const hold of holdsFrom(locks.get(name)?.holds ?? [], firstOwner)) {
      if (!hasBudget(at, steps++)) {
        revocations.put(name, { endsAt, delayCutoff, session: hold.owner.session, number: hold.owner.number });
        this.#grantRules.serveWaiters(context);
        return;
      }
      at.work?.spend(1);
      this.#shortenMinHold(hold, endsAt, context);
      this.#tables.lowerDelayCutoff(hold, delayCutoff);
      if (endsAt <= at.time) this.#endRevokedHold(hold, context);
      else this.#requestRelease(hold, endsAt - at.time, context);
    }
    if (revocations.delete(name)) this.#grantRules.resumeServing(name, context);
    else this.#grantRules.serveWaiters(context);
  }

  /** Revokes a hold whose user lost the permission. The lock delay applies because the holder may still be running. */
  revokeUnauthorized(hold: HoldRecord, context: ApplyContext): void {
    const { lock, owner } = hold;
    this.#events.add(owner, PERMISSION_LOST_EVENT, lock.name, lock.token, 0);
    this.#endHold(hold, 'permission', context);
    this.#startDelay(hold, context);
    this.#grantRules.serveWaiters(context);
    this.#tables.flushRows();
    this.#events.deliver(context.effects);
  }

  handleDeadline(due: LockDeadline, context: ApplyContext): void {
    switch (due.kind) {
      case 'end':
        if (due.hold.revoked) this.#endRevokedHold(due.hold, context);
        else this.#endHold(due.hold, due.hold.owner.session === LEASE_SESSION ? 'lease' : 'hold', context);
        break;
      case 'delay':
        this.#grantRules.endDelay(due.lock);
        break;
      case 'min_hold':
        this.#grantRules.endMinHold(due.lock);
        break;
      case 'request_timeout':
        this.#counts.timeouts++;
        this.#counts.recordAcquire(due.request, 'timeout');
        this.#grantRules.fail(due.request, this.#rejections.timeout(due.request, context.at), context);
        break;
    }
  }

  /** Removes all requests of the sessions before their holds, so that no ending session is granted a freed lock. */
  endSessions(sessions: readonly number[], context: ApplyContext): void {
    const { time } = context.at;
    this.#events.endSessions(sessions, context.at);
    for (const session of sessions) {
      for (const request of this.#tables.requestsOf(session)) this.#grantRules.removeRequest(request, time);
    }
    for (const hold of withinBudget(context.at, this.#tables.holdsOf(sessions))) {
      this.#endHoldOfEndedSession(hold, context);
      this.#tables.flushRows();
    }
    this.#grantRules.serveWaiters(context);
  }

  #endHold(hold: HoldRecord, cause: Exclude<LostHolds['cause'], 'expired' | 'closed'>, context: ApplyContext): void {
    const { lock, owner, grantedAt } = hold;
    const { session } = owner;
    const holder = { index: context.at.index, session, client: this.#clientOf(session) };
    this.#counts.lostHolds.record({
      ...holder,
      cause,
      locks: [{ name: lock.name, token: lock.token }],
      semaphores: [],
    });
    const kind = cause === 'hold' || cause === 'lease' ? LOCK_EVENT_KINDS.held_too_long : LOCK_EVENT_KINDS.revoked;
    if (kind === LOCK_EVENT_KINDS.revoked) this.#counts.revokedHolds++;
    else this.#counts.expiredHolds++;
    this.#events.add(owner, kind, lock.name, lock.token, context.at.time - grantedAt);
    this.#grantRules.endHold(hold, context);
  }

  /** The lock delay applies, because the holder may still be running. */
  #endRevokedHold(hold: HoldRecord, context: ApplyContext): void {
    this.#endHold(hold, 'revoked', context);
    if (revocationRespectsDelay(context) && this.#tables.delayCutoffOf(hold) > context.at.time)
      this.#startDelay(hold, context);
  }

  #requestRelease(hold: HoldRecord, after_ms: number, { at }: ApplyContext): void {
    const { lock, owner } = hold;
    this.#tables.scheduleRevocation(hold, at.time + after_ms);
    if (at.rulesVersion >= RULES_V7) this.#tables.lowerRevokedAt(hold, at.time + after_ms);
    this.#events.add(owner, LOCK_EVENT_KINDS.asked, lock.name, lock.token, Math.max(0, hold.expiresAt - at.time));
  }

  #endHoldOfEndedSession(hold: HoldRecord, context: ApplyContext): void {
    this.#counts.holdsLostWithSession++;
    this.#grantRules.endHold(hold, context);
    this.#startDelay(hold, context);
  }
}

/** Before `RULES_V11`, every revocation acts as one with `ignore_delay`. */
function revocationRespectsDelay({ at }: ApplyContext): boolean {
  return at.rulesVersion >= RULES_V11;
}
