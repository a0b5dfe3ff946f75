/**
 * Throttles whole queues: enforces timed pauses, and rate limits whose period is not one second. Unlike the limits per
 * second in `RateLimiter`, these are not paced: a queue can deliver its whole allowance at once.
 */

import {
  type QueueSettingsChange,
  RATE_PERIOD_MS,
} from '../../../../protocol/schema/services/queues/queue-settings.js';
import { hasBudget, TIMERS_PER_ENTRY_MAX } from '../../../engine/entry-budget.js';
import { type Effects, type Instant, type Rejection, rejection } from '../../../engine/service.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';
import type { QueueLimits } from '../core/limits.js';
import { countDeliveriesAt, windowShapeOf } from './rate-window.js';
import { NO_THROTTLE, type RateLimit, type RemainingThrottle, ThrottleTable, withPause } from './throttle-table.js';

export class QueueThrottles implements JobFeature {
  /** Has at most `queues_max` rows for pauses, and as many for rate limits. */
  readonly #table: ThrottleTable;
  readonly #limits: QueueLimits;
  readonly #limitOf: (queue: string) => RateLimit;

  constructor(tables: Tables, limits: QueueLimits, configuredLimitOf: (queue: string) => RateLimit) {
    this.#limits = limits;
    this.#limitOf = (queue) => {
      const limit = configuredLimitOf(queue);
      return limit.period_ms === RATE_PERIOD_MS.default ? { ...limit, rate: 0 } : limit;
    };
    this.#table = new ThrottleTable((name, key, row) => tables.open(name, key, row), 'queues.throttles', this.#limitOf);
  }

  get size(): number {
    return this.#table.size;
  }

  *queueNames(): IterableIterator<string> {
    for (const [queue] of this.#table.keys()) yield queue;
  }

  /** True while a timed pause or a full window stops deliveries. `advance` serves the queue when that can end. */
  isClosed(queue: string): boolean {
    return this.#table.size > 0 && this.#table.get([queue, '']).closedUntil > 0;
  }

  allowedDeliveries(queue: string, date: number): number {
    const { rate, period_ms } = this.#limitOf(queue);
    if (rate === 0) return Number.POSITIVE_INFINITY;
    return rate - countDeliveriesAt(this.#table.get([queue, '']).window, date, windowShapeOf(period_ms));
  }

  recordDelivery(queue: string, date: number): void {
    if (this.#limitOf(queue).rate > 0) this.#table.recordDelivery([queue, ''], this.#table.get([queue, '']), date);
  }

  remaining(queue: string, date: number): RemainingThrottle {
    return this.#table.remaining([queue, ''], date);
  }

  /** Stops deliveries for at least `pause_ms`, or returns an error response and changes nothing. */
  pause(queue: string, pause_ms: number, date: number): Rejection | undefined {
    const throttle = this.#table.get([queue, '']);
    if (throttle === NO_THROTTLE && this.#table.size >= this.#limits.queues_max)
      return rejection(
        'QUEUE_LIMIT',
        `cannot pause queue ${queue} for a time: ${this.#limits.queues_max} queues of its shard already have a timed pause or use a rate period; resume one of them`,
      );
    this.#table.update([queue, ''], withPause(throttle, pause_ms, date), date);
    return undefined;
  }

  /** Applies a new rate limit immediately. Resuming a queue also ends its timed pause. */
  onSettingsChanged(queue: string, { paused }: QueueSettingsChange, date: number): void {
    const throttle = this.#table.get([queue, '']);
    this.#table.update([queue, ''], paused === false ? { ...throttle, pausedUntil: 0 } : throttle, date);
  }

  /** Fires due timers, after which their queues may be able to deliver again. */
  advance(at: Instant, _effects: Effects, serveWaiters: ServeWaiters): void {
    const { date } = at;
    for (let fired = 0; fired < TIMERS_PER_ENTRY_MAX && hasBudget(at, fired); fired++) {
      const key = this.#table.firstDue(date);
      if (key === undefined) return;
      this.#table.update(key, this.#table.get(key), date);
      const [queue] = key;
      serveWaiters(queue);
    }
  }

  dateDeadline(): number {
    return this.#table.deadline();
  }
}
