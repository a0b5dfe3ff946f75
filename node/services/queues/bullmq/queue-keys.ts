/** Distinguishes the cache keys of BullMQ's queues from an application's keys, which can have names of the same form. */
import { bullMQKeyOf, parseBullMQKey } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { tryDecode } from '../../transactions/direct-keys.js';
import { hasBullMQSettings } from '../retention/requested-retentions.js';
import type { StoredJobs } from './stored-jobs.js';

const OPENING_VALUE_BYTES_MAX = 1024;

/** A backend declares a queue by the metadata that it writes on opening it, or by the settings of an add or fetch. */
export function isDeclared({ lifecycle, keys }: StoredJobs, queue: string): boolean {
  return hasBullMQSettings(lifecycle.settings.get(queue)) || keys.encodedValueOf(bullMQKeyOf(queue, 'meta')) !== null;
}

/** True if the key belongs to a declared queue, or if `value` is a record with which a backend opens a new queue. */
export function isQueueKey(jobs: StoredJobs, key: string, value: Buffer | null): boolean {
  const { queue, kind, suffix } = parseBullMQKey(key) ?? {};
  if (queue === undefined) return false;
  if (isDeclared(jobs, queue)) return true;
  if (value === null || value.length > OPENING_VALUE_BYTES_MAX) return false;
  const record = tryDecode(value);
  if (kind === 'meta') return suffix === '' && typeof Object(record).fields === 'object';
  return kind === 'client' ? Object(record).sendsOptions === true : kind === 'worker' && record === true;
}
