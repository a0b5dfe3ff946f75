/** What the queues of a shard may grow to. */
import { LIMITS } from '../../../protocol/limits.js';
import { QUEUE_SERVICE } from '../../../protocol/services/queues.js';

export interface QueueLimits {
  /** Bytes of one body; then TOO_BIG. */
  readonly body_bytes_max: number;
  /** Messages of a queue; then QUEUE_FULL. */
  readonly messages_max: number;
  /** Bytes of their bodies; then QUEUE_FULL. */
  readonly bytes_max: number;
  /** Commands in line at a queue; then WAIT_LIMIT. */
  readonly waiters_max: number;
  /** Queues that have messages or a line, and as many with settings; then QUEUE_LIMIT. */
  readonly queues_max: number;
  /** All queues together hold no more than so many full ones would: the index of messages has to stay in memory. */
  readonly full_queues_max: number;
  /** Bytes of the ids by which producers have called the messages of a queue; then QUEUE_FULL for those that have one. */
  readonly dedup_bytes_max: number;
  /** Such ids of messages that come again and again; before dates, of all messages. */
  readonly dedup_ids_max: number;
  /** Reasons of dead messages; further ones are not kept. */
  readonly reasons_max: number;
  /** The same of what workers tell of their errors beside the reason. */
  readonly stacks_max: number;
  readonly schedules_max: number;
  /** Events of jobs that are kept, and bytes of their values. */
  readonly job_events_max: number;
  readonly job_events_bytes_max: number;
  /** Message groups that wait for the handler of a removed job. */
  readonly group_holds_max: number;
}

const { limits } = QUEUE_SERVICE;

/** The limits of a shard. */
export const QUEUE_LIMITS: QueueLimits = {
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
  schedules_max: limits.schedules_max.value,
  job_events_max: limits.job_events_max.value,
  job_events_bytes_max: limits.job_events_bytes_max.value,
  group_holds_max: limits.group_holds_max.value,
};
