/** Declares the retry policy. Each of its fields is both a queue setting and a job option with the same name. */

import type { QueueSettingValues } from './queue-settings.js';

export const RETRY_POLICY_NAMES = ['max_deliver', 'backoff', 'backoff_ms', 'backoff_max_ms', 'jitter_percent'] as const;
export type RetryPolicyName = (typeof RETRY_POLICY_NAMES)[number];
export type RetryPolicyValues = Pick<QueueSettingValues, RetryPolicyName>;
