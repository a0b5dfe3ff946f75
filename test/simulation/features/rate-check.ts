/**
 * Checks the rate limit of a queue. No second of cluster time contains more than `rate` deliveries, and deliveries are
 * spread evenly: `t` ms contain at most `rate * (t + 100) / 1000 + 1`. Before the switch only the latter holds.
 */
import { RULES_V4 } from '../../../node/services/rules.js';
import { BrokenPromise } from '../promise.js';
import type { Answer } from './answers.js';

const SECOND_MS = 1000;
const BURST_MS = 100;
/** Allows for floating-point error, ms. */
const ROUNDING_MS = 1e-6;

/** `answers`: those of one queue. Returns the number of deliveries that were at the limit. @throws BrokenPromise */
export function checkRate(answers: readonly Answer[]): number {
  let rate = 0;
  let changedAt = 0;
  /** Cluster time at which the deliveries so far would have ended at an even pace, ms. */
  let paidUntil = 0;
  /** Cluster times of the deliveries in the last second, including those under a previous rate. */
  let lastSecond: number[] = [];
  let limited = 0;
  for (const { operation, name, argument, result, at } of answers) {
    if (operation === 'queue.rate') [rate, changedAt, paidUntil] = [result, at.index, 0];
    // The response lists all settings, so only the argument shows whether the command has set the rate.
    if (operation === 'queue.configure')
      for (const [setting, value] of argument.flat())
        if (setting === 'rate') [rate, changedAt, paidUntil] = [Number(value), at.index, 0];
    if (rate === 0) lastSecond = [];
    if (operation !== 'queue.consume' || rate === 0) continue;
    for (const [id] of result) {
      if ((at.rules ?? RULES_V4) >= RULES_V4)
        lastSecond = [...lastSecond.filter((time) => time >= at.time - SECOND_MS), at.time];
      // The entry that changes the rate can deliver under either rate.
      if (at.index === changedAt) continue;
      if (lastSecond.length > rate || paidUntil > at.time + BURST_MS + ROUNDING_MS)
        throw new BrokenPromise(`Rate limit: job ${id} of ${name} exceeds ${rate} per second (entry ${at.index})`);
      // The limiter rounds the interval down to whole microseconds.
      const interval_ms = Math.floor(1_000_000 / rate) / 1000;
      paidUntil = Math.max(paidUntil, at.time) + interval_ms;
      if (paidUntil > at.time + BURST_MS && paidUntil > at.time + interval_ms) limited++;
      else if (lastSecond.length === rate) limited++;
    }
  }
  return limited;
}
