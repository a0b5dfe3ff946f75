/**
 * Declares the usage of limits that a node omits for a client that cannot paginate, if the response would be too large.
 * Add new metrics with a row per Raft group here, because the others nearly fill that response with 32 shards.
 */
import { limitedGauge } from './primitives/metric.js';

export const USAGE_METRICS = {
  queue_fullest_messages: limitedGauge(
    'messages',
    ['group'],
    'Unfinished jobs in the queue of the shard that is closest to this limit. 0 if all queues are below 1 %.',
  ),
  queue_fullest_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Total size of the bodies of unfinished jobs in the queue of the shard that is closest to this limit. 0 if all queues are below 1 %.',
  ),
  queue_fullest_stored_messages: limitedGauge(
    'messages',
    ['group'],
    'Unfinished jobs and dead letters in the queue of the shard that is closest to this limit. 0 if all queues are below 1 %.',
  ),
  queue_fullest_stored_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Total size of the bodies of unfinished jobs and dead letters in the queue of the shard that is closest to this limit. 0 if all queues are below 1 %.',
  ),
  queue_fullest_dedup_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Total size of the unexpired deduplication IDs in the queue of the shard that is closest to this limit. 0 on followers, and if all queues are below 1 %.',
  ),
  queue_stored_messages: limitedGauge(
    'messages',
    ['group'],
    'Messages in all queues of the shard, including dead letters.',
  ),
  queue_stored_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Total size of message bodies in the shard, including dead letters.',
  ),
  queues_configured: limitedGauge(
    'queues',
    ['group'],
    'Queues of the shard with custom settings, with retained events, with a rate limit, or with a timed pause: the highest of these counts.',
  ),
  queue_recurring_dedup_ids: limitedGauge('ids', ['group'], 'Deduplication IDs of recurring messages in the shard.'),
  queue_schedules: limitedGauge('schedules', ['group'], 'Schedules of all queues in the shard.'),
  queue_group_holds: limitedGauge(
    'holds',
    ['group'],
    'Message groups and unique keys of the shard that wait for the handler of a removed job.',
  ),
  queue_events: limitedGauge(
    'events',
    ['group'],
    'Job events that the shard retains. At the limit, the oldest are dropped.',
  ),
  queue_event_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Total size of the values of the job events that the shard retains. At the limit, the oldest events are dropped.',
  ),
  queue_job_time_rows: limitedGauge(
    'rows',
    ['group'],
    'Rows with the times of up to 16 jobs each in the shard. At the limit, further jobs have no times.',
  ),
  queue_errors: limitedGauge(
    'errors',
    ['group'],
    'Stored errors of dead letters or of retried jobs in the shard, whichever are more. At the limit, further errors are not stored.',
  ),
  queue_error_stacks: limitedGauge(
    'errors',
    ['group'],
    'Stored errors of jobs that count towards the limit of stack traces in the shard. At the limit, further errors have no stack trace.',
  ),
  cache_watch_changes: limitedGauge(
    'changes',
    ['group'],
    'Recent changes that the shard retains for watches. At the limit, the oldest are dropped.',
  ),
  cache_watch_prefix_lengths: limitedGauge(
    'lengths',
    ['group'],
    'Different lengths of the watched prefixes in the shard.',
  ),
  lock_session_holds: limitedGauge('holds', ['group'], 'Lock holds and lock waits of the session that has the most.'),
  file_descriptions: limitedGauge('versions', ['group'], 'File versions that have a content type or metadata.'),
  file_description_bytes: limitedGauge(
    'bytes',
    ['group'],
    'Total size of the content types and metadata of all retained file versions.',
  ),
  file_paths: limitedGauge(
    'files',
    ['group'],
    'Files in the cluster plus the removed files that can still be restored.',
  ),
} as const;
