/** Converts the per-job options of the library to the wire format. Every way of adding a job goes through here. */

import { encodeValue } from '../../encoding/user-value.js';
import type { JobOptionEntry, JobOptionName } from '../../schema/services/job-options.js';
import type { AddResult } from '../../schema/services/jobs.js';
import { PRIORITY } from '../../schema/services/queue-model.js';
import { checkDuration, checkName, throwInvalid } from '../session/arguments.js';
import type { KeysOf } from '../session/option-names.js';
import { checkDedupId, checkPriority } from './arguments.js';
import { encodeHeaders } from './job-headers.js';
import { RETRY_KEYS } from './retry-policy.js';
import { encodeRetryOptions } from './setting-values.js';
import type { JobOptions, ProduceResult } from './types.js';
import { encodeUniqueOptions } from './unique-options.js';

export type SingleJobOptions = JobOptions & { readonly dedup?: string };
export type EncodedJob = [body: Buffer, options: JobOptionEntry[]];

export const JOB_OPTION_KEYS: KeysOf<SingleJobOptions> = {
  delay_ms: true,
  priority: true,
  expire_ms: true,
  group: true,
  dedup: true,
  ...RETRY_KEYS,
  headers: true,
  unique: true,
  onDuplicate: true,
};

export const GROUP_WITH_DELAY =
  '`group` cannot be combined with `delay_ms` or `every_ms`, because a message group is delivered in order';

/** @throws ConcordError INVALID */
export function encodeJob(body: unknown, options: SingleJobOptions): EncodedJob {
  const entries = encodeJobOptions(options);
  return [encodeValue(body), entries];
}

/** Options that have their default value are left out. @throws ConcordError INVALID */
export function encodeJobOptions(options: SingleJobOptions): JobOptionEntry[] {
  const entries: JobOptionEntry[] = [];
  const delay_ms = checkDuration('delay_ms', options.delay_ms);
  if (delay_ms > 0) entries.push(['delay_ms', delay_ms]);
  const priority = checkPriority(options.priority);
  if (priority !== PRIORITY.normal) entries.push(['priority', priority]);
  const expire_ms = checkDuration('expire_ms', options.expire_ms);
  if (expire_ms > 0) entries.push(['expire_ms', expire_ms]);
  const { dedup = '', group } = options;
  if (checkDedupId(dedup) !== '') entries.push(['dedup', dedup]);
  entries.push(...encodeUniqueOptions(options));
  if (group !== undefined && group !== null) {
    if (delay_ms > 0) throwInvalid(GROUP_WITH_DELAY);
    entries.push(['group', checkName('`group`', group)]);
  }
  entries.push(...encodeRetryOptions(options));
  const headers = options.headers === undefined || options.headers === null ? [] : encodeHeaders(options.headers);
  if (headers.length > 0) entries.push(['headers', headers]);
  return entries;
}

/** Returns the options of one job of `produceMany()`, in which each option can be a function of the job's body. */
export function resolveJobOptions(options: object, body: unknown, index: number): SingleJobOptions {
  const resolved: Record<string, unknown> = {};
  for (const name in JOB_OPTION_KEYS) {
    const value = (options as Record<string, unknown>)[name];
    if (value !== undefined) resolved[name] = typeof value === 'function' ? value(body, index) : value;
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
