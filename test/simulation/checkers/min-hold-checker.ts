/** Checks that no lock is granted during a minimum hold. The minimum holds are derived from the log's commands. */
import { readArgument } from '../../../node/engine/fast-codec.js';
import type { LogPosition } from '../../../node/engine/service.js';
import type { HoldRecord } from '../../../node/services/locks/model.js';
import type { LockTables } from '../../../node/services/locks/state.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import { type FieldsOf, OPERATIONS, type OperationName } from '../../../protocol/schema/operations.js';
import { LEASE_SESSION } from '../../../protocol/schema/services/locks.js';
import { modesConflict } from '../../support/services/lock-model-types.js';
import { InvariantViolation } from './invariant-violation.js';
import type { LaneCommand } from './lane-model.js';

interface MinHold {
  readonly lock: string;
  /** Undefined if the hold ended in the log entry that granted it. */
  readonly hold: HoldRecord | undefined;
  readonly requestedMode: number;
  until: number;
}

export class MinHoldChecker {
  readonly #state: LockTables;
  /** The acquires with a minimum hold that are waiting, by 'session/sequence number'. */
  readonly #waiting = new Map<string, FieldsOf<'lock.acquire'>>();
  readonly #checkedModes = new WeakMap<HoldRecord, number>();
  #minHolds: MinHold[] = [];

  constructor(state: LockTables) {
    this.#state = state;
  }

  /** @throws InvariantViolation */
  onApplied(commands: readonly LaneCommand[], at: LogPosition, { settled }: ApplyResult): void {
    for (const { session, lane, outcome } of settled) {
      const request = this.#waiting.get(`${session}/${lane}`);
      if (request !== undefined && outcome.form === 'result') this.#recordGrant(session, request, at);
      this.#waiting.delete(`${session}/${lane}`);
    }
    for (const command of commands) this.#recordCommand(command, at);
    this.#minHolds = this.#minHolds.filter(({ until }) => until > at.time);
    for (const [name, { holds }] of this.#state.locks.scan())
      for (const hold of holds) {
        if (hold.mode > (this.#checkedModes.get(hold) ?? 0)) this.#checkGrant(name, hold, at);
        this.#checkedModes.set(hold, hold.mode);
      }
  }

  #checkGrant(name: string, granted: HoldRecord, { time }: LogPosition): void {
    for (const { lock, hold, requestedMode, until } of this.#minHolds)
      if (lock === name && hold !== granted && modesConflict(hold?.mode ?? requestedMode, granted.mode))
        throw new InvariantViolation(`${name} was granted ${until - time} ms before the end of a minimum hold`);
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
      if (minHold.lock === revoke?.lock) minHold.until = Math.min(minHold.until, at.time + revoke.after_ms);
      if (minHold.lock !== release?.lock || !release.unused) continue;
      const number = 'owner' in release ? release.owner : release.number;
      if ((minHold.hold?.owner.number ?? number) === number) minHold.until = 0;
    }
  }

  #recordGrant(
    session: number,
    { owner, locks, min_hold_ms }: Pick<FieldsOf<'lock.acquire'>, 'owner' | 'locks' | 'min_hold_ms'>,
    { time }: LogPosition,
  ): void {
    for (const [lock, requestedMode] of locks) {
      const hold = this.#state.holdOf(session, owner, lock);
      const until = Math.min(time + min_hold_ms, hold?.revokedAt || Number.POSITIVE_INFINITY);
      this.#minHolds.push({ lock, hold, requestedMode, until });
    }
  }
}

function argumentOf<N extends OperationName>(name: N, { operation, body }: LaneCommand) {
  return operation === OPERATIONS[name].number ? readArgument(name, body) : undefined;
}
