/**
 * Computes retry delays. All replicas must get the same result, so this file uses only integer operations and the basic
 * floating-point operations, whose results IEEE 754 defines exactly. `Math.pow` and `**` are not among them.
 */
import { delayBeforeJitter, type RetryPolicyValues } from '../../../../protocol/schema/services/queues/retry-policy.js';
import { counterIndexOf } from '../../messages/message-ids.js';

const LOST_WORKER_DELAY_MS_MAX = 1000;
const HASH_RANGE = 0x1_0000_0000;

/** The delay in ms after a job's failure number `failures`. Jitter shortens it, so that retries do not coincide. */
export function backoffDelay(policy: RetryPolicyValues, queue: string, id: number, failures: number): number {
  const reduction = jitterFraction(queue, id, failures) * (policy.jitter_percent / 100);
  return Math.ceil(delayBeforeJitter(policy, failures) * (1 - reduction));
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
