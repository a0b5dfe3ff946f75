/**
 * Rate limits of queues, in cluster time. Pacing spreads deliveries evenly, and allows a burst of a tenth of the rate
 * so that a worker with a long round trip can keep up. Pacing alone would allow 110 % of the rate in one second, so
 * after the switch a sliding window (rate-window.ts) also caps the deliveries in any second.
 */

import { list, tuple, u32, u53 } from '../../../protocol/fields.js';
import { stringKey, tupleKey } from '../keys.js';
import { RULES_V4 } from '../rules.js';
import { plainRow, type RowCodec } from '../stored-table.js';
import { createIndex, earliest, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { countDeliveriesAt, type RateWindow, WINDOW_SLOTS_MAX, windowFullUntil, withDelivery } from './rate-window.js';

const SECOND_US = 1_000_000;
/** So long before its turn a message may go out, µs. */
const BURST_ALLOWANCE_US = SECOND_US / 10;

interface RateState {
  /** Messages a second. */
  readonly rate: number;
  /** When the next delivery has its turn, µs of cluster time. A full window postpones the turn. */
  readonly next_us: number;
}

const RATE_FIELDS = tuple(u32, u53);
const RATE_ROW: RowCodec<unknown, RateState> = {
  since: 4,
  pack: ({ rate, next_us }) => [rate, next_us],
  unpack(packed) {
    const [rate, next_us] = RATE_FIELDS.check(packed);
    return { rate, next_us };
  },
};
const WINDOW_ROW: RowCodec<unknown, RateWindow> = { ...plainRow(list(tuple(u53, u32), WINDOW_SLOTS_MAX)), since: 5 };
const compareThrottleKeys = tupleKey('number', 'string').compare;

export class RateLimiter {
  readonly #table: Table<string, RateState>;
  /** Empty before the switch. */
  readonly #windows: Table<string, RateWindow>;
  /**
   * Derived from the rows: (time at which the queue may deliver again in ms, queue), for exactly those queues for which
   * that time is later than the last entry. An additional item would make this replica serve a queue that others do not.
   */
  readonly #throttled: SortedIndex<readonly [number, string], null> = createIndex(compareThrottleKeys);

  constructor(tables: Tables) {
    this.#table = tables.open('queues.rates', stringKey, RATE_ROW);
    this.#windows = tables.open('queues.rates.windows', stringKey, WINDOW_ROW);
  }

  /** `time`: cluster time of the last entry, ms. */
  restored(time: number): void {
    for (const [queue, { next_us }] of this.#table.scan())
      if (earliestDeliveryTime(next_us) > time) this.#throttled.put([earliestDeliveryTime(next_us), queue], null);
  }

  get size(): number {
    return this.#table.size;
  }

  /** Messages a second; 0: no limit. */
  rateOf(queue: string): number {
    return this.#table.size === 0 ? 0 : (this.#table.get(queue)?.rate ?? 0);
  }

  /** The queues that have a rate limit, by name. */
  *limitedQueues(): IterableIterator<string> {
    for (const [queue] of this.#table.scan()) yield queue;
  }

  /** Sets how many a second; 0 for any number. */
  set(queue: string, rate: number, time: number, rules: number): void {
    const previous = this.#table.get(queue);
    if (previous !== undefined) this.#throttled.delete([earliestDeliveryTime(previous.next_us), queue]);
    const next_us = previous?.next_us ?? 0;
    if (rate === 0) {
      this.#table.delete(queue);
      this.#windows.delete(queue);
    } else if (rules < RULES_V4) this.#put(queue, { rate, next_us }, time);
    else {
      // A higher rate applies at once. Deliveries under the previous rate count against the new one.
      const paced = Math.min(next_us, time * 1000 + BURST_ALLOWANCE_US + intervalOf(rate));
      this.#put(queue, { rate, next_us: nextPacedTime(paced, this.#windows.get(queue) ?? [], rate, time) }, time);
    }
  }

  /** How many messages of a queue may be given out now. */
  allowedDeliveries(queue: string, time: number): number {
    const state = this.#table.size === 0 ? undefined : this.#table.get(queue);
    if (state === undefined) return Number.POSITIVE_INFINITY;
    const now_us = time * 1000;
    const allowance_us = now_us + BURST_ALLOWANCE_US - Math.max(state.next_us, now_us);
    if (allowance_us < 0) return 0;
    const paced = Math.floor(allowance_us / (SECOND_US / state.rate)) + 1;
    const window = this.#windows.get(queue);
    return window === undefined ? paced : Math.min(paced, state.rate - countDeliveriesAt(window, time));
  }

  /** One was given out. */
  recordDelivery(queue: string, time: number, rules: number): void {
    const state = this.#table.size === 0 ? undefined : this.#table.get(queue);
    if (state === undefined) return;
    this.#throttled.delete([earliestDeliveryTime(state.next_us), queue]);
    const { rate } = state;
    const paced_us = Math.max(state.next_us, time * 1000);
    if (rules < RULES_V4) {
      this.#put(queue, { rate, next_us: paced_us + Math.ceil(SECOND_US / rate) }, time);
      return;
    }
    const window = withDelivery(this.#windows.get(queue) ?? [], time);
    this.#windows.put(queue, window);
    this.#put(queue, { rate, next_us: nextPacedTime(paced_us + intervalOf(rate), window, rate, time) }, time);
  }

  /** The next queue that may give out more again, once. */
  shiftUnthrottled(time: number): string | undefined {
    const [first] = this.#throttled.first() ?? [];
    if (first === undefined) return undefined;
    const [allowedAt, queue] = first;
    if (allowedAt > time) return undefined;
    this.#throttled.delete(first);
    return queue;
  }

  /** When a queue may give out more, counted ms, or Infinity. */
  deadline(): number {
    return earliest(this.#throttled);
  }

  #put(queue: string, state: RateState, time: number): void {
    this.#table.put(queue, state);
    if (earliestDeliveryTime(state.next_us) > time)
      this.#throttled.put([earliestDeliveryTime(state.next_us), queue], null);
  }
}

/** The time between two turns, µs. Rounded down, because the window enforces the limit. */
function intervalOf(rate: number): number {
  return Math.floor(SECOND_US / rate);
}

/**
 * The next turn, µs: `paced`, or later if the window is full. `opens` is then the time at which the window has room,
 * so `held` wakes the queue. No burst builds up meanwhile, or the first burst would repeat every second.
 */
function nextPacedTime(paced: number, window: RateWindow, rate: number, time: number): number {
  const until = windowFullUntil(window, rate);
  return until > time ? Math.max(paced, until * 1000 + BURST_ALLOWANCE_US) : paced;
}

/** When a message may go out whose turn is then, ms. */
function earliestDeliveryTime(next_us: number): number {
  return Math.max(0, Math.ceil((next_us - BURST_ALLOWANCE_US) / 1000));
}
