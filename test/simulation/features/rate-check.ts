/**
 * Checks the rate limit of a queue: deliveries are spread evenly, with bursts of at most a tenth of a second's
 * allowance. So `t` ms of cluster time contain at most `rate * (t + 100) / 1000 + 1` deliveries.
 */
import { BrokenPromise } from '../promise.js';
import type { Answer } from './answers.js';

const BURST_MS = 100;
/** Allows for floating-point error, ms. */
const ROUNDING_MS = 1e-6;

/** `answers`: those of one queue. Returns the number of deliveries that were at the limit. @throws BrokenPromise */
export function checkRate(answers: readonly Answer[]): number {
  let rate = 0;
  let changedAt = 0;
  /** Cluster time at which the deliveries so far would have ended at an even pace, ms. */
  let paidUntil = 0;
  let limited = 0;
  for (const { operation, name, result, at } of answers) {
    if (operation === 'queue.rate') [rate, changedAt, paidUntil] = [result, at.index, 0];
    // The entry that changes the rate can deliver under either rate.
    if (operation !== 'queue.consume' || rate === 0 || at.index === changedAt) continue;
    for (const [id] of result) {
      if (paidUntil > at.time + BURST_MS + ROUNDING_MS)
        throw new BrokenPromise(`Rate limit: job ${id} of ${name} exceeds ${rate} per second (entry ${at.index})`);
      paidUntil = Math.max(paidUntil, at.time) + 1000 / rate;
      if (paidUntil > at.time + BURST_MS && paidUntil > at.time + 1000 / rate) limited++;
    }
  }
  return limited;
}
