/** Lock metrics since this process started. The state machine's behaviour never depends on them. */
import type { DeadlockSummary } from '../../../protocol/schema/deadlock-text.js';
import type { Deadlock } from '../../../protocol/schema/node-state.js';
import { Histogram } from '../../../protocol/util/histogram.js';
import { ContentionTracker } from './contention.js';
import { LostHoldLog } from './lost-holds.js';
import type { HoldRecord, LockRequest } from './model.js';
import type { Mode } from './modes.js';

/** The result of a lock request, for metrics. `granted`: without waiting. `waited`: granted after a wait. */
export type AcquireResult = 'granted' | 'waited' | 'would_block' | 'timeout' | 'deadlock' | 'refused';

export const ACQUIRE_RESULTS: readonly AcquireResult[] = [
  'granted',
  'waited',
  'would_block',
  'timeout',
  'deadlock',
  'refused',
];

const RECENT_DEADLOCKS_MAX = 4;

export class LockCounts {
  deadlocks = 0;
  timeouts = 0;
  revokedHolds = 0;
  expiredHolds = 0;
  holdsLostWithSession = 0;
  grantChecks = 0;
  deadlockSearchSteps = 0;
  /** Wait times of lock requests, whether granted or not, in cluster time. Reported in seconds. */
  readonly waitTimes = new Histogram(1000);
  readonly holdTimes = new Histogram(1000);
  readonly contention = new ContentionTracker();
  /** The latest deadlocks, oldest first, for the node's status. */
  readonly recentDeadlocks: Deadlock[] = [];
  readonly lostHolds = new LostHoldLog();
  readonly #acquiresByResult = new Map<AcquireResult, Record<Mode, number>>(
    ACQUIRE_RESULTS.map((result) => [result, { 1: 0, 2: 0, 3: 0 }]),
  );

  acquireCount(mode: Mode, result: AcquireResult): number {
    return this.#acquiresByResult.get(result)?.[mode] ?? 0;
  }

  /** Counts `result` once for each lock in the request. */
  recordAcquire({ items }: LockRequest, result: AcquireResult): void {
    const byMode = this.#acquiresByResult.get(result);
    if (byMode !== undefined) for (const { mode } of items) byMode[mode]++;
  }

  recordDeadlock(index: number, summary: DeadlockSummary): void {
    const count = (this.recentDeadlocks.at(-1)?.count ?? 0) + 1;
    if (this.recentDeadlocks.push({ count, index, ...summary }) > RECENT_DEADLOCKS_MAX) this.recentDeadlocks.shift();
  }

  recordWait({ items, requestedAt }: LockRequest, time: number): void {
    this.waitTimes.record(time - requestedAt);
    for (const { lock, alreadyHeld } of items)
      if (!alreadyHeld) this.contention.recordWait(lock.name, time - requestedAt);
  }

  /** Clears the statistics that name locks. */
  clearNames(): void {
    this.contention.clear();
    this.recentDeadlocks.length = 0;
    this.lostHolds.latest.length = 0;
  }

  recordHold({ grantedAt }: HoldRecord, time: number): void {
    this.holdTimes.record(time - grantedAt);
  }
}
