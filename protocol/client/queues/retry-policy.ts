/** The retry policy as applications give it: in the settings of a queue, or in the options of one job. */

/**
 * How often and when a failed job is retried. The fields are both queue settings and job options. A job uses the
 * queue's setting for each field that its own options omit.
 *
 * A changed setting applies to existing jobs from their next failure. Backoff applies if the handler throws, exceeds
 * `limit_ms` or calls `nack()`. If the worker does not respond, the job has already waited, so it skips the backoff: an
 * expired visibility timeout counts a failure and retries immediately, and a crash adds up to 1 s.
 */
export interface RetryPolicy {
  /**
   * The maximum number of attempts: after this many failures, up to 255, the job moves to the dead-letter queue. With
   * 0, the job is retried without limit. Default: 5, or for a job the queue's setting.
   */
  readonly max_deliver: number;
  /**
   * `exponential`: the retry delay starts at `backoff_ms` and doubles with each failure, up to `backoff_max_ms`.
   * `fixed`: the retry delay is always `backoff_ms`. Default: `exponential`, or for a job the queue's setting.
   */
  readonly backoff: 'exponential' | 'fixed';
  /**
   * The delay before the first retry, in milliseconds, up to 49 days. With 0, retries are immediate. Default: 1,000, or
   * for a job the queue's setting.
   */
  readonly backoff_ms: number;
  /**
   * The retry delay at which exponential backoff stops growing, in milliseconds, up to 49 days. It never shortens
   * `backoff_ms`. Default: 300,000 (5 minutes), or for a job the queue's setting.
   */
  readonly backoff_max_ms: number;
  /**
   * Shortens each retry delay by a random amount of up to this percentage, an integer from 0 to 100, so that jobs that
   * failed together are not retried together. Default: 50, or for a job the queue's setting.
   */
  readonly jitter_percent: number;
}

// `KeysOf` would add a class with private fields to the public types, which TypeScript 5's default target rejects.
export const RETRY_KEYS: Readonly<Record<keyof RetryPolicy, true>> = {
  max_deliver: true,
  backoff: true,
  backoff_ms: true,
  backoff_max_ms: true,
  jitter_percent: true,
};

/** The names that BullMQ and pg-boss use for the fields of a retry policy. */
export const RETRY_ALIASES = {
  attempts: 'max_deliver',
  maxAttempts: 'max_deliver',
  maxDeliveries: 'max_deliver',
  retryLimit: 'max_deliver',
  retryBackoff: 'backoff',
  retryDelay: 'backoff_ms',
  backoffDelay: 'backoff_ms',
  backoffMs: 'backoff_ms',
  retryDelayMax: 'backoff_max_ms',
  jitter: 'jitter_percent',
};

/** Translates a `backoff` value of BullMQ, a number or `{ type, delay, jitter }`. Returns '' for any other value. */
export function suggestBackoff(value: unknown): string {
  if (typeof value !== 'number' && typeof value !== 'object') return '';
  const { type, delay, jitter } = typeof value === 'number' ? Object({ type: 'fixed', delay: value }) : Object(value);
  const backoff = type === 'fixed' ? type : 'exponential';
  const backoff_ms = Number.isFinite(delay) ? delay : 1000;
  const jitter_percent = Number.isFinite(jitter) ? Math.round(100 * jitter) : 0;
  return `: use { backoff: '${backoff}', backoff_ms: ${backoff_ms}, jitter_percent: ${jitter_percent} }`;
}
