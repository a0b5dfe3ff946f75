/** Handles `bullmq.reserve` and `bullmq.inventory`, with which a queue moves between Redis and Concord. */
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { BULLMQ_SERVICE } from '../../../../protocol/schema/services/queues/bullmq.js';
import type { ResultValue } from '../../../engine/encoded.js';
import { encodeResult, type Instant, type OutcomeOf } from '../../../engine/service.js';
import { shardCapacityOf } from '../core/limits.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { saturatingAdd } from '../lifecycle/message-lifecycle.js';
import { hasBullMQSettings } from '../retention/requested-retentions.js';
import { adoptQueue } from '../successors/new-jobs.js';
import type { BullMQContext, JobReference, StoredJobs } from './stored-jobs.js';

const EXAMINED_IDS_MAX = BULLMQ_SERVICE.limits.bullmq_jobs_per_command_max.value;

export function reserve(
  jobs: StoredJobs,
  fields: FieldsOf<'bullmq.reserve'>,
  { queue, at }: BullMQContext,
): OutcomeOf<'bullmq.reserve'> {
  const { lifecycle, queues } = jobs;
  const { last_id = 0, window: [count, left_ms] = [0, 0] } = fields;
  // The limit on queues with settings then bounds the windows.
  const full = adoptQueue(lifecycle, queue, at);
  if (full !== undefined) return full;
  // Validation rejects a higher ID, but a committed entry must never push IDs beyond the safe integers.
  lifecycle.ids.reserve(queue, Math.min(last_id, BULLMQ_SERVICE.limits.bullmq_reserved_id_max.value));
  if (left_ms > 0 && count > queues.windows.get(queue, at)[0]) queues.windows.set(queue, count, left_ms, at);
  return encodeResult(lifecycle.ids.last(queue));
}

export function readInventory(
  jobs: StoredJobs,
  queue: string,
  { references }: FieldsOf<'bullmq.inventory'>,
  now: Instant,
): OutcomeOf<'bullmq.inventory'> {
  const { ids, capacity, settings, limits, jobTables, retention } = jobs.lifecycle;
  const [own, shard] = [capacity.contentsOf(queue), capacity.shardContents];
  const [ownLimit, shardLimit] = [settings.capacityOf(queue), shardCapacityOf(limits)];
  const figures = toPairs<ResultValue<'bullmq.inventory'>[0][number]>({
    last_id: ids.last(queue),
    issued_id: findIssuedId(jobs.lifecycle, queue),
    queue_jobs: [own.size - own.deadLetters.messages, ownLimit.messages],
    queue_bytes: [own.bytes - own.deadLetters.bytes, ownLimit.bytes],
    shard_jobs: [shard.size - shard.deadLetters.messages, shardLimit.messages],
    shard_bytes: [shard.bytes - shard.deadLetters.bytes, shardLimit.bytes],
    job_data_bytes: [jobTables.bytes, jobTables.bytes_max],
    completed_jobs: [retention.completed.size, limits.completed_jobs_max],
    completed_bytes: [retention.completed.bytes, limits.completed_bytes_max],
  });
  return encodeResult([figures, references.map((job) => describeJob(jobs, queue, job, now))]);
}

/** Other queues share the counter, and a job with a custom id uses a number that BullMQ never sees. */
function findIssuedId({ ids, settings, identities }: MessageLifecycle, queue: string): number {
  if (!hasBullMQSettings(settings.get(queue))) return 0;
  const last = ids.last(queue);
  let id = last;
  while (last - id < EXAMINED_IDS_MAX && identities.get(queue, id)?.key) id--;
  return id;
}

function describeJob(
  jobs: StoredJobs,
  queue: string,
  job: JobReference,
  { date, wall = 0 }: Instant,
): ResultValue<'bullmq.inventory'>[1][number] {
  const id = jobs.find(queue, job);
  if (id === undefined) return [0, 0, false];
  const location = jobs.stateOf(queue, id) === 'delayed' ? jobs.lifecycle.locate(queue, id) : undefined;
  const due = location === undefined ? 0 : Math.max(0, saturatingAdd(wall, location.page.dueAt(location.slot) - date));
  const { flows, successors } = jobs.queues;
  return [due, flows.childCountOf(queue, id), successors.jobs.has(queue, id)];
}
