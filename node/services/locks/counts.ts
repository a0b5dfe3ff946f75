/** Counters of the locks since this process began, for metrics. No decision depends on them. */
import { Histogram } from '../../../protocol/histogram.js';
import { ContentionTracker } from './contention.js';
import type { Mode } from './modes.js';
import type { Hold, LockRequest } from './rows.js';

/** How an acquire ended: granted at once, granted after a wait, or not granted. */
export type AcquireResult = 'granted' | 'waited' | 'would_block' | 'timeout' | 'deadlock' | 'refused';

export const ACQUIRE_RESULTS: readonly AcquireResult[] = [
  'granted',
  'waited',
  'would_block',
  'timeout',
  'deadlock',
  'refused',
];

export class LockCounts {
  /** Requests that failed because of a deadlock. */
  deadlocks = 0;
  /** Requests that waited until their deadline. */
  timeouts = 0;
  /** Holds that were revoked. */
  revokedHolds = 0;
  /** Holds that ended because of their own time limit. */
  expiredHolds = 0;
  /** Holds that ended with their sessions. */
  holdsLostWithSession = 0;
  /** Checks whether a request in a queue can be served. */
  grantChecks = 0;
  /** Steps of searches for deadlocks. */
  deadlockSearchSteps = 0;
  /** Waiting times of requests, however the wait ended; cluster time, reported in seconds. */
  readonly waitTimes = new Histogram(1000);
  /** Durations of holds, however they ended. */
  readonly holdTimes = new Histogram(1000);
  readonly contention = new ContentionTracker();
  readonly #acquires = new Map<AcquireResult, Record<Mode, number>>(
    ACQUIRE_RESULTS.map((result) => [result, { 1: 0, 2: 0, 3: 0 }]),
  );

  /** Locks that were requested in that mode, with that result. */
  acquireCount(mode: Mode, result: AcquireResult): number {
    return this.#acquires.get(result)?.[mode] ?? 0;
  }

  /** Counts a result once for each lock of the request. */
  recordAcquire({ items }: LockRequest, result: AcquireResult): void {
    const byMode = this.#acquires.get(result);
    if (byMode !== undefined) for (const { mode } of items) byMode[mode]++;
  }

  /** A request has left its queues. */
  recordWait({ items, requestedAt }: LockRequest, time: number): void {
    this.waitTimes.record(time - requestedAt);
    for (const { lock, alreadyHeld } of items)
      if (!alreadyHeld) this.contention.recordWait(lock.name, time - requestedAt);
  }

  /** A hold has ended. */
  recordHold({ grantedAt }: Hold, time: number): void {
    this.holdTimes.record(time - grantedAt);
  }
}
