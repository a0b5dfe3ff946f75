/** Records the lock and semaphore histories that clients observed, and checks that they are linearizable. */
import type { Cluster } from '../../../protocol/client/types.js';
import type { LockKind, NamedLock } from '../seeds/seed-config.js';
import { checkLinearizable, type LinearizabilityResult } from './history/check.js';
import { groupByKey, type HistoryPoint, HistoryRecorder } from './history/history.js';
import type { HoldInput, HoldOperation, HoldOutput } from './history/holds.js';
import { multiModeLockModel } from './history/lock-modes.js';
import type { SequentialModel } from './history/model.js';
import {
  fencedMutexModel,
  ownerAwareMutexModel,
  reentrantFencedMutexModel,
  reentrantMutexModel,
} from './history/mutex.js';
import { createSemaphoreModel, type PermitsInput, type PermitsOutput } from './history/semaphore.js';
import { InvariantViolation } from './invariant-violation.js';

/** Maximum nesting depth of an owner's acquires of one lock. */
export const NESTING_DEPTH_MAX = 3;
/** Name of the workload's only semaphore. */
export const SEMAPHORE_NAME = 'gate';
export const PERMIT_LIMIT = 2;

type HistoryCheck = (history: readonly HoldOperation[]) => LinearizabilityResult<HoldInput, HoldOutput>;

/** The models against which a lock's history must be linearizable, by kind of lock. */
const CHECKS_BY_KIND: Readonly<Record<LockKind, readonly HistoryCheck[]>> = {
  plain: [
    createHistoryCheck(ownerAwareMutexModel),
    createHistoryCheck(fencedMutexModel),
    createHistoryCheck(multiModeLockModel),
  ],
  nested: [
    createHistoryCheck(reentrantMutexModel(NESTING_DEPTH_MAX)),
    createHistoryCheck(reentrantFencedMutexModel(NESTING_DEPTH_MAX)),
    createHistoryCheck(multiModeLockModel),
  ],
  mixed: [createHistoryCheck(multiModeLockModel)],
};

export class LockHistories {
  readonly holds = new HistoryRecorder<HoldInput, HoldOutput>();
  readonly permits = new HistoryRecorder<PermitsInput, PermitsOutput>();
  /** The last moment at which each client knew that its session was open. */
  readonly #lastKnownOpen = new Map<string, { holds: HistoryPoint; permits: HistoryPoint }>();

  /** Records that the client knows its session to be open at this moment, if it is. */
  onClientActivity({ clientId, session }: Cluster, now: number): void {
    if (session.state !== 'open') return;
    this.#lastKnownOpen.set(clientId, { holds: this.holds.moment(now), permits: this.permits.moment(now) });
  }

  /**
   * Records that an owner's hold on a lock may have ended at any time since `since`. Default: since the client last
   * knew that its session was open.
   */
  recordHoldEnd(client: string, lock: string, owner: string, since?: HistoryPoint): void {
    const moment = since ?? this.#lastKnownOpen.get(client)?.holds;
    if (moment !== undefined) this.holds.recordUnknownSince(moment, client, lock, { op: 'end', owner });
  }

  /**
   * Records that an owner's permits may have been released at any time since `since`. Default: since the client last
   * knew that its session was open.
   */
  recordPermitsEnd(client: string, owner: string, since?: HistoryPoint): void {
    const moment = since ?? this.#lastKnownOpen.get(client)?.permits;
    if (moment !== undefined) this.permits.recordUnknownSince(moment, client, SEMAPHORE_NAME, { op: 'end', owner });
  }

  /** Checks that the history of each lock and of the semaphore is linearizable. @throws InvariantViolation */
  check(locks: readonly NamedLock[]): void {
    const byLock = groupByKey(this.holds.history(), ({ object }) => object);
    for (const { name, kind } of locks)
      for (const check of CHECKS_BY_KIND[kind]) assertLinearizable(check(byLock.get(name) ?? []));
    assertLinearizable(checkLinearizable(createSemaphoreModel(PERMIT_LIMIT), this.permits.history()));
  }
}

function createHistoryCheck<State>(model: SequentialModel<State, HoldInput, HoldOutput>): HistoryCheck {
  return (history) => checkLinearizable(model, history);
}

function assertLinearizable({
  verdict,
  explanation,
}: {
  readonly verdict: string;
  readonly explanation: string;
}): void {
  if (verdict !== 'ok') throw new InvariantViolation(`Linearizable: ${explanation}`);
}
