/**
 * Stores the `rate` of each queue, and enforces those whose period is one second, in cluster time. `QueueThrottles`
 * enforces other periods. Pacing spreads deliveries evenly, and allows a burst of a tenth of the rate so that a worker
 * with a long round trip can keep up. Pacing alone would allow 110 % of the rate in one second, so under `RULES_V4` a
 * sliding window also caps the deliveries in any second.
 */

import { list, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { RULES_V4 } from '../../../engine/rules.js';
import type { Effects, Instant } from '../../../engine/service.js';
import { plainRow, type RowCodec, recordRow } from '../../../engine/tables/stored-table.js';
import { createIndex, lowestKeyElement, type SortedIndex, type Table } from '../../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';
import {
  countDeliveriesAt,
  type RateWindow,
  WINDOW_SLOTS_MAX,
  windowFullUntil,
  withDelivery,
  withSkippedTime,
} from './rate-window.js';

const SECOND_US = 1_000_000;
/** How long before its paced time a message can be delivered, in µs. */
const BURST_ALLOWANCE_US = SECOND_US / 10;

interface RateState {
  /** The rate limit in deliveries per period. */
  readonly rate: number;
  /** The paced time of the next delivery, in µs of cluster time. A full sliding window postpones it. */
  readonly next_us: number;
}

const RATE_ROW: RowCodec<unknown, RateState> = { ...recordRow({ rate: u32, next_us: u53 }), since: 4 };
const WINDOW_ROW: RowCodec<unknown, RateWindow> = { ...plainRow(list(tuple(u53, u32), WINDOW_SLOTS_MAX)), since: 5 };
const compareThrottleKeys = tupleKey('number', 'string').compare;

export class RateLimiter implements JobFeature {
  readonly #table: Table<string, RateState>;
  /** The sliding window of each rate-limited queue. Empty before `RULES_V4`. */
  readonly #windowByQueue: Table<string, RateWindow>;
  /**
   * Derived index of (time in ms at which the queue can deliver again, queue). It must contain exactly the queues whose
   * time is after the last log entry, or this replica would serve a queue that other replicas do not.
   */
  readonly #throttledQueues: SortedIndex<readonly [number, string], null> = createIndex(compareThrottleKeys);

  constructor(tables: Tables) {
    this.#table = tables.open('queues.rates', stringKey, RATE_ROW);
    this.#windowByQueue = tables.open('queues.rates.windows', stringKey, WINDOW_ROW);
  }

  /** Rebuilds the index of throttled queues. `time` is the cluster time of the last applied log entry, in ms. */
  onRestored(time: number): void {
    for (const [queue, { next_us }] of this.#table.scan())
      if (earliestDeliveryTime(next_us) > time) this.#throttledQueues.put([earliestDeliveryTime(next_us), queue], null);
  }

  get size(): number {
    return this.#table.size;
  }

  /** Returns the queue's rate limit in deliveries per period, or 0 if it has none. */
  rateOf(queue: string): number {
    return this.#table.size === 0 ? 0 : (this.#table.get(queue)?.rate ?? 0);
  }

  *limitedQueues(): IterableIterator<string> {
    for (const [queue] of this.#table.scan()) yield queue;
  }

  /** Sets the queue's rate limit in deliveries per period. 0 removes the limit. */
  set(queue: string, rate: number, time: number, rules: number): void {
    const previous = this.#table.get(queue);
    if (previous !== undefined) this.#throttledQueues.delete([earliestDeliveryTime(previous.next_us), queue]);
    const next_us = previous?.next_us ?? 0;
    if (rate === 0) {
      this.#table.delete(queue);
      this.#windowByQueue.delete(queue);
    } else if (rules < RULES_V4) this.#put(queue, { rate, next_us }, time);
    else {
      // A higher rate applies immediately. Deliveries under the previous rate count against the new rate.
      const paced = Math.min(next_us, time * 1000 + BURST_ALLOWANCE_US + intervalOf(rate));
      this.#put(queue, { rate, next_us: nextPacedTime(paced, this.#windowByQueue.get(queue) ?? [], rate, time) }, time);
    }
  }

  allowedDeliveries(queue: string, time: number): number {
    const state = this.#table.size === 0 ? undefined : this.#table.get(queue);
    if (state === undefined) return Number.POSITIVE_INFINITY;
    const now_us = time * 1000;
    const allowance_us = now_us + BURST_ALLOWANCE_US - Math.max(state.next_us, now_us);
    if (allowance_us < 0) return 0;
    const paced = Math.floor(allowance_us / (SECOND_US / state.rate)) + 1;
    const window = this.#windowByQueue.get(queue);
    return window === undefined ? paced : Math.min(paced, state.rate - countDeliveriesAt(window, time));
  }

  /** Returns the time in ms until the queue's limit per second allows a delivery. */
  delayOf(queue: string, time: number): number {
    return Math.max(0, earliestDeliveryTime(this.#table.get(queue)?.next_us ?? 0) - time);
  }

  recordDelivery(queue: string, time: number, rules: number): void {
    const state = this.#table.size === 0 ? undefined : this.#table.get(queue);
    if (state === undefined) return;
    this.#throttledQueues.delete([earliestDeliveryTime(state.next_us), queue]);
    const { rate } = state;
    const paced_us = Math.max(state.next_us, time * 1000);
    if (rules < RULES_V4) {
      this.#put(queue, { rate, next_us: paced_us + Math.ceil(SECOND_US / rate) }, time);
      return;
    }
    const window = withDelivery(this.#windowByQueue.get(queue) ?? [], time);
    this.#windowByQueue.put(queue, window);
    this.#put(queue, { rate, next_us: nextPacedTime(paced_us + intervalOf(rate), window, rate, time) }, time);
  }

  /** Makes all deliveries `ms` older. Returns the queues that were throttled. */
  skip(ms: number, time: number): string[] {
    const throttled = Array.from(this.#throttledQueues.scan(), ([[, queue]]) => queue);
    for (const [queue, { rate, next_us }] of [...this.#table.scan()]) {
      this.#throttledQueues.delete([earliestDeliveryTime(next_us), queue]);
      const window = this.#windowByQueue.get(queue);
      if (window !== undefined) this.#windowByQueue.put(queue, withSkippedTime(window, ms));
      this.#put(queue, { rate, next_us: Math.max(0, next_us - ms * 1000) }, time);
    }
    return throttled;
  }

  /** Serves the throttled queues that can deliver again. */
  advance({ time }: Instant, _effects: Effects, serveWaiters: ServeWaiters): void {
    while (this.deadline() <= time) {
      const [key] = this.#throttledQueues.first() as [readonly [number, string], null];
      const [, queue] = key;
      this.#throttledQueues.delete(key);
      serveWaiters(queue);
    }
  }

  /** The cluster time in ms at which the next throttled queue can deliver again, or Infinity. */
  deadline(): number {
    return lowestKeyElement(this.#throttledQueues);
  }

  #put(queue: string, state: RateState, time: number): void {
    this.#table.put(queue, state);
    if (earliestDeliveryTime(state.next_us) > time)
      this.#throttledQueues.put([earliestDeliveryTime(state.next_us), queue], null);
  }
}

/** The interval between two paced deliveries, in µs. Rounded down, because the sliding window enforces the limit. */
function intervalOf(rate: number): number {
  return Math.floor(SECOND_US / rate);
}

/**
 * Returns the next paced time in µs: `paced`, or later if the window is full, so that the queue wakes exactly when the
 * window has capacity. No burst allowance builds up during that wait, or the first burst would repeat every second.
 */
function nextPacedTime(paced: number, window: RateWindow, rate: number, time: number): number {
  const until = windowFullUntil(window, rate);
  return until > time ? Math.max(paced, until * 1000 + BURST_ALLOWANCE_US) : paced;
}

/** Converts a paced time in µs to the earliest time in ms at which that delivery is allowed. */
function earliestDeliveryTime(next_us: number): number {
  return Math.max(0, Math.ceil((next_us - BURST_ALLOWANCE_US) / 1000));
}
