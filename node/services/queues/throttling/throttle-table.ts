/**
 * Stores what currently throttles queues or message groups: recent deliveries and timed pauses. All times are on the
 * replicated wall clock (`Instant.date`), because the service that a limit protects also counts cluster downtime. A row
 * has one timer, and is deleted once its pause has ended and none of its deliveries counts any more.
 */

import { list, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import type { PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement, type SortedIndex } from '../../../engine/tables/table.js';
import { type KeyCodec, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import {
  type RateWindow,
  WINDOW_SLOTS_MAX,
  windowFullUntil,
  windowShapeOf,
  withDelivery,
  withoutExpiredSlots,
} from './rate-window.js';

export interface RateLimit {
  /** Maximum deliveries per period. 0: no limit. */
  readonly rate: number;
  readonly period_ms: number;
}

export interface Throttle {
  readonly window: RateWindow;
  /** When the timed pause was last requested, and when it ends. Both are 0 if there is none. */
  readonly pausedAt: number;
  readonly pausedUntil: number;
  /** Nothing is delivered before this time, because of the pause or a full window. The timer resets it to 0. */
  readonly closedUntil: number;
  readonly timerDue: number;
  /** For a message group: when its next job would be ready without `closedUntil`, such as after a retry backoff. */
  readonly jobDue: number;
}

export const NO_THROTTLE: Throttle = {
  window: [],
  pausedAt: 0,
  pausedUntil: 0,
  closedUntil: 0,
  timerDue: 0,
  jobDue: 0,
};

/** How long a queue or message group remains throttled, in ms. */
export interface RemainingThrottle {
  readonly paused_ms: number;
  readonly rate_limited_ms: number;
}

/** (queue, message group), where the group is '' for the queue as a whole. */
export type ThrottleKey = TupleKey<readonly ['string', 'string']>;
type TimerKey = TupleKey<readonly ['number', 'string', 'string']>;
export type TableOpener = <K, V>(name: string, key: KeyCodec<K>, row: PagedRowCodec<K, V>) => SortedIndex<K, V>;

const THROTTLE_ROW: PagedRowCodec<ThrottleKey, Throttle> = {
  ...recordRow({
    window: list(tuple(u53, u32), WINDOW_SLOTS_MAX),
    pausedAt: u53,
    pausedUntil: u53,
    closedUntil: u53,
    timerDue: u53,
    jobDue: u53,
  }),
  since: 5,
  bytesOf: ([queue, group], { window }) => 240 + queue.length + group.length + 80 * window.length,
};
const TIMER_ROW: PagedRowCodec<TimerKey, number> = {
  ...numberRow,
  since: 5,
  bytesOf: ([, queue, group]) => 60 + queue.length + group.length,
};

export class ThrottleTable {
  readonly #rows: SortedIndex<ThrottleKey, Throttle>;
  readonly #timers: SortedIndex<TimerKey, number>;
  readonly #limitOf: (queue: string) => RateLimit;

  constructor(open: TableOpener, name: string, limitOf: (queue: string) => RateLimit) {
    this.#rows = open(name, tupleKey('string', 'string'), THROTTLE_ROW);
    this.#timers = open(`${name}.timers`, tupleKey('number', 'string', 'string'), TIMER_ROW);
    this.#limitOf = limitOf;
  }

  get size(): number {
    return this.#rows.size;
  }

  get(key: ThrottleKey): Throttle {
    return this.#rows.get(key) ?? NO_THROTTLE;
  }

  /** Yields the keys of the rows in ascending order, starting at `from`. */
  *keys(from?: ThrottleKey): IterableIterator<ThrottleKey> {
    for (const [key] of this.#rows.scan(from)) yield key;
  }

  remaining(key: ThrottleKey, date: number): RemainingThrottle {
    const { window, pausedUntil } = this.get(key);
    const [queue] = key;
    const { rate, period_ms } = this.#limitOf(queue);
    const fullUntil = rate === 0 ? 0 : windowFullUntil(window, rate, windowShapeOf(period_ms));
    return { paused_ms: Math.max(0, pausedUntil - date), rate_limited_ms: Math.max(0, fullUntil - date) };
  }

  recordDelivery(key: ThrottleKey, throttle: Throttle, date: number): void {
    const [queue] = key;
    const window = withDelivery(throttle.window, date, windowShapeOf(this.#limitOf(queue).period_ms));
    this.update(key, { ...throttle, window }, date);
  }

  /** Stores `throttle`, which must derive from the key's row, as it applies at `date` under the queue's settings. */
  update(key: ThrottleKey, throttle: Throttle, date: number): Throttle {
    const [queue, group] = key;
    const { rate, period_ms } = this.#limitOf(queue);
    const shape = windowShapeOf(period_ms);
    const window = rate === 0 ? [] : withoutExpiredSlots(throttle.window, date, shape);
    const [pausedAt, pausedUntil] = throttle.pausedUntil > date ? [throttle.pausedAt, throttle.pausedUntil] : [0, 0];
    const closedUntil = Math.max(pausedUntil, windowFullUntil(window, rate, shape));
    const [lastDeliveryAt] = window.at(-1) ?? [];
    const nextChange = closedUntil || (lastDeliveryAt === undefined ? 0 : lastDeliveryAt + shape.length_ms);
    // A timer that fires too early is harmless, so most deliveries need not move it.
    const timerDue = throttle.timerDue > date ? Math.min(throttle.timerDue, nextChange) : nextChange;
    if (timerDue !== throttle.timerDue) {
      if (throttle.timerDue > 0) this.#timers.delete([throttle.timerDue, queue, group]);
      if (timerDue > 0) this.#timers.put([timerDue, queue, group], 0);
    }
    if (timerDue === 0) {
      if (throttle.timerDue > 0) this.#rows.delete(key);
      return NO_THROTTLE;
    }
    const updated = { window, pausedAt, pausedUntil, closedUntil, timerDue, jobDue: throttle.jobDue };
    this.#rows.put(key, updated);
    return updated;
  }

  setJobDue(key: ThrottleKey, throttle: Throttle, jobDue: number): void {
    if (jobDue !== throttle.jobDue) this.#rows.put(key, { ...throttle, jobDue });
  }

  /** The wall-clock time at which the next row must be updated, or Infinity. */
  deadline(): number {
    return lowestKeyElement(this.#timers);
  }

  /** Returns the key of a row whose timer is due. The caller must `update` that row, which moves the timer. */
  firstDue(date: number): ThrottleKey | undefined {
    if (this.deadline() > date) return undefined;
    const [[, queue, group]] = this.#timers.first() as [TimerKey, number];
    return [queue, group];
  }
}

/** Returns the throttle with a pause that lasts at least `pause_ms` from `date`. */
export function withPause(throttle: Throttle, pause_ms: number, date: number): Throttle {
  return { ...throttle, pausedAt: date, pausedUntil: Math.max(throttle.pausedUntil, date + pause_ms) };
}
