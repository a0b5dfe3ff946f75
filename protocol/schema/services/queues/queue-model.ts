/** The names, limits, states and events that all queue operations share. */

import { isPrintable } from '../../../util/printable.js';
import { readAccess, writeAccess } from '../../primitives/permissions.js';
import { accessByName, limit, type NamingRule, scaledLimit } from '../service.js';
import { QUEUE_SETTINGS } from './queue-settings.js';

export const DEFAULT_QUEUE = 'default';

/** The naming rule for queues. '' means the default queue. */
export const QUEUE_NAMING: NamingRule = {
  isValid: isPrintable,
  rule: 'a queue name must not contain control characters',
};

export const queueOrDefault = (name: string) => (name === '' ? DEFAULT_QUEUE : name);
export const READS_QUEUE = accessByName(QUEUE_NAMING, (name) => readAccess('queue', queueOrDefault(name)));
export const WRITES_QUEUE = accessByName(QUEUE_NAMING, (name) => writeAccess('queue', queueOrDefault(name)));

export const JOB_KEY_BYTES_MAX = 1024;

export const QUEUE_LIMIT_DECLARATIONS = {
  job_key_bytes_max: limit(JOB_KEY_BYTES_MAX, 'Size of the key of a job, in UTF-8.'),
  queue_messages_max: limit(
    QUEUE_SETTINGS.max_messages.default,
    'Messages in one queue. This is the default of the setting `max_messages`. Dead letters do not count, but a queue rejects new jobs at twice its limit including them. The limit for a whole shard is four times the default, multiplied by the capacity factor: 32,000,000 with 4 shards.',
  ),
  queue_bytes_max: limit(
    QUEUE_SETTINGS.max_bytes.default,
    'Total size of the message bodies in one queue. This is the default of the setting `max_bytes`. Dead letters do not count, but a queue rejects new jobs at twice its limit including them. The limit for a whole shard is four times the default, multiplied by the capacity factor: 32 GiB with 4 shards.',
  ),
  queue_waiters_max: limit(
    100_000,
    'Commands that wait for messages of one queue. The limit for a whole shard is four times as high, multiplied by the capacity factor: 3,200,000 with 4 shards.',
  ),
  queues_max: scaledLimit(
    10_000,
    'Queues in a shard that have messages or waiters. Queues with their own settings have a separate limit of the same size.',
  ),
  messages_per_command_max: limit(
    1000,
    'Messages in one `queue.produce`, `queue.consume` or `queue.ack`, and rows in one `queue.peek` or `queue.list` response.',
  ),
  moves_per_command_max: limit(
    10_000,
    'Messages that one `queue.redrive_page` or `queue.clear` changes, unless the work budget of its log entry ends first.',
  ),
  dedup_bytes_max: limit(
    64 << 20,
    'Total size of the deduplication IDs of one queue, counting 60 extra bytes per ID. The limit for a whole shard is four times as high, multiplied by the capacity factor: 2 GiB with 4 shards.',
  ),
  dedup_ids_max: scaledLimit(200_000, 'Deduplication IDs of recurring messages in a shard.'),
  visibility_ms_max: limit(
    QUEUE_SETTINGS.visibility_ms.max,
    'Longest visibility timeout: 12 hours. A worker that needs longer must extend it.',
  ),
  max_deliver_max: limit(QUEUE_SETTINGS.max_deliver.max, 'Highest `max_deliver` setting of a queue.'),
  reason_length_max: limit(255, 'Length of the failure reason of a job.'),
  reasons_max: scaledLimit(
    1_000_000,
    'Dead letters of a shard whose last error is stored. At the limit, the queue that stores the most errors loses one. Jobs that are being retried have a separate limit of the same size.',
  ),
  stack_length_max: limit(2000, 'Length of the stack trace that a worker reports with a failure.'),
  job_value_bytes_max: limit(65_536, 'Encoded size of a progress value, or of a job result that is not chunked.'),
  job_events_max: scaledLimit(
    100_000,
    'Job events that all queues of a shard retain. At the limit, the queue with the most events loses its oldest.',
  ),
  job_events_bytes_max: scaledLimit(
    64 << 20,
    'Total size of job results and other event values in a shard. At the limit, the queue with the most bytes loses its oldest events.',
  ),
  group_holds_max: scaledLimit(
    10_000,
    'Message groups and unique keys of a shard that wait for the handler of a removed job. At the limit, a removal unblocks the next job immediately.',
  ),
  rate_max: limit(QUEUE_SETTINGS.rate.max, 'Highest rate limit of a queue, in deliveries per rate period.'),
  schedules_max: scaledLimit(10_000, 'Schedules of all queues in a shard.'),
  stacks_max: scaledLimit(
    100_000,
    'Stack traces of dead letters in a shard. At the limit, the queue that stores the most stack traces loses one. Jobs that are being retried have a separate limit of the same size.',
  ),
};

/** Message priorities. Higher priorities are delivered first. */
export const PRIORITY = { lowest: 0, normal: 4, highest: 9 } as const;

/** The message states of release 0.2.0. In its operations, `delayed` includes blocked messages. */
export const LEGACY_STATES = ['ready', 'delayed', 'taken', 'dead'] as const;
export type LegacyMessageState = (typeof LEGACY_STATES)[number];

export const MESSAGE_STATES = [...LEGACY_STATES, 'blocked'] as const;

/**
 * A message's state. `ready`: can be delivered. `delayed`: waits for its delay or retry backoff to end. `taken`: in
 * flight. `dead`: in the dead-letter queue. `blocked`: waits for an earlier message of its message group, or for
 * its children.
 */
export type MessageState = (typeof MESSAGE_STATES)[number];

/** The job events of release 0.2.0. The operations of that release return no other events. */
export const LEGACY_EVENTS = ['progress', 'completed', 'failed', 'dead'] as const;

/** The job events of release 0.3.0. The last of these that a job has is its status. */
export const STATUS_EVENTS = [
  ...LEGACY_EVENTS,
  'removed',
  'purged',
  'expired',
  'redriven',
  'released',
  'replaced',
] as const;
export type StatusEventKind = (typeof STATUS_EVENTS)[number];

/** The kinds of job events. Stored rows contain the index, so new kinds must be appended. */
export const JOB_EVENTS = [
  ...STATUS_EVENTS,
  'added',
  'ready',
  'delayed',
  'taken',
  'drained',
  'paused',
  'resumed',
  'custom',
] as const;
export type JobEventKind = (typeof JOB_EVENTS)[number];

const FINAL_EVENTS: ReadonlySet<JobEventKind> = new Set([
  'completed',
  'dead',
  'removed',
  'purged',
  'expired',
  'replaced',
]);

/** True for the job events that end a wait for the job's result. */
export function isFinalEvent(event: JobEventKind | undefined): boolean {
  return event !== undefined && FINAL_EVENTS.has(event);
}

/**
 * The status of an acknowledgement. `late`: the message was requeued but not yet redelivered, or is already gone.
 * `stale`: the message was redelivered, and stays in the queue. `unknown`: no such delivery ever existed.
 */
export const ACK_STATUS = { done: 0, late: 1, stale: 2, unknown: 3 } as const;

/** Each restore begins a generation of delivery numbers, so that no earlier receipt is valid for a restored job. */
export const GENERATION_COUNT = 1024;

/** The queue name that precedes a formatted command, or '' for the default queue. */
export function queuePrefix(queue: string): string {
  return queue === '' || queue === DEFAULT_QUEUE ? '' : `${queue}: `;
}

export const VISIBILITY_MS_MAX = QUEUE_LIMIT_DECLARATIONS.visibility_ms_max.value;
