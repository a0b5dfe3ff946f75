/** The resource limits of a shard's queues. */
import { LIMITS } from '../../../../protocol/limits.js';
import { FLOW_SERVICE } from '../../../../protocol/schema/services/queues/flows.js';
import { JOB_ADMIN_SERVICE } from '../../../../protocol/schema/services/queues/job-admin.js';
import { JOB_CHUNK_SERVICE } from '../../../../protocol/schema/services/queues/job-chunks.js';
import { JOB_SERVICE } from '../../../../protocol/schema/services/queues/jobs.js';
import { QUEUE_THROTTLE_SERVICE } from '../../../../protocol/schema/services/queues/queue-throttles.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { type LimitValues, toLimitValues } from '../../../../protocol/schema/services/service.js';
import { RULES_V6 } from '../../../engine/rules.js';
import type { MessageVolume } from '../../messages/counts.js';

/** Maximum size of the message bodies that one response contains or loads, unless a single body is larger. */
export const RESPONSE_BYTES_MAX = 500_000;

export interface QueueLimits extends LimitValues<typeof FLOW_SERVICE.limits & typeof JOB_CHUNK_SERVICE.limits> {
  /** Maximum size of one message body. Error: `TOO_BIG`. */
  readonly body_bytes_max: number;
  /** Maximum number of messages per queue with the default `max_messages`. Error: `QUEUE_FULL`. */
  readonly messages_max: number;
  /** Maximum total size of message bodies per queue with the default `max_bytes`. Error: `QUEUE_FULL`. */
  readonly bytes_max: number;
  /** Maximum number of waiting commands per queue. Error: `WAIT_LIMIT`. */
  readonly waiters_max: number;
  /** Maximum queues with messages or waiters, and separately maximum queues with settings. Error: `QUEUE_LIMIT`. */
  readonly queues_max: number;
  /** A shard holds at most the equivalent of this many full queues, because the message index must fit in memory. */
  readonly full_queues_max: number;
  /** Maximum total size of deduplication IDs per queue. Further messages with such an ID get `QUEUE_FULL`. */
  readonly dedup_bytes_max: number;
  /** Maximum deduplication IDs of recurring messages (of all messages, until the shard uses wall-clock time). */
  readonly dedup_ids_max: number;
  /** Maximum number of stored errors of dead letters, and separately of retried jobs. See `FailureTable`. */
  readonly reasons_max: number;
  /** Number of stored errors of dead letters, and separately of retried jobs, from which stack traces are dropped. */
  readonly stacks_max: number;
  /** Number of messages after which a purge or a redrive continues in another command. */
  readonly moves_per_command_max: number;
  readonly schedules_max: number;
  readonly job_events_max: number;
  readonly job_events_bytes_max: number;
  /** Maximum number of rows with job times. Jobs that need a further row have no times. */
  readonly job_time_rows_max: number;
  /** Maximum number of retained completed jobs, and their maximum total size. See `HistoryLimits`. */
  readonly completed_jobs_max: number;
  readonly completed_bytes_max: number;
  /** Maximum total size of the large bodies of completed jobs. The oldest are dropped. */
  readonly completed_bodies_bytes_max: number;
  /** Maximum number of message groups that wait for the handler of a removed job. */
  readonly group_holds_max: number;
  /** Maximum number of paused or rate-limited message groups. Further groups are not rate-limited. */
  readonly throttled_groups_max: number;
  /** Maximum number of rate-limited partitions. Further partitions are not rate-limited. */
  readonly throttled_partitions_max: number;
  /** Total size of the rows of all job tables, beyond which only running jobs can add to them. Error: `QUEUE_FULL`. */
  readonly job_data_bytes_max: number;
}

/**
 * Above this share of a limit that their rows count towards, completed jobs are dropped. It is below the
 * share at which monitoring warns, so that completed jobs never cause a warning.
 */
export function historyShareOf(rulesVersion: number): number {
  return rulesVersion >= RULES_V6 ? 0.75 : 0.9;
}

/** The limit on the jobs in all queues of a shard, excluding dead letters. */
export function shardCapacityOf({ full_queues_max, messages_max, bytes_max }: QueueLimits): MessageVolume {
  return { messages: full_queues_max * messages_max, bytes: full_queues_max * bytes_max };
}

const { limits } = QUEUE_SERVICE;

export const QUEUE_LIMITS: QueueLimits = {
  ...toLimitValues(FLOW_SERVICE.limits),
  ...toLimitValues(JOB_CHUNK_SERVICE.limits),
  body_bytes_max: LIMITS.body_bytes_max,
  messages_max: limits.queue_messages_max.value,
  bytes_max: limits.queue_bytes_max.value,
  waiters_max: limits.queue_waiters_max.value,
  queues_max: limits.queues_max.value,
  full_queues_max: 4,
  dedup_bytes_max: limits.dedup_bytes_max.value,
  dedup_ids_max: limits.dedup_ids_max.value,
  reasons_max: limits.reasons_max.value,
  stacks_max: limits.stacks_max.value,
  moves_per_command_max: limits.moves_per_command_max.value,
  schedules_max: limits.schedules_max.value,
  job_events_max: limits.job_events_max.value,
  job_events_bytes_max: limits.job_events_bytes_max.value,
  job_time_rows_max: JOB_ADMIN_SERVICE.limits.job_time_rows_max.value,
  completed_jobs_max: JOB_ADMIN_SERVICE.limits.completed_jobs_max.value,
  completed_bytes_max: JOB_ADMIN_SERVICE.limits.completed_bytes_max.value,
  completed_bodies_bytes_max: JOB_ADMIN_SERVICE.limits.completed_bodies_bytes_max.value,
  group_holds_max: limits.group_holds_max.value,
  throttled_groups_max: QUEUE_THROTTLE_SERVICE.limits.throttled_groups_max.value,
  throttled_partitions_max: QUEUE_THROTTLE_SERVICE.limits.throttled_partitions_max.value,
  job_data_bytes_max: JOB_SERVICE.limits.job_data_bytes_max.value,
};
