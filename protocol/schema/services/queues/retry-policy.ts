/** Declares the retry policy. Each of its fields is both a queue setting and a job option with the same name. */

import { type QueueSettingName, type QueueSettingValues, settingField } from './queue-settings.js';

const override = <N extends QueueSettingName>(name: N) => ({
  ...settingField(name),
  help: "overrides the queue's setting of this name",
});

export const RETRY_OPTIONS = {
  max_deliver: override('max_deliver'),
  backoff: override('backoff'),
  backoff_ms: override('backoff_ms'),
  backoff_max_ms: override('backoff_max_ms'),
  jitter_percent: override('jitter_percent'),
} as const;

export type RetryPolicyName = keyof typeof RETRY_OPTIONS;
export type RetryPolicyValues = Pick<QueueSettingValues, RetryPolicyName>;

/** Stored rows identify the fields by their position in this list, so a new field must be appended. */
export const RETRY_POLICY_NAMES = Object.keys(RETRY_OPTIONS) as readonly RetryPolicyName[];

/**
 * `backoff_max_ms` limits only the growth, so that its default does not shorten a long `backoff_ms`.
 * All replicas must get the same result, so this function avoids `**`, whose result IEEE 754 does not define exactly.
 */
export function delayBeforeJitter(
  { backoff, backoff_ms, backoff_max_ms }: Pick<RetryPolicyValues, 'backoff' | 'backoff_ms' | 'backoff_max_ms'>,
  failures: number,
): number {
  if (backoff === 'fixed') return backoff_ms;
  let delay_ms = backoff_ms;
  for (let failure = 1; failure < failures && delay_ms < backoff_max_ms; failure++)
    delay_ms = Math.min(2 * delay_ms, backoff_max_ms);
  return delay_ms;
}
