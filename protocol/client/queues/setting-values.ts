/** Validates the values of queue settings, and of the job options that override them. */
import type { JobOptionEntry } from '../../schema/services/job-options.js';
import {
  QUEUE_SETTINGS,
  type QueueSettingDeclaration,
  type QueueSettingValue,
} from '../../schema/services/queue-settings.js';
import { RETRY_POLICY_NAMES } from '../../schema/services/retry-policy.js';
import { checkDuration, describeValue, throwInvalid } from '../session/arguments.js';
import { checkInteger } from './arguments.js';
import { type RetryPolicy, suggestBackoff } from './retry-policy.js';

/** Converts a setting from the caller's value to the value that a shard stores. @throws ConcordError INVALID */
export function encodeSetting(
  name: string,
  setting: QueueSettingDeclaration,
  value: QueueSettingValue,
): QueueSettingValue {
  if (setting.type === 'flag')
    return typeof value === 'boolean'
      ? value
      : throwInvalid(`\`${name}\` must be a boolean, got ${describeValue(value)}`);
  if (setting.type === 'choice') {
    if (setting.choices.includes(value as string)) return value;
    const suggestion = name === 'backoff' ? suggestBackoff(value) : '';
    return throwInvalid(
      `\`${name}\` must be ${setting.choices.join(' or ')}, got ${describeValue(value)}${suggestion}`,
    );
  }
  const { type, min, max, off } = setting;
  const number = type === 'duration' ? checkDuration(name, value as number, max) : (value as number);
  return number === 0 && off !== undefined ? off.value : checkInteger(`\`${name}\``, number, min, max);
}

/** Keeps options that equal a default, because the queue's setting can differ. @throws ConcordError INVALID */
export function encodeRetryOptions(options: Partial<RetryPolicy>): JobOptionEntry[] {
  const entries: JobOptionEntry[] = [];
  for (const name of RETRY_POLICY_NAMES) {
    const value = options[name];
    if (value !== undefined && value !== null)
      entries.push([name, encodeSetting(name, QUEUE_SETTINGS[name], value)] as JobOptionEntry);
  }
  return entries;
}
