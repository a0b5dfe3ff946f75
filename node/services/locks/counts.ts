/** Counters of the locks since this process began, for metrics. No decision depends on them. */
import { Histogram } from '../../../protocol/histogram.js';
import { Contention } from './contention.js';
import type { Mode } from './modes.js';
import type { Hold, Request } from './rows.js';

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
  revoked = 0;
  /** Holds that ended because of their own time limit. */
  heldTooLong = 0;
  /** Holds that ended with their sessions. */
  holdersLost = 0;
  /** Checks whether a request in a queue can be served. */
  looked = 0;
  /** Steps of searches for deadlocks. */
  searched = 0;
  /** Waiting times of requests, however the wait ended; cluster time, reported in seconds. */
  readonly waits = new Histogram(1000);
  /** Durations of holds, however they ended. */
  readonly holds = new Histogram(1000);
  readonly contention = new Contention();
  readonly #acquires = new Map<AcquireResult, Record<Mode, number>>(
    ACQUIRE_RESULTS.map((result) => [result, { 1: 0, 2: 0, 3: 0 }]),
  );

  /** Locks that were requested in that mode, with that result. */
  acquiresIn(mode: Mode, result: AcquireResult): number {
    return this.#acquires.get(result)?.[mode] ?? 0;
  }

  /** Counts a result once for each lock of the request. */
  acquired({ items }: Request, result: AcquireResult): void {
    const byMode = this.#acquires.get(result);
    if (byMode !== undefined) for (const { mode } of items) byMode[mode]++;
  }

  /** A request has left its queues. */
  waited({ items, since }: Request, time: number): void {
    this.waits.record(time - since);
    for (const { lock, covered } of items) if (!covered) this.contention.waited(lock.name, time - since);
  }

  /** A hold has ended. */
  held({ since }: Hold, time: number): void {
    this.holds.record(time - since);
  }
}
