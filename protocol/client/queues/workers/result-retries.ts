/** Decides when a native or BullMQ worker sends a job's result again, so that the job's work is not lost. */
import { ConcordError, type ErrorCode, isUnavailable } from '../../../errors.js';
import { retryActionFor } from '../../session/calls/retry-policy.js';

/** The total wait is limited, because the space can be taken by the jobs that wait for this worker. */
export const RESULT_RETRY_MS_MAX = 60_000;
/** Each delay is long enough for the worker to extend its delivery. */
const BACKOFF_MS = { first: 500, max: 4000 };
const CAPACITY_CODES: readonly ErrorCode[] = ['NO_SPACE', 'QUEUE_FULL', 'QUEUE_LIMIT'];

/** True if a command had no effect, for a reason that lies in the cluster's state and not in the result. */
export function isTemporaryRefusal(error: unknown): error is ConcordError {
  if (!(error instanceof ConcordError) || !error.definite) return false;
  const { code } = error;
  return CAPACITY_CODES.includes(code) || retryActionFor(code) !== 'answer' || isUnavailable(error);
}

/** Yields the delay before each retry, in ms. */
export function* resultRetryDelays(): Generator<number, undefined> {
  for (let total_ms = 0; total_ms < RESULT_RETRY_MS_MAX;) {
    const delay_ms = Math.min(total_ms + BACKOFF_MS.first, BACKOFF_MS.max);
    total_ms += delay_ms;
    yield delay_ms;
  }
}
