/** Handles leases: lock holds that belong to no session, and that end unless their user renews them in time. */
import { discountClockDrift } from '../../../protocol/platform/clock.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { LEASE_SESSION } from '../../../protocol/schema/services/locks.js';
import { firstItems } from '../../engine/entry-budget.js';
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { type Command, type OutcomeOf, type Rejection, rejection, result } from '../../engine/service.js';
import type { AcquireHandler } from './acquire-handler.js';
import { type ApplyContext, type GrantRules, REPEAT_LEASE_REQUEST } from './grant-rules.js';
import { type HoldRecord, type Lease, type LockLimits, type LockRequest, minHoldEndOf, NO_MIN_HOLD } from './model.js';
import type { LockTables } from './state.js';
import { encodeIntegers } from './wire.js';

type LeaseReference = FieldsOf<'lease.renew'>;

export class LeaseHandler {
  readonly #tables: LockTables;
  readonly #grantRules: GrantRules;
  readonly #acquireHandler: AcquireHandler;
  readonly #limits: LockLimits;

  constructor(grantRules: GrantRules, acquireHandler: AcquireHandler, limits: LockLimits) {
    this.#tables = grantRules.state;
    this.#grantRules = grantRules;
    this.#acquireHandler = acquireHandler;
    this.#limits = limits;
  }

  /**
   * A wait ends with an ordinary hold, which the repeated command turns into the lease. A client that dies while it
   * waits therefore blocks the lock only until its session ends, and not for a whole lease.
   */
  acquire(command: Command, argument: FieldsOf<'lease.acquire'>, context: ApplyContext): OutcomeOf<'lease.acquire'> {
    const { session, principal: user = '' } = command;
    const { lock: name, id, owner, mode, wait_ms, note } = argument;
    const existing = this.#tables.leases.get([user, id]);
    const granted = this.#tables.holdOf(session, owner, name);
    if (existing !== undefined && (existing.lock !== name || this.#holdOf(existing).mode !== mode))
      return rejection('INVALID', 'this key or id already has a lease of another lock or mode: use a new one');
    const isWaiting = this.#tables.getOrCreateOwner(session, owner, 0).requests.length > 0;
    if (isWaiting || (granted !== undefined && granted.mode !== mode))
      return rejection('INVALID', `owner ${owner} has another hold or request: use a new owner for a lease`);
    if (existing !== undefined) {
      const outcome = this.#restart(existing, context);
      if (granted !== undefined && outcome.form === 'result') this.#end(granted, context);
      return outcome;
    }
    const { user_leases_max, lease_waits_max } = this.#limits;
    if ((this.#tables.leaseCountByUser.get(user) ?? 0) >= user_leases_max)
      return rejection('LOCK_LIMIT', `lease limit reached (${user_leases_max} per user): release some leases first`);
    if (granted !== undefined) return this.#begin(granted, user, argument, context);
    if (wait_ms > 0 && this.#waitsFor(user, id).length >= lease_waits_max)
      return rejection('WAIT_LIMIT', `${lease_waits_max} repeats of this request are already waiting for lock ${name}`);
    // The minimum hold begins with the lease, because the caller cannot use the hold that precedes it.
    const options = { hold_ms: 0, delay_ms: 0, min_hold_ms: 0, birth: 0 };
    const request = { owner, locks: [[name, mode] as const], wait_ms, note, ...options };
    const outcome = this.#acquireHandler.acquire(command, request, context, waitKeyOf(user, id));
    // A lock that was unused has no row yet.
    this.#tables.flushRows();
    const hold = this.#tables.holdOf(session, owner, name);
    return hold === undefined ? outcome : this.#begin(hold, user, argument, context);
  }

  renew(command: Command, reference: LeaseReference, context: ApplyContext): OutcomeOf<'lease.renew'> {
    const lease = this.#find(command, reference);
    return lease === undefined ? rejectUnknownLease(reference.lock) : this.#restart(lease, context);
  }

  release(command: Command, reference: FieldsOf<'lease.release'>, context: ApplyContext): OutcomeOf<'lease.release'> {
    const lease = this.#find(command, reference);
    if (lease === undefined) return rejectUnknownLease(reference.lock);
    const hold = this.#holdOf(lease);
    if (reference.unused) this.#tables.setMinHold(hold, NO_MIN_HOLD);
    this.#end(hold, context);
    return result(NULL_VALUE);
  }

  #begin(
    granted: HoldRecord,
    user: string,
    argument: FieldsOf<'lease.acquire'>,
    context: ApplyContext,
  ): OutcomeOf<'lease.acquire'> {
    const { lock, id, ttl_ms, min_hold_ms } = argument;
    if (this.#tables.revocationTimeOf(granted) < Number.POSITIVE_INFINITY) {
      this.#end(granted, context);
      return REPEAT_LEASE_REQUEST;
    }
    const lease = { user, id, lock, number: context.at.index, ttl_ms };
    this.#tables.addLease(lease, granted);
    if (min_hold_ms > 0) this.#tables.setMinHold(this.#holdOf(lease), minHoldEndOf(min_hold_ms, context.at));
    // A retry of this request would otherwise wait for its own lease.
    for (const wait of this.#waitsFor(user, id)) this.#grantRules.fail(wait, REPEAT_LEASE_REQUEST, context);
    this.#grantRules.serveWaiters(context);
    return this.#restart(lease, context);
  }

  #restart(lease: Lease, { at }: ApplyContext): OutcomeOf<'lease.renew'> {
    const hold = this.#holdOf(lease);
    // The holder's clock can be slower than the leader's, and cluster time is rounded down.
    const expiresAt = at.time + Math.ceil(lease.ttl_ms / discountClockDrift(1)) + 1;
    const revokedAt = this.#tables.revocationTimeOf(hold);
    if (expiresAt > revokedAt) {
      const left_ms = Math.max(0, Math.min(revokedAt, hold.expiresAt) - at.time);
      const message = `lock ${lease.lock} is being revoked: the lease cannot be renewed, and ends in ${left_ms} ms`;
      return rejection('NOT_HOLDER', message, { lock: lease.lock, left_ms });
    }
    this.#tables.setExpiry(hold, expiresAt);
    return result(encodeIntegers([lease.number, hold.lock.token, lease.ttl_ms]));
  }

  #end(hold: HoldRecord, context: ApplyContext): void {
    this.#grantRules.endHold(hold, context);
    this.#grantRules.serveWaiters(context);
  }

  #find({ principal = '' }: Command, { lock, id, number }: LeaseReference): Lease | undefined {
    const lease = this.#tables.leases.get([principal, id]);
    return lease?.lock === lock && lease.number === number ? lease : undefined;
  }

  #holdOf({ number, lock }: Lease): HoldRecord {
    return this.#tables.holdOf(LEASE_SESSION, number, lock) as HoldRecord;
  }

  #waitsFor(user: string, id: string): LockRequest[] {
    const key = waitKeyOf(user, id);
    const waits = this.#tables.leaseWaits.scan([key, 0], [key, Number.POSITIVE_INFINITY]);
    return firstItems(waits, this.#limits.lease_waits_max).map(([, request]) => request);
  }
}

/** A user name contains no space. */
const waitKeyOf = (user: string, id: string) => `${user} ${id}`;

function rejectUnknownLease(lock: string): Rejection {
  const message = `lock ${lock} has no such lease: it has expired, was released or revoked, or belongs to another user`;
  return rejection('NOT_HOLDER', message, { lock });
}
