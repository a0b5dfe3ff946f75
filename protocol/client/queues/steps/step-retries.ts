/** The retry policy of a step that has its own attempt limit. */
import { QUEUE_SETTINGS } from '../../../schema/services/queues/queue-settings.js';
import { delayBeforeJitter } from '../../../schema/services/queues/retry-policy.js';
import { throwInvalid } from '../../session/arguments.js';
import { OptionNames } from '../../session/option-names.js';
import { RETRY_ALIASES, RETRY_KEYS, type RetryPolicy } from '../retry-policy.js';
import { encodeSetting } from '../setting-values.js';
import type { StepOptions } from './step-types.js';

const OPTION_NAMES = new OptionNames('task.step', RETRY_KEYS, {
  ...RETRY_ALIASES,
  retries: 'max_deliver',
  timeout: 'the limit_ms of work()',
  limit: 'the limit_ms of work()',
});
const FIELDS = Object.keys(RETRY_KEYS) as (keyof RetryPolicy)[];

/** Returns undefined if the step's failures count against its job. @throws ConcordError INVALID */
export function parseStepPolicy(options: StepOptions | undefined): RetryPolicy | undefined {
  const given = FIELDS.filter((name) => (OPTION_NAMES.check(options)?.[name] ?? null) !== null);
  if (given.length === 0) return undefined;
  if (!given.includes('max_deliver'))
    throwInvalid(`a step with \`${given[0]}\` also needs \`max_deliver\`, its attempt limit`);
  const valueFor = (name: keyof RetryPolicy) =>
    encodeSetting(name, QUEUE_SETTINGS[name], options?.[name] ?? QUEUE_SETTINGS[name].default);
  return Object.fromEntries(FIELDS.map((name) => [name, valueFor(name)])) as Pick<RetryPolicy, keyof RetryPolicy>;
}

/** Returns the delay in ms after failure number `failures`. `random` is in [0, 1). */
export function stepBackoff(policy: RetryPolicy, failures: number, random: number): number {
  return Math.ceil(delayBeforeJitter(policy, failures) * (1 - (random * policy.jitter_percent) / 100));
}
