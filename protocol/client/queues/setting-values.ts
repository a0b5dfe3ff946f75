import type { QueueSettingDeclaration, QueueSettingValue } from '../../schema/services/queues/queue-settings.js';
import { checkDuration, checkInteger, describeValue, throwInvalid } from '../session/arguments.js';
import { suggestBackoff } from './retry-policy.js';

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
