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
import { countAt, fullUntil, type RateWindow, SLOTS_MAX, withDelivery } from './rate-window.js';

const SECOND_US = 1_000_000;
/** So long before its turn a message may go out, µs. */
const EARLY_US = SECOND_US / 10;

interface Rate {
  /** Messages a second. */
  readonly rate: number;
  /** When the next delivery has its turn, µs of cluster time. A full window postpones the turn. */
  readonly next: number;
}

const ROW = tuple(u32, u53);
const RATE_ROW: RowCodec<unknown, Rate> = {
  since: 4,
  pack: ({ rate, next }) => [rate, next],
  unpack(packed) {
    const [rate, next] = ROW.check(packed);
    return { rate, next };
  },
};
const WINDOW_ROW: RowCodec<unknown, RateWindow> = { ...plainRow(list(tuple(u53, u32), SLOTS_MAX)), since: 5 };
const BY_TIME = tupleKey('number', 'string').compare;

export class Rates {
  readonly #table: Table<string, Rate>;
  /** Empty before the switch. */
  readonly #windows: Table<string, RateWindow>;
  /**
   * Derived from the rows: (time at which the queue may deliver again in ms, queue), for exactly those queues for which
   * that time is later than the last entry. An additional item would make this replica serve a queue that others do not.
   */
  readonly #held: SortedIndex<readonly [number, string], null> = createIndex(BY_TIME);

  constructor(tables: Tables) {
    this.#table = tables.open('queues.rates', stringKey, RATE_ROW);
    this.#windows = tables.open('queues.rates.windows', stringKey, WINDOW_ROW);
  }

  /** `time`: cluster time of the last entry, ms. */
  restored(time: number): void {
    for (const [queue, { next }] of this.#table.scan())
      if (opens(next) > time) this.#held.put([opens(next), queue], null);
  }

  get size(): number {
    return this.#table.size;
  }

  /** Messages a second; 0: no limit. */
  of(queue: string): number {
    return this.#table.size === 0 ? 0 : (this.#table.get(queue)?.rate ?? 0);
  }

  /** The queues that have a rate limit, by name. */
  *names(): IterableIterator<string> {
    for (const [queue] of this.#table.scan()) yield queue;
  }

  /** Sets how many a second; 0 for any number. */
  set(queue: string, rate: number, time: number, rules: number): void {
    const before = this.#table.get(queue);
    if (before !== undefined) this.#held.delete([opens(before.next), queue]);
    const next = before?.next ?? 0;
    if (rate === 0) {
      this.#table.delete(queue);
      this.#windows.delete(queue);
    } else if (rules < RULES_V4) this.#put(queue, { rate, next }, time);
    else {
      // A higher rate applies at once. Deliveries under the previous rate count against the new one.
      const paced = Math.min(next, time * 1000 + EARLY_US + intervalOf(rate));
      this.#put(queue, { rate, next: turnOf(paced, this.#windows.get(queue) ?? [], rate, time) }, time);
    }
  }

  /** How many messages of a queue may be given out now. */
  free(queue: string, time: number): number {
    const known = this.#table.size === 0 ? undefined : this.#table.get(queue);
    if (known === undefined) return Number.POSITIVE_INFINITY;
    const now = time * 1000;
    const left = now + EARLY_US - Math.max(known.next, now);
    if (left < 0) return 0;
    const paced = Math.floor(left / (SECOND_US / known.rate)) + 1;
    const window = this.#windows.get(queue);
    return window === undefined ? paced : Math.min(paced, known.rate - countAt(window, time));
  }

  /** One was given out. */
  take(queue: string, time: number, rules: number): void {
    const known = this.#table.size === 0 ? undefined : this.#table.get(queue);
    if (known === undefined) return;
    this.#held.delete([opens(known.next), queue]);
    const { rate } = known;
    const turn = Math.max(known.next, time * 1000);
    if (rules < RULES_V4) {
      this.#put(queue, { rate, next: turn + Math.ceil(SECOND_US / rate) }, time);
      return;
    }
    const window = withDelivery(this.#windows.get(queue) ?? [], time);
    this.#windows.put(queue, window);
    this.#put(queue, { rate, next: turnOf(turn + intervalOf(rate), window, rate, time) }, time);
  }

  /** The next queue that may give out more again, once. */
  shift(time: number): string | undefined {
    const [first] = this.#held.first() ?? [];
    if (first === undefined) return undefined;
    const [opensAt, queue] = first;
    if (opensAt > time) return undefined;
    this.#held.delete(first);
    return queue;
  }

  /** When a queue may give out more, counted ms, or Infinity. */
  deadline(): number {
    return earliest(this.#held);
  }

  #put(queue: string, rate: Rate, time: number): void {
    this.#table.put(queue, rate);
    if (opens(rate.next) > time) this.#held.put([opens(rate.next), queue], null);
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
function turnOf(paced: number, window: RateWindow, rate: number, time: number): number {
  const until = fullUntil(window, rate);
  return until > time ? Math.max(paced, until * 1000 + EARLY_US) : paced;
}

/** When a message may go out whose turn is then, ms. */
function opens(next: number): number {
  return Math.max(0, Math.ceil((next - EARLY_US) / 1000));
}
