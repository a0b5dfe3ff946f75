/** Converts the per-job options of the library to the wire format. Every way of adding a job goes through here. */

import { encodeValue } from '../../encoding/user-value.js';
import {
  type JobOptionDeclaration,
  type JobOptionEntry,
  type JobOptionName,
  type LibraryOptionName,
  PUBLIC_JOB_OPTIONS,
} from '../../schema/services/queues/job-options.js';
import type { AddResult } from '../../schema/services/queues/jobs.js';
import { QUEUE_SETTINGS, type QueueSettingValue } from '../../schema/services/queues/queue-settings.js';
import { RETRY_POLICY_NAMES } from '../../schema/services/queues/retry-policy.js';
import { checkLifetime, checkName, throwInvalid } from '../session/arguments.js';
import { type KeysOf, valueOrOmit } from '../session/option-names.js';
import { createEncoder } from '../session/params.js';
import { checkJobKey } from './arguments.js';
import { encodeHeaders } from './job-headers.js';
import { encodeSetting } from './setting-values.js';
import type { JobOptions, ProduceResult } from './types.js';

export type SingleJobOptions = JobOptions & { readonly dedup?: string };
export type EncodedJob = [body: Buffer, options: JobOptionEntry[]];

export const JOB_OPTION_KEYS: KeysOf<SingleJobOptions> = {
  ...(Object.fromEntries(PUBLIC_JOB_OPTIONS.map(({ key }) => [key, true])) as Record<LibraryOptionName, true>),
  dedup: valueOrOmit('a deduplication id', 'to allow duplicates'),
  unique: valueOrOmit('a unique key', 'to allow duplicates'),
  jobKey: valueOrOmit('a job key', 'to allow duplicates'),
  group: { ifUndefined: 'pass the name of a message group, or null for a job without an order' },
  partition: valueOrOmit('the name of a partition', 'for a job outside the limits of partitions'),
};

export const GROUP_WITH_DELAY =
  '`group` cannot be combined with `delay_ms` or `every_ms`, because a message group is delivered in order';

/** @throws ConcordError INVALID */
export function encodeJob(body: unknown, options: SingleJobOptions, encode = encodeValue): EncodedJob {
  const entries = encodeJobOptions(options);
  return [encode(body), entries];
}

const OPTION_ENCODERS = PUBLIC_JOB_OPTIONS.map(({ name, key, declared }) => ({
  name,
  key,
  // The default on the wire, 0, is no valid lifetime for a caller.
  defaultValue: name === 'expire_ms' ? undefined : declared.default,
  needsUnique: declared.needsUnique === true,
  encode: createOptionEncoder(name, key, declared),
}));

/** Leaves out default values. The cluster checks how the options combine. @throws ConcordError INVALID */
export function encodeJobOptions(options: SingleJobOptions): JobOptionEntry[] {
  const entries: JobOptionEntry[] = [];
  for (const { name, key, defaultValue, needsUnique, encode } of OPTION_ENCODERS) {
    const given = options[key];
    if (given === undefined || given === null || given === defaultValue) continue;
    const value = encode(given);
    if (needsUnique && !('unique' in options))
      throwInvalid(`\`${key}\` needs \`unique\`, the key that identifies duplicates`);
    // In `produceMany()`, a `unique` function can return undefined for some of the jobs.
    if (value === undefined || (needsUnique && (options.unique ?? null) === null)) continue;
    if (name === 'group' && optionOf(entries, 'delay_ms') !== undefined) throwInvalid(GROUP_WITH_DELAY);
    entries.push([name, value] as JobOptionEntry);
  }
  return entries;
}

/** The encoder validates a value, and returns its form on the wire, or undefined if there is nothing to send. */
function createOptionEncoder(
  name: JobOptionName,
  key: string,
  declared: JobOptionDeclaration,
): (value: unknown) => unknown {
  const setting = RETRY_POLICY_NAMES.find((retryName) => retryName === name);
  if (setting !== undefined) return (value) => encodeSetting(name, QUEUE_SETTINGS[setting], value as QueueSettingValue);
  if (name === 'headers')
    return (value) => {
      const headers = encodeHeaders(value);
      return headers.length > 0 ? headers : undefined;
    };
  if (name === 'expire_ms') return (value) => checkLifetime(key, value) || undefined;
  if (name === 'key') return (value) => checkJobKey(`\`${key}\``, value);
  return declared.shape?.kind === 'text' ? (value) => checkName(`\`${key}\``, value) : createEncoder(key, declared);
}

/** Returns the options of one job of `produceMany()`, in which each option can be a function of its body and index. */
export function resolveJobOptions(options: object, body: unknown, index: number): SingleJobOptions {
  const resolved: Record<string, unknown> = {};
  for (const name in JOB_OPTION_KEYS) {
    const value = (options as Record<string, unknown>)[name];
    if (value === undefined) continue;
    resolved[name] = typeof value === 'function' ? value(body, index) : value;
    if (name === 'dedup' && (resolved[name] ?? null) === null)
      throwInvalid(`\`dedup\` returned ${resolved[name]} for job ${index}: return a deduplication id, or '' for none`);
  }
  return resolved;
}

export function hasOnlyOptions(options: readonly JobOptionEntry[], names: readonly JobOptionName[]): boolean {
  return options.every(([name]) => names.includes(name));
}

export function optionOf<N extends JobOptionName>(options: readonly JobOptionEntry[], name: N) {
  return options.find(([optionName]) => optionName === name)?.[1] as
    | Extract<JobOptionEntry, [N, unknown]>[1]
    | undefined;
}

export function toProduceResult([id, status, replaced = 0, blockedBy = 0]: AddResult): ProduceResult {
  return {
    id,
    duplicate: status === 'duplicate',
    ...(replaced > 0 && { replaced }),
    ...(blockedBy > 0 && { blockedBy }),
  };
}
