/**
 * Checks that no lock is granted during a minimum hold, and that none stays unavailable afterwards. The minimum holds
 * are derived from the log's commands.
 */
import { readArgument } from '../../../node/engine/fast-codec.js';
import { RULES_V10 } from '../../../node/engine/rules.js';
import type { LogPosition } from '../../../node/engine/service.js';
import type { HoldRecord, LockRecord } from '../../../node/services/locks/model.js';
import type { LockTables } from '../../../node/services/locks/state.js';
import type { ApplyResult, GroupMachine } from '../../../node/state-machine/group-machine.js';
import { type FieldsOf, OPERATIONS, type OperationName } from '../../../protocol/schema/operations.js';
import { LEASE_SESSION } from '../../../protocol/schema/services/locks.js';
import { modesConflict } from '../../support/services/lock-model-types.js';
import { InvariantViolation } from './invariant-violation.js';
import type { LaneCommand } from './lane-model.js';

/** An entry's position, with the cluster time and the timeline value up to which timed work has run. */
export type CheckedPosition = LogPosition & { readonly date: number };

interface MinHold {
  readonly lock: string;
  /** Undefined if the hold ended in the log entry that granted it. */
  readonly hold: HoldRecord | undefined;
  readonly requestedMode: number;
  left_ms: number;
  isHeld: boolean;
  /** True if downtime counts: the hold was granted or has ended under `RULES_V10`. */
  isOnTimeline: boolean;
}

export class MinHoldChecker {
  readonly #state: LockTables;
  readonly #machine: GroupMachine;
  /** The acquires with a minimum hold that are waiting, by 'session/sequence number'. */
  readonly #waiting = new Map<string, FieldsOf<'lock.acquire'>>();
  readonly #checkedModes = new WeakMap<HoldRecord, number>();
  #minHolds: MinHold[] = [];
  /** By lock name, the latest end of any minimum hold on the timeline. Infinity after one under earlier rules. */
  readonly #latestEnds = new Map<string, number>();
  #time = 0;
  #date = 0;

  constructor(state: LockTables, machine: GroupMachine) {
    this.#state = state;
    this.#machine = machine;
  }

  /** @throws InvariantViolation */
  onApplied(commands: readonly LaneCommand[], at: CheckedPosition, { settled }: ApplyResult): void {
    this.#advance(at);
    for (const { session, lane, outcome } of settled) {
      const request = this.#waiting.get(`${session}/${lane}`);
      if (request !== undefined && outcome.form === 'result') this.#recordGrant(session, request, at);
      this.#waiting.delete(`${session}/${lane}`);
    }
    for (const command of commands) this.#recordCommand(command, at);
    this.#minHolds = this.#minHolds.filter(({ left_ms }) => left_ms > 0);
    for (const [name, lock] of this.#state.locks.scan()) {
      this.#checkEnd(lock);
      for (const hold of lock.holds) {
        if (hold.mode > (this.#checkedModes.get(hold) ?? 0)) this.#checkGrant(name, hold);
        this.#checkedModes.set(hold, hold.mode);
      }
    }
  }

  get #countsDowntime(): boolean {
    return this.#machine.rules.version >= RULES_V10;
  }

  #advance({ time, date }: CheckedPosition): void {
    for (const minHold of this.#minHolds) {
      minHold.left_ms -= minHold.isOnTimeline ? date - this.#date : time - this.#time;
      const { hold, lock } = minHold;
      if (hold === undefined || !minHold.isHeld) continue;
      if (hold.revokedAt > 0) minHold.left_ms = Math.min(minHold.left_ms, hold.revokedAt - time);
      minHold.isHeld = this.#state.holdOf(hold.owner.session, hold.owner.number, lock) === hold;
      if (!minHold.isHeld) minHold.isOnTimeline = this.#countsDowntime;
    }
    [this.#time, this.#date] = [time, date];
  }

  #checkEnd({ name, minHoldMode, minHoldRest }: LockRecord): void {
    const late_ms = this.#date - (this.#latestEnds.get(name) ?? 0);
    if ((minHoldMode > 0 || minHoldRest !== undefined) && late_ms >= 0)
      throw new InvariantViolation(`${name} is still unavailable ${late_ms} ms after its last minimum hold`);
  }

  #checkGrant(name: string, granted: HoldRecord): void {
    for (const { lock, hold, requestedMode, left_ms } of this.#minHolds)
      if (lock === name && hold !== granted && modesConflict(hold?.mode ?? requestedMode, granted.mode))
        throw new InvariantViolation(`${name} was granted ${left_ms} ms before the end of a minimum hold`);
  }

  #recordCommand(command: LaneCommand, at: LogPosition): void {
    const { session, lane, hasSucceeded } = command;
    const acquire = argumentOf('lock.acquire', command);
    if (acquire?.min_hold_ms && this.#state.requests.get([session, lane]))
      this.#waiting.set(`${session}/${lane}`, acquire);
    if (!hasSucceeded) return;
    if (acquire !== undefined) this.#recordGrant(session, acquire, at);
    const lease = argumentOf('lease.acquire', command);
    if (lease !== undefined && this.#state.holdOf(LEASE_SESSION, at.index, lease.lock))
      this.#recordGrant(LEASE_SESSION, { ...lease, owner: at.index, locks: [[lease.lock, lease.mode]] }, at);
    const revoke = argumentOf('lock.revoke', command);
    const release = argumentOf('lock.release', command) ?? argumentOf('lease.release', command);
    for (const minHold of this.#minHolds) {
      if (minHold.lock === revoke?.lock) minHold.left_ms = Math.min(minHold.left_ms, revoke.after_ms);
      if (minHold.lock !== release?.lock || !release.unused) continue;
      const number = 'owner' in release ? release.owner : release.number;
      if ((minHold.hold?.owner.number ?? number) === number) minHold.left_ms = 0;
    }
  }

  #recordGrant(
    session: number,
    { owner, locks, min_hold_ms }: Pick<FieldsOf<'lock.acquire'>, 'owner' | 'locks' | 'min_hold_ms'>,
    { time }: LogPosition,
  ): void {
    for (const [lock, requestedMode] of locks) {
      const hold = this.#state.holdOf(session, owner, lock);
      const left_ms = Math.min(min_hold_ms, (hold?.revokedAt || Number.POSITIVE_INFINITY) - time);
      const isOnTimeline = this.#countsDowntime;
      this.#minHolds.push({ lock, hold, requestedMode, left_ms, isHeld: hold !== undefined, isOnTimeline });
      const end = isOnTimeline ? this.#date + min_hold_ms : Number.POSITIVE_INFINITY;
      if (min_hold_ms > 0) this.#latestEnds.set(lock, Math.max(this.#latestEnds.get(lock) ?? 0, end));
    }
  }
}

function argumentOf<N extends OperationName>(name: N, { operation, body }: LaneCommand) {
  return operation === OPERATIONS[name].number ? readArgument(name, body) : undefined;
}
