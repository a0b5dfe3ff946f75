/**
 * BullMQ's deduplication ids. An id without a TTL is the unique key of its job. An id with a TTL outlasts its job, so it
 * is an expiring cache key with the job id. One id is never both.
 */

import { encode } from '../../../../protocol/encoding/codec.js';
import { clipText } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { BULLMQ_SERVICE } from '../../../../protocol/schema/services/queues/bullmq.js';
import { bullMQKeyOf } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { JOB_KEY_BYTES_MAX } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { Instant, Position } from '../../../engine/service.js';
import type { BlockedKey } from '../../transactions/direct-keys.js';
import { toUniqueKey } from '../successors/new-jobs.js';
import type { StoredJobs } from './stored-jobs.js';

export interface DedupHolder {
  readonly jobId: string;
  /** Undefined if the job is gone. */
  readonly id: number | undefined;
  readonly expires: boolean;
}

/** Deriving the keys of a long id is work that changes no row. */
const ESCAPED_CHARACTERS_PER_ROW = 128;
const ID_LENGTH_MAX = BULLMQ_SERVICE.limits.bullmq_text_length_max.value;
const OPTION_NAME = Buffer.from('"deduplication"');

export const dedupKeyOf = (queue: string, dedupId: string) => bullMQKeyOf(queue, 'deduplication', dedupId);

export function findDedupHolder(
  jobs: StoredJobs,
  queue: string,
  dedupId: string,
  at: Instant,
): DedupHolder | undefined {
  const { uniqueJobs } = jobs.lifecycle;
  at.work?.spend(Math.floor(dedupId.length / ESCAPED_CHARACTERS_PER_ROW));
  const key = dedupKeyOf(queue, dedupId);
  const value = jobs.keys.mayExpire(key) ? jobs.keys.read(key, at) : undefined;
  if (typeof value === 'string')
    return { jobId: clipText(value, JOB_KEY_BYTES_MAX), id: jobs.find(queue, value), expires: true };
  // Until it knows the job id, the backend of 0.4.0 stores a unique key of the job.
  const { unique } = Object(value);
  const expires = typeof unique === 'string';
  const id = uniqueJobs.findId(
    queue,
    '',
    expires ? clipText(unique, LIMITS.name_length_max) : toUniqueKey(dedupId),
    at.date,
  );
  return id === undefined ? undefined : { jobId: jobs.jobIdOf(queue, id), id, expires };
}

/** Gives an id to a job, for `ttl_ms` (0: until the job ends; null: until the id's present expiry). */
export function holdDedupId(
  jobs: StoredJobs,
  queue: string,
  dedupId: string,
  { jobId, id, expires }: DedupHolder,
  ttl_ms: number | null,
  at: Position,
): void {
  const { uniqueJobs } = jobs.lifecycle;
  if (ttl_ms !== 0 || expires)
    jobs.keys.write(dedupKeyOf(queue, dedupId), ttl_ms === 0 ? null : encode(jobId), ttl_ms, at);
  if (id === undefined || ['completed', 'failed'].includes(jobs.stateOf(queue, id))) return;
  uniqueJobs.freeKey(queue, id);
  if (ttl_ms === 0) uniqueJobs.takeKey(queue, id, toUniqueKey(dedupId));
}

/** Frees an id. With a `jobId`, only if that job holds it. Returns the number of freed ids. */
export function freeDedupId(
  jobs: StoredJobs,
  queue: string,
  dedupId: string,
  jobId: string,
  at: Position,
): number | BlockedKey {
  const holder = findDedupHolder(jobs, queue, dedupId, at);
  if (holder === undefined || (jobId !== '' && jobId !== holder.jobId)) return 0;
  if (holder.expires) {
    const blocked = jobs.keys.findBlock(dedupKeyOf(queue, dedupId));
    if (blocked !== undefined) return blocked;
    jobs.keys.write(dedupKeyOf(queue, dedupId), null, 0, at);
  } else jobs.lifecycle.uniqueJobs.freeKey(queue, holder.id as number);
  return 1;
}

/** Frees the id of a job that is about to be removed. */
export function freeDedupIdOf(jobs: StoredJobs, queue: string, id: number, at: Position): BlockedKey | undefined {
  const opts = jobs.bodyOf(queue, id, at, OPTION_NAME)?.opts;
  const dedupId: unknown = opts !== undefined && parseJson(opts)?.deduplication?.id;
  if (typeof dedupId === 'string' ? dedupId.length > ID_LENGTH_MAX : typeof dedupId !== 'number') return undefined;
  const freed = freeDedupId(jobs, queue, String(dedupId), jobs.jobIdOf(queue, id), at);
  return typeof freed === 'number' ? undefined : freed;
}

function parseJson(text: string) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
