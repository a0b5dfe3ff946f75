/** Declares the metrics of queues. */

import { counter, gauge, histogram, limitedGauge } from '../../primitives/metric.js';

export const QUEUE_METRICS = {
  queues: limitedGauge('queues', ['group'], 'Queues in the shard that have messages or waiting consumers.'),
  queue_messages: limitedGauge('messages', ['group'], 'Messages in all queues of the shard, excluding dead letters.'),
  queue_bytes: limitedGauge('bytes', ['group'], 'Total size of message bodies in the shard, excluding dead letters.'),
  queue_waiters: limitedGauge('commands', ['group'], 'Commands that wait for messages in the shard.'),
  queue_dedup_ids: limitedGauge(
    'ids',
    ['group'],
    'Deduplication IDs that the shard retains. The limit is in bytes, and is reported as a count of IDs of the current average size.',
  ),
  queue_states: gauge(
    'messages',
    ['state'],
    'Messages in the shards that this node leads, by state: ready, delayed, blocked (by their message group), taken (in flight), dead.',
  ),
  queue_oldest_seconds: gauge(
    'seconds',
    [],
    'Time for which the oldest ready message has been ready, in the shards that this node leads.',
  ),
  queue_depth: gauge(
    'messages',
    ['queue', 'state'],
    "Messages in a queue, by state: ready, delayed, blocked, taken (in flight). Reported only by the leader of the queue's shard.",
  ),
  queue_oldest_message_seconds: gauge(
    'seconds',
    ['queue'],
    "Approximate time for which the oldest ready message of a queue has been ready. Reported only by the leader of the queue's shard.",
  ),
  queue_dead_letters: gauge(
    'messages',
    ['queue'],
    "Dead letters of a queue. Reported only by the leader of the queue's shard.",
  ),
  queue_usage_ratio: gauge(
    '',
    ['queue', 'of'],
    "Used share of a limit that a queue has filled to at least 80 %. The label `of` is the metric of that limit. Reported only by the leader of the queue's shard, for at most 16 limits.",
  ),
  queues_omitted: gauge(
    'queues',
    [],
    'Non-empty queues that have no per-queue metrics because of the queue_metrics setting, in the shards that this node leads.',
  ),
  queue_wait_seconds: histogram(
    'seconds',
    [],
    'Time from when a message became ready to its delivery. Sampled when more than 8,192 messages are waiting.',
  ),
  queue_process_seconds: histogram(
    'seconds',
    [],
    'Time from the delivery of a message to its acknowledgement. Sampled when the backlog is large.',
  ),
  queue_produced_total: counter(
    'messages',
    [],
    'Messages added to queues. Every replica of a shard counts them, so do not sum over nodes.',
  ),
  queue_duplicates_total: counter(
    'messages',
    [],
    'Messages not added because their deduplication ID or unique key was already in use. Counted by every replica of a shard.',
  ),
  queue_deliveries_total: counter(
    'deliveries',
    [],
    'Deliveries of messages to consumers. Counted by every replica of a shard.',
  ),
  queue_redeliveries_total: counter(
    'deliveries',
    [],
    'Deliveries of messages that had been delivered before. Counted by every replica of a shard.',
  ),
  queue_acknowledged_total: counter(
    'messages',
    [],
    'Messages acknowledged by workers. Counted by every replica of a shard.',
  ),
  queue_failures_total: counter(
    'failures',
    ['cause'],
    "Failed deliveries, by cause: nack (reported by the worker), timeout (the visibility timeout expired), lost (the worker's session ended). Counted by every replica of a shard.",
  ),
  queue_dead_total: counter(
    'messages',
    [],
    'Messages moved to a dead-letter queue after too many failures or a rejection. Counted by every replica of a shard.',
  ),
  queue_log_lines_dropped_total: counter(
    'lines',
    [],
    'Lines that job logs lost because their shard was at its limit of per-job data. Counted by every replica of a shard.',
  ),
  queue_completed_dropped_total: counter(
    'jobs',
    [],
    'Completed jobs that a limit of their shard dropped before their retention ended. Counted by every replica of a shard.',
  ),
  queue_redriven_total: counter(
    'messages',
    [],
    'Dead letters moved back to their queue by a redrive. Counted by every replica of a shard.',
  ),
  queue_expired_total: counter(
    'messages',
    [],
    'Messages that expired before a consumer took them. Counted by every replica of a shard.',
  ),
  disk_history_dropped_total: counter(
    'items',
    ['kind'],
    'Job history dropped so that jobs can finish on a full disk, by kind: event, completed (a completed job with its progress and log), log (the log of another job). Counted by every replica of a shard.',
  ),
  queue_stale_receipts_total: counter(
    'receipts',
    [],
    'Receipts that workers presented after the message had been redelivered. Counted by every replica of a shard.',
  ),
} as const;

/** The `metric` of a `LimitWarning` about a queue that has lost completed jobs before their retention ended. */
export const EARLY_DROP_METRIC = 'queue_completed_dropped_total';
