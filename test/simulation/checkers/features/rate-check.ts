/**
 * Checks the rate limit of a queue. No second of cluster time contains more than `rate` deliveries, and deliveries are
 * spread evenly: `t` ms contain at most `rate * (t + 100) / 1000 + 1`. Under rules before `RULES_V4`, only the
 * even-spread bound holds.
 */
import { RULES_V4 } from '../../../../node/engine/rules.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { CompletedCommand } from './command-replay.js';

const SECOND_MS = 1000;
const BURST_WINDOW_MS = 100;
/** Allows for floating-point error, ms. */
const ROUNDING_MS = 1e-6;

/**
 * Checks the commands of one queue. Returns the number of deliveries that were at the rate limit.
 * @throws InvariantViolation
 */
export function checkRateLimit(commands: readonly CompletedCommand[]): number {
  let rate = 0;
  let changedAt = 0;
  /** Cluster time at which the next delivery would be due if deliveries were evenly spaced at the rate limit, ms. */
  let nextDueAt = 0;
  /** Cluster times of the deliveries in the last second, including those under a previous rate. */
  let lastSecond: number[] = [];
  let atLimitCount = 0;
  for (const { operation, name, argument, result, at } of commands) {
    if (operation === 'queue.rate') [rate, changedAt, nextDueAt] = [result, at.index, 0];
    // The response lists all settings, so only the argument shows whether the command has set the rate.
    if (operation === 'queue.configure')
      for (const [setting, value] of argument.flat())
        if (setting === 'rate') [rate, changedAt, nextDueAt] = [Number(value), at.index, 0];
    if (rate === 0) lastSecond = [];
    if (operation !== 'queue.consume' || rate === 0) continue;
    for (const [id] of result) {
      if ((at.rules ?? RULES_V4) >= RULES_V4)
        lastSecond = [...lastSecond.filter((time) => time >= at.time - SECOND_MS), at.time];
      // The entry that changes the rate can deliver under either rate.
      if (at.index === changedAt) continue;
      if (lastSecond.length > rate || nextDueAt > at.time + BURST_WINDOW_MS + ROUNDING_MS)
        throw new InvariantViolation(`Rate limit: job ${id} of ${name} exceeds ${rate} per second (entry ${at.index})`);
      // The limiter rounds the interval down to whole microseconds.
      const interval_ms = Math.floor(1_000_000 / rate) / 1000;
      nextDueAt = Math.max(nextDueAt, at.time) + interval_ms;
      if (nextDueAt > at.time + BURST_WINDOW_MS && nextDueAt > at.time + interval_ms) atLimitCount++;
      else if (lastSecond.length === rate) atLimitCount++;
    }
  }
  return atLimitCount;
}
