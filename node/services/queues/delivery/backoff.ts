/**
 * Computes retry delays. All replicas must get the same result, so this file uses only integer operations and the basic
 * floating-point operations, whose results IEEE 754 defines exactly. `Math.pow` and `**` are not among them.
 */
import type { RetryPolicyValues } from '../../../../protocol/schema/services/retry-policy.js';
import { counterIndexOf } from '../../messages/message-ids.js';

const LOST_WORKER_DELAY_MS_MAX = 1000;
const HASH_RANGE = 0x1_0000_0000;

/** The delay in ms after a job's failure number `failures`. Jitter shortens it, so that retries do not coincide. */
export function backoffDelay(policy: RetryPolicyValues, queue: string, id: number, failures: number): number {
  const reduction = jitterFraction(queue, id, failures) * (policy.jitter_percent / 100);
  return Math.ceil(delayBeforeJitter(policy, failures) * (1 - reduction));
}

/** `backoff_max_ms` limits only the growth, so that its default does not shorten a long `backoff_ms`. */
function delayBeforeJitter({ backoff, backoff_ms, backoff_max_ms }: RetryPolicyValues, failures: number): number {
  if (backoff === 'fixed') return backoff_ms;
  let delay_ms = backoff_ms;
  for (let failure = 1; failure < failures && delay_ms < backoff_max_ms; failure++)
    delay_ms = Math.min(2 * delay_ms, backoff_max_ms);
  return delay_ms;
}

/** Returns a deterministic pseudo-random delay of 1 to 1,000 ms. */
export function jitterDelay(queue: string, id: number, delivery: number): number {
  return 1 + Math.floor(LOST_WORKER_DELAY_MS_MAX * jitterFraction(queue, id, delivery));
}

/** Returns a number in [0, 1). It is a hash of the arguments, so that all replicas compute the same value. */
function jitterFraction(queue: string, id: number, attempt: number): number {
  let hash = Math.imul(id ^ counterIndexOf(queue), 0x9e3779b1) ^ Math.imul(attempt, 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d);
  hash = Math.imul(hash ^ (hash >>> 12), 0x297a2d39);
  return ((hash ^ (hash >>> 15)) >>> 0) / HASH_RANGE;
}
