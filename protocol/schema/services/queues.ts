/**
 * Declares work queues. A message is delivered to one worker at a time, and is removed when that worker acknowledges
 * it. The worker identifies the delivery by its *receipt*: (message ID, delivery number). See also `MessageState`.
 */

import {
  any,
  between,
  either,
  type Field,
  flag,
  list,
  named,
  oneOf,
  orNull,
  text,
  tuple,
  u32,
  u53,
} from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { isPrintable } from '../../util/printable.js';
import { clamped, decodableBytes, identifier, opaqueBytes, quantity, ranged } from '../primitives/bounds.js';
import { counter, gauge, histogram, limitedGauge } from '../primitives/metric.js';
import { READ_ALL_ACCESS, readAccess, writeAccess } from '../primitives/permissions.js';
import { formatExactMs, formatMsFlag, formatMsgpack } from './command-format.js';
import {
  cliNameOf,
  formatSetting,
  fromPositional,
  NAMED_SETTINGS,
  POSITIONAL_SETTINGS,
  QUEUE_DEFAULTS,
  QUEUE_SETTINGS,
  type QueueSettingsChange,
  SETTING_CHANGES,
  SETTING_ENTRIES,
  toPositional,
} from './queue-settings.js';
import { scopedListing } from './scoped.js';
import { command, limit, type NamingRule, read } from './service.js';

export const DEFAULT_QUEUE = 'default';

/** The naming rule for queues. '' means the default queue. */
export const QUEUE_NAMING: NamingRule = {
  isValid: isPrintable,
  rule: 'a queue name must not contain control characters',
};

export const queueOrDefault = (name: string) => (name === '' ? DEFAULT_QUEUE : name);
export const QUEUE_READ_ACCESS = { fromName: (name: string) => readAccess('queue', queueOrDefault(name)) };
export const QUEUE_WRITE_ACCESS = { fromName: (name: string) => writeAccess('queue', queueOrDefault(name)) };

const limits = {
  queue_messages_max: limit(
    1_000_000,
    'Messages in one queue. Dead letters have a separate limit of the same size. The limit for a whole shard is four times as high.',
  ),
  queue_bytes_max: limit(
    1 << 30,
    'Total size of the message bodies in one queue. Dead letters have a separate limit of the same size. The limit for a whole shard is four times as high.',
  ),
  queue_waiters_max: limit(
    100_000,
    'Commands that wait for messages of one queue. The limit for a whole shard is four times as high.',
  ),
  queues_max: limit(
    10_000,
    'Queues in a shard that have messages or waiters. Queues with their own settings have a separate limit of the same size.',
  ),
  messages_per_command_max: limit(
    1000,
    'Messages in one `queue.produce`, `queue.consume` or `queue.ack`, and rows in one `queue.look` or `queue.list` response.',
  ),
  moves_per_command_max: limit(10_000, 'Messages that one `queue.redrive` or `queue.purge` changes.'),
  dedup_bytes_max: limit(
    64 << 20,
    'Total size of the deduplication IDs of one queue, counting 60 extra bytes per ID. The limit for a whole shard is four times as high.',
  ),
  dedup_ids_max: limit(
    200_000,
    'Deduplication IDs of recurring messages in a shard. While a node of an earlier release is a member, all deduplication IDs count.',
  ),
  visibility_ms_max: limit(
    QUEUE_SETTINGS.visibility_ms.max,
    'Longest visibility timeout: 12 hours. A worker that needs longer must extend it.',
  ),
  max_deliver_max: limit(QUEUE_SETTINGS.max_deliver.max, 'Highest `max_deliver` setting of a queue.'),
  reason_length_max: limit(255, 'Length of the failure reason of a job.'),
  reasons_max: limit(
    1_000_000,
    'Dead letters of a shard whose last error is stored. Further dead letters have no reason. Jobs that are being retried have a separate limit of the same size. While a node of an earlier release is a member, the limit is 10,000, and only dead letters have a reason.',
  ),
  stack_length_max: limit(2000, 'Length of the stack trace that a worker reports with a failure.'),
  job_value_bytes_max: limit(65_536, 'Size of a job result or a progress value.'),
  job_events_max: limit(
    100_000,
    'Job events that all queues of a shard retain. At the limit, the queue with the most events loses its oldest.',
  ),
  job_events_bytes_max: limit(
    64 << 20,
    'Total size of job results and other event values in a shard. At the limit, the queue with the most bytes loses its oldest events.',
  ),
  group_holds_max: limit(
    10_000,
    'Message groups of a shard that wait for the handler of a removed job. At the limit, a removal unblocks its message group immediately.',
  ),
  rate_max: limit(QUEUE_SETTINGS.rate.max, 'Highest rate limit of a queue, in messages per second.'),
  schedules_max: limit(10_000, 'Schedules of all queues in a shard.'),
  stacks_max: limit(
    100_000,
    'Stored errors of dead letters in a shard, beyond which further errors are stored without their stack trace. Jobs that are being retried have a separate limit of the same size. While a node of an earlier release is a member, the limit is 2,000.',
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

/** The kinds of job events. Stored rows contain the index, so new kinds must be appended. */
export const JOB_EVENTS = [...LEGACY_EVENTS, 'removed', 'purged', 'expired', 'redriven', 'released'] as const;
export type JobEventKind = (typeof JOB_EVENTS)[number];

const FINAL_EVENTS: ReadonlySet<JobEventKind> = new Set(['completed', 'dead', 'removed', 'purged', 'expired']);

/** True for the job events that end a wait for the job's result. */
export function isFinalEvent(event: JobEventKind | undefined): boolean {
  return event !== undefined && FINAL_EVENTS.has(event);
}

/**
 * The status of an acknowledgement. `late`: the message was requeued but not yet redelivered, or is already gone.
 * `stale`: the message was redelivered, and stays in the queue. `unknown`: no such delivery ever existed.
 */
export const ACK_STATUS = { done: 0, late: 1, stale: 2, unknown: 3 } as const;

const { messages_per_command_max: batchLimit, reason_length_max, stack_length_max } = limits;
const name = text(LIMITS.name_length_max);
const body = opaqueBytes('body', LIMITS.body_bytes_max);
const reason = text(reason_length_max.value);
const stackTrace = text(stack_length_max.value);
const jobValue = orNull(opaqueBytes('result', limits.job_value_bytes_max.value));
// A node decodes a progress value that is short enough to be a number, to report it as a percentage in its status.
const progress = orNull(decodableBytes('progress', limits.job_value_bytes_max.value, 9));
const legacyEvent = named('event', oneOf(...LEGACY_EVENTS));
const anyEvent: Field<JobEventKind> = named('event', oneOf(...JOB_EVENTS));
const JOB_STATUS = tuple(flag, orNull(tuple(anyEvent, u53, jobValue)));
const id = named('id', identifier('id', u53));
const delivery = named('delivery', identifier('delivery', u32));
const priority = ranged('priority', u32, PRIORITY.lowest, PRIORITY.highest);
const maxCount = clamped('most', u32, batchLimit.value);
const wait_ms = quantity('wait_ms', u32);
const delay_ms = quantity('delay_ms', u53);
const every_ms = quantity('every_ms', u53);
const scheduleName = ranged('name', name, 1, LIMITS.name_length_max);
export const SCHEDULE_ARGUMENT = [scheduleName, body, priority, name, name, every_ms, flag] as const;
export const SCHEDULE_ROW = [name, body, u32, name, name, u53, flag, orNull(u53)] as const;
/** A visibility timeout of 0 selects the queue's setting. */
const visibility_ms = ranged('visibility_ms', u32, 0, limits.visibility_ms_max.value);
const legacyState: Field<LegacyMessageState> = named('state', oneOf(...LEGACY_STATES));
const legacyStateOrAll = named("state or ''", oneOf('', ...LEGACY_STATES));
const messageState: Field<MessageState> = named('state', oneOf(...MESSAGE_STATES));
const messageStateOrAll = named("state or ''", oneOf('', ...MESSAGE_STATES));
const bulkResult = tuple(u53, u53);
/** The messages to produce: [[body, delay_ms, priority, deduplication ID, expire_ms]...]. */
const NEW_MESSAGES = list(tuple(body, delay_ms, priority, name, quantity('expire_ms', u53)), batchLimit.value);

/** Delivered messages: [[id, body, delivery number, failure count]...]. */
const DELIVERIES = list(tuple(id, body, delivery, u32), batchLimit.value);
/** As `DELIVERIES`, but a job that has properties such as headers has a fifth value: [[name, value]...]. */
const JOB_DELIVERIES = list(
  either(tuple(id, body, delivery, u32), tuple(id, body, delivery, u32, list(tuple(name, any), 8))),
  batchLimit.value,
);

/** A queue's summary: [ready, delayed, taken, dead, age in ms of the oldest ready message, workers, settings]. */
const QUEUE_SUMMARY_FIELDS = [u32, u32, u32, u32, u53, u32, POSITIONAL_SETTINGS] as const;
const BLOCKED_COUNT_NOTE =
  'Once all members run 0.3.0, one more number follows: how many of the delayed messages are blocked by their message group.';

const SETTINGS_HELP_TEXT = SETTING_ENTRIES.map(([name, setting]) => {
  const values =
    'min' in setting
      ? `${setting.min} to ${setting.max}`
      : (setting.type === 'choice' ? setting.choices : [true, false]).join(' or ');
  const off = setting.off ? `; ${setting.off.value}: ${setting.off.meaning}` : '';
  return `\`${name}\`: ${setting.help} (${values}${off}; default: ${setting.default}).`;
}).join(' ');

const LIST_QUEUES = read(31, {
  since: 2,
  nameRule: QUEUE_NAMING,
  needs: READ_ALL_ACCESS,
  argument: tuple(name, name, maxCount),
  result: list(
    either(tuple(name, ...QUEUE_SUMMARY_FIELDS), tuple(name, ...QUEUE_SUMMARY_FIELDS, u32)),
    batchLimit.value,
  ),
  description: `Lists the queues of one shard in name order. Argument: \`[glob, after, most]\`, which selects up to \`most\` queues whose names match \`glob\` and sort after the name \`after\`. Result: one row per queue, \`[name, ready, delayed, taken, dead, age in ms of the oldest ready message, workers, settings]\`. The four numbers after the name count the messages in each state. \`workers\` counts the sessions that have messages in flight or wait for messages. ${BLOCKED_COUNT_NOTE}`,
  text: ([glob]) => `queues ${glob}`,
});

export const QUEUE_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    queues: limitedGauge('queues', ['group'], 'Queues in the shard that have messages or waiting consumers.'),
    queue_messages: limitedGauge(
      'messages',
      ['group'],
      'Messages in all queues of the shard, excluding dead letters. One queue can use a quarter of the limit.',
    ),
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
      'Messages not added because their deduplication ID was already in use. Counted by every replica of a shard.',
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
    queue_stale_receipts_total: counter(
      'receipts',
      [],
      'Receipts that workers presented after the message had been redelivered. Counted by every replica of a shard.',
    ),
  },
  operations: {
    'queue.enqueue': command(16, {
      since: 1,
      needs: QUEUE_WRITE_ACCESS,
      grows: true,
      nameRule: QUEUE_NAMING,
      argument: tuple(body),
      malformedMessage: 'invalid argument for queue.enqueue: expected [body], with the body as bytes',
      result: u53,
      description:
        'Appends a message with priority 4 to a queue. Argument: `[body]`, where the body is any MessagePack value, encoded as bytes. Result: the message ID, which is higher than all earlier IDs in this queue.',
      text: ([value], queue) => `${queuePrefix(queue)}enqueue(${formatMsgpack(value)})`,
    }),
    'queue.dequeue': command(17, {
      lasting: ['wait'],
      since: 1,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(wait_ms),
      malformedMessage: 'invalid argument for queue.dequeue: expected [wait_ms]',
      result: orNull(tuple(id, body)),
      description:
        'Removes the first message of a queue and returns it. The message is gone even if the reply is lost, so prefer `queue.take`. Argument: `[wait_ms]`, the longest time to wait if the queue is empty (0: do not wait). Result: `[id, body]`, or nil if no message arrived in time. If the command has to wait, the leader responds with `pending` and sends the result later.',
      text: formatDequeue,
    }),
    'queue.take': command(19, {
      lasting: ['wait'],
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(wait_ms),
      malformedMessage: 'invalid argument for queue.take: expected [wait_ms]',
      result: orNull(tuple(id, body)),
      description:
        'Returns the first message of a queue, and removes it only when the client confirms that it has received the result. Argument: `[wait_ms]`, the longest time to wait if the queue is empty, as in `queue.dequeue`. Result: `[id, body]`, or nil if there is no message. If the client cancels the command or its session ends before it confirms, the message is requeued. Cancelling with `lane.void` returns `VOID`, even if a message was delivered.',
      text: formatDequeue,
    }),
    'queue.size': read(18, {
      since: 1,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(),
      malformedMessage: 'invalid argument for queue.size: expected []',
      result: u53,
      description: 'Counts the messages of a queue that are ready for delivery. Argument: `[]`. Result: the count.',
      text: (_, queue) => `${queuePrefix(queue)}queue.size`,
    }),
    'queue.produce': command(20, {
      since: 2,
      needs: QUEUE_WRITE_ACCESS,
      grows: true,
      nameRule: QUEUE_NAMING,
      argument: tuple(NEW_MESSAGES, every_ms),
      result: list(tuple(id, flag), batchLimit.value),
      description:
        'Adds several messages to a queue atomically. Argument: `[[message...], every_ms]`, where a message is `[body, delay_ms, priority, deduplication ID or "", expire_ms]`. Result: `[id, whether it is a duplicate]` for each message. Priority 9 is delivered first; `queue.enqueue` uses 4. If a deduplication ID was used within the deduplication window of the queue, nothing is added and the result has the ID of the earlier message. A message expires if it is not taken within `expire_ms` after its delay ends (0: never). If `every_ms` is above 0, each message is delayed by that interval and recurs until its ID is removed. A recurring message replaces one with the same deduplication ID if the body, priority or interval differs.',
      text: ([messages, every_ms], queue) => {
        const [first] = messages;
        if (first === undefined || messages.length > 1)
          return `${queuePrefix(queue)}produce ${messages.length} messages`;
        const [value, delay_ms, priority, dedup, expire_ms] = first;
        const priorityFlag = priority === PRIORITY.normal ? '' : ` --priority ${priority}`;
        const dedupFlag = dedup === '' ? '' : ` --dedup ${dedup}`;
        const timeFlags = `${formatMsFlag('delay', delay_ms)}${formatMsFlag('expire', expire_ms)}${formatMsFlag('every', every_ms)}`;
        return `${queuePrefix(queue)}produce ${formatMsgpack(value)}${priorityFlag}${dedupFlag}${timeFlags}`;
      },
    }),
    'queue.consume': command(21, {
      lasting: ['wait', 'hold'],
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(clamped('most', u32, batchLimit.value, 1), wait_ms, visibility_ms, flag),
      result: DELIVERIES,
      description:
        "Delivers ready messages to a worker, which must then acknowledge them. Argument: `[most, wait_ms, visibility_ms, auto_ack]`. Result: `[id, body, delivery number, failure count]` for up to `most` messages, as many as fit one response. If no message is ready and `wait_ms` is above 0, the leader responds with `pending` and sends the result later: `[]` if `wait_ms` passes first. The worker must confirm that it has received the result, which starts the visibility timeout `visibility_ms` (0: the queue's setting). A message that is not acknowledged within that timeout counts as failed and becomes ready again. The messages are requeued without a failure if the worker cancels the command, or does not confirm it before the session ends or within `visibility_ms` (at most 30 s). If `auto_ack` is true, the confirmation itself removes the messages, as with `queue.take`.",
      text: ([maxCount, wait_ms, visibility_ms, auto_ack], queue) =>
        `${queuePrefix(queue)}consume${maxCount === 1 ? '' : ` --n ${maxCount}`}${formatMsFlag('wait', wait_ms)}${formatMsFlag('visibility', visibility_ms)}${auto_ack ? ' --auto-ack' : ''}`,
    }),
    'queue.work': command(185, {
      lasting: ['wait', 'hold'],
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      // As with `queue.finish`, a few acks and short results are accepted even if disks are nearly full.
      grows: (argument) => argument.length > 1024,
      argument: tuple(list(tuple(id, delivery, jobValue), batchLimit.value), maxCount, wait_ms, visibility_ms, flag),
      result: JOB_DELIVERIES,
      description:
        "Acknowledges a worker's finished jobs with their results, and then delivers its next jobs as `queue.consume` does. Argument: `[[[id, delivery number, job result or nil]...], most, wait_ms, visibility_ms, prefetch]`, where `most` can be 0. Result: that of `queue.consume`, except that a job with properties has a fifth value, `[[name, value]...]`. The property `headers` is the job's option `headers`, encoded as bytes. The property `needs_result` marks the child of a flow, whose result the worker must send even if the queue retains no events. A client must ignore properties that it does not know. If any of the finished jobs is no longer in flight with that delivery number, the command fails with `STALE_RECEIPT` and has no effect: send `queue.ack` or `queue.finish` to get the status of each job. A result or a `pending` response means that all the finished jobs are acknowledged, even if the wait later fails or is cancelled. If `prefetch` is true, confirming the result does not confirm its messages: the worker must send `queue.start` for each message within `visibility_ms` (at most 30 s), or the message is requeued without a failure.",
      text: ([acks, maxCount, wait_ms, , prefetch], queue) => {
        const ack = `ack ${formatReceipts(acks)}`;
        const consume = `${prefetch ? 'prefetch' : 'consume'}${maxCount === 1 ? '' : ` --n ${maxCount}`}${formatMsFlag('wait', wait_ms)}`;
        return `${queuePrefix(queue)}${acks.length === 0 ? consume : maxCount === 0 ? ack : `${ack}, ${consume}`}`;
      },
    }),
    'queue.start': command(186, {
      since: 4,
      unsequenced: true,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(list(tuple(id, delivery), batchLimit.value), visibility_ms),
      result: named('nil', any),
      description:
        "Confirms that a worker is starting the handlers of messages that `queue.work` has prefetched, which starts their visibility timeout. Argument: `[[[id, delivery number]...], visibility_ms]`, where a `visibility_ms` of 0 selects the queue's setting. Result: nil. Messages that are already confirmed, redelivered or gone are ignored. It can be sent as an unsequenced command.",
      text: ([receipts], queue) => `${queuePrefix(queue)}start ${formatReceipts(receipts)}`,
    }),
    'queue.ack': command(22, {
      since: 2,
      needs: ([, followUps], name) =>
        [name, ...followUps.map(([queue]) => queue)].map((queueName) =>
          writeAccess('queue', queueOrDefault(queueName)),
        ),
      grows: hasFollowUps,
      nameRule: QUEUE_NAMING,
      argument: tuple(
        list(tuple(id, delivery), batchLimit.value),
        list(tuple(name, body, delay_ms, priority), batchLimit.value),
      ),
      result: list(tuple(u32, delivery), batchLimit.value),
      description:
        'Acknowledges delivered messages, and can add follow-up messages in the same atomic step. Argument: `[[receipt...], [follow-up...]]`. A receipt is `[id, delivery number]`, and a follow-up is `[queue, body, delay_ms, priority]`. Result: `[status, current delivery number]` for each receipt. Status 0: acknowledged. Status 1: acknowledged late (the message was requeued but not yet redelivered, or is already gone). Status 2: stale (the message was redelivered, and stays in the queue). Status 3: unknown delivery. If there are follow-ups, the whole command fails with `STALE_RECEIPT` for status 2, and with `NOT_FOUND` for status 3 or a message that is gone. It also fails if the queue of a follow-up is full, or is in another shard (`INVALID`).',
      text: ([receipts, followUps], queue) => {
        const followUpFlags = followUps.map(([to, value]) => ` --produce ${to} ${formatMsgpack(value)}`).join('');
        return `${queuePrefix(queue)}ack ${formatReceipts(receipts)}${followUpFlags}`;
      },
    }),
    'queue.nack': command(23, {
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(id, delivery, orNull(delay_ms), flag),
      result: tuple(legacyState, u53),
      description:
        'Reports that a worker failed to process a message, so that the message is retried after a delay. Argument: `[id, delivery number, delay_ms or nil, release]`. Result: `[new state of the message, ms until it is ready]`. A nil delay selects the backoff of the retry policy, which consists of the job options or queue settings `max_deliver`, `backoff`, `backoff_ms`, `backoff_max_ms` and `jitter_percent`. After `max_deliver` failures, the message becomes a dead letter. If `release` is true, no failure is counted, and a nil delay requeues the message immediately.',
      text: ([messageId, delivery, delay_ms, release], queue) =>
        `${queuePrefix(queue)}nack ${messageId}.${delivery}${delay_ms === null ? '' : ` --delay ${formatExactMs(delay_ms)}`}${release ? ' --release' : ''}`,
    }),
    'queue.extend': command(24, {
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(id, delivery, visibility_ms),
      result: u53,
      description:
        "Gives a worker more time for a message by restarting its visibility timeout. Argument: `[id, delivery number, visibility_ms]`, where a `visibility_ms` of 0 selects the queue's setting. Result: the new visibility timeout in ms. If the timeout has expired but the message was not redelivered, the worker gets the message back, unless the queue is at its concurrency limit.",
      text: ([messageId, delivery, visibility_ms], queue) =>
        `${queuePrefix(queue)}extend ${messageId}.${delivery}${visibility_ms === 0 ? '' : ` ${formatExactMs(visibility_ms)}`}`,
    }),
    'queue.reject': command(25, {
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(id, delivery, reason),
      result: legacyState,
      description:
        'Moves a delivered message to the dead-letter queue without a retry. Argument: `[id, delivery number, reason]`. Result: the new state, `dead`.',
      text: ([messageId, delivery, reason], queue) =>
        `${queuePrefix(queue)}reject ${messageId}.${delivery}${reason === '' ? '' : ` ${JSON.stringify(reason)}`}`,
    }),
    'queue.redrive': command(26, {
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(clamped('most', u32, limits.moves_per_command_max.value)),
      result: bulkResult,
      description:
        'Moves dead letters back into their queue, as far as the queue has capacity. They become ready at their original positions, with a failure count of 0. Argument: `[maximum number to move, or 0 for all]`. Result: `[number moved, dead letters left]`. One command moves at most 10,000 messages: repeat it for the rest.',
      text: ([maxCount], queue) => `${queuePrefix(queue)}redrive ${maxCount === 0 ? 'all' : maxCount}`,
    }),
    'queue.purge': command(27, {
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(legacyStateOrAll),
      result: bulkResult,
      description:
        'Removes the messages of a queue that are in a given state. Argument: `[state]`, where `""` selects all messages that are not in flight. Result: `[number removed, number left]`. One command removes at most 10,000 messages: repeat it for the rest.',
      text: ([filter], queue) => `${queuePrefix(queue)}purge${filter === '' ? '' : ` ${filter}`}`,
    }),
    'queue.remove': command(28, {
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(id),
      result: legacyState,
      description:
        'Removes one message from a queue. Argument: `[id]`. Result: the state that the message had. Fails with `NOT_FOUND` if the message does not exist.',
      text: ([messageId], queue) => `${queuePrefix(queue)}remove ${messageId}`,
    }),
    'queue.set': command(29, {
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(
        orNull(quantity('concurrency', u32)),
        orNull(ranged('max_deliver', u32, 0, limits.max_deliver_max.value)),
        orNull(ranged('visibility_ms', u32, 1, limits.visibility_ms_max.value)),
        orNull(quantity('dedup_window_ms', u32)),
        orNull(flag),
      ),
      result: named('settings', POSITIONAL_SETTINGS),
      description: `Changes the settings of a queue. Argument: \`[concurrency, max_deliver, visibility_ms, dedup_window_ms, paused]\`, where nil leaves a setting unchanged. Result: the resulting settings. Defaults: \`${JSON.stringify(toPositional(QUEUE_DEFAULTS)).replaceAll(',', ', ')}\`. \`concurrency\` limits the messages in flight across all workers. \`max_deliver\` is the number of failures after which a message becomes a dead letter (0: never). \`visibility_ms\` is the time that a worker has to acknowledge a message. \`dedup_window_ms\` is how long a deduplication ID is retained (0 also discards the retained IDs). A paused queue delivers no messages.`,
      text: (values, queue) => formatSettings(fromPositional(values), queue),
    }),
    'queue.configure': command(183, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(SETTING_CHANGES),
      malformedMessage:
        'invalid argument for queue.configure: expected [[[name, value]...]], with known settings and their types',
      result: NAMED_SETTINGS,
      description: `Changes any settings of a queue atomically: if one value is rejected, none changes. It replaces \`queue.set\`, \`queue.keep\` and \`queue.rate\`. Argument: \`[[[name, value]...]]\`. Result: all settings, as from \`queue.settings\`. ${SETTINGS_HELP_TEXT}`,
      text: ([changes], queue) => formatSettings(Object.fromEntries(changes), queue),
    }),
    'queue.settings': read(184, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(),
      result: NAMED_SETTINGS,
      description:
        'Returns all settings of a queue, which `queue.configure` describes. Argument: `[]`. Result: `[[name, value]...]`. A client must ignore names that it does not know.',
      text: (_, queue) => `${queuePrefix(queue)}queue.settings`,
    }),
    'queue.look': read(30, {
      since: 2,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(legacyStateOrAll, clamped('priority', u32, PRIORITY.highest), id, maxCount),
      result: list(tuple(id, legacyState, body, u32, u32, u53, reason, u32), batchLimit.value),
      description:
        'Lists the messages of a queue in delivery order, one page at a time, without taking them. Argument: `[state, priority, id, page size]`. `state` selects `ready`, `delayed`, `taken` (in flight) or `dead` messages. `priority` and `id` are those of the last message of the previous page, or 9 and 0 for the first page. Result: one row per message, `[id, state, body, delivery count, failure count, ms until it is ready or its visibility timeout expires, failure reason, priority]`. A page can be short, so continue until a page is empty.',
      text: ([filter], queue) => `${queuePrefix(queue)}peek ${filter}`,
    }),
    'queue.list': LIST_QUEUES,
    'queue.list_scoped': scopedListing(161, 'queue', 'queue.list', LIST_QUEUES),
    'queue.fail': command(96, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(id, delivery, orNull(delay_ms), reason, stackTrace),
      result: tuple(legacyState, u53),
      description:
        'Reports that a worker failed to process a message, as `queue.nack` does, and adds a reason and a stack trace. Both are stored until the message fails again, is redriven or is deleted. Argument: `[id, delivery number, retry delay in ms or nil, reason, stack trace]`. Result: `[new state of the message, ms until it is ready]`.',
      text: ([messageId, delivery, delay_ms, reason], queue) =>
        `${queuePrefix(queue)}nack ${messageId}.${delivery}${delay_ms === null ? '' : ` --delay ${formatExactMs(delay_ms)}`} ${JSON.stringify(reason)}`,
    }),
    'queue.stacks': read(97, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(list(id, batchLimit.value)),
      result: list(stackTrace, batchLimit.value),
      description:
        'Returns the stack traces that workers reported with the last failures of messages. Argument: `[[message ID...]]`. Result: one stack trace per ID, or `""` where none is stored. Fails with `TOO_BIG` if the traces do not fit one response; those of 170 messages always fit.',
      text: (_, queue) => `${queuePrefix(queue)}queue.stacks`,
    }),
    'queue.find': read(98, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(),
      result: either(tuple(...QUEUE_SUMMARY_FIELDS, u53, u32), tuple(...QUEUE_SUMMARY_FIELDS, u53, u32, u32)),
      description: `Returns the statistics and settings of one queue. Argument: \`[]\`. Result: \`[ready, delayed, taken, dead, age in ms of the oldest ready message, workers, settings, keep_ms, rate]\`. The first four numbers count the messages in each state, and \`workers\` and \`settings\` are as in \`queue.list\`. \`keep_ms\` is the retention period of job events, and \`rate\` is the rate limit. ${BLOCKED_COUNT_NOTE}`,
      text: (_, queue) => `${queuePrefix(queue)}queue.find`,
    }),
    'queue.keep': command(99, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(quantity('keep_ms', u53)),
      result: u53,
      description:
        'Sets how long a queue retains job events and results. Argument: `[retention period in ms]`. Result: the new period. Default: 0 (not retained).',
      text: ([keep_ms], queue) => formatSettings({ keep_ms }, queue),
    }),
    'queue.finish': command(100, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      // A short result is accepted even if disks are nearly full, so a worker can record why a larger one was rejected.
      grows: (argument) => argument.length > 1024,
      argument: tuple(id, delivery, jobValue),
      result: tuple(u32, delivery),
      description:
        'Acknowledges one message and stores the result of its job. Argument: `[id, delivery number, job result]`. Result: `[status, current delivery number]`, where the status is 0 for success and otherwise as in `queue.ack`.',
      text: ([messageId, delivery], queue) => `${queuePrefix(queue)}ack ${messageId}.${delivery}`,
    }),
    'queue.progress': command(101, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      grows: true,
      argument: tuple(id, delivery, progress),
      result: flag,
      description:
        "Reports a worker's progress on a job. Argument: `[id, delivery number, progress value]`. Result: whether the queue retains the value.",
      text: ([messageId, delivery, value], queue) =>
        `${queuePrefix(queue)}progress ${messageId}.${delivery}${value === null ? '' : ` ${formatMsgpack(value)}`}`,
    }),
    'queue.listen': command(102, {
      lasting: ['wait'],
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(orNull(identifier('number', u53)), maxCount, wait_ms),
      result: tuple(u53, u53, list(tuple(id, legacyEvent, u53, jobValue), batchLimit.value)),
      description:
        'Returns the job events of a queue in order, and can wait for the next one. Argument: `[number, most, wait_ms]`, which selects up to `most` events after the event with that number. Result: `[last event number, count of missed events, [[job ID, event, ms ago, value]...]]`. The events are `progress` with its value, `completed` with the job result, and `failed` and `dead` with the reason. Missed events are those that were discarded before the request. If there are no events, the leader can respond with `pending` and send the result later. A nil `number` returns only the current event number.',
      text: (_, queue) => `${queuePrefix(queue)}listen`,
    }),
    'queue.schedule': command(104, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      grows: true,
      argument: tuple(...SCHEDULE_ARGUMENT),
      result: flag,
      description:
        'Creates or updates a schedule, which adds a message to a queue at recurring times. Argument: `[schedule name, body, priority, cron expression or "", time zone, every_ms, skips]`. Result: true. The schedule runs at the times of the cron expression in the time zone (`""` for UTC), or else every `every_ms`. Runs that are missed by more than a minute are made up by a single run, or skipped if `skips` is true.',
      text: ([scheduleName, value, , cron, , every_ms], queue) =>
        `${queuePrefix(queue)}schedule ${scheduleName} ${formatMsgpack(value)} ${cron === '' ? formatExactMs(every_ms) : JSON.stringify(cron)}`,
    }),
    'queue.unschedule': command(105, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(name),
      result: flag,
      description:
        'Removes a schedule from a queue. Argument: `[schedule name]`. Result: whether the schedule existed.',
      text: ([scheduleName], queue) => `${queuePrefix(queue)}unschedule ${scheduleName}`,
    }),
    'queue.schedules': read(106, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(name, maxCount),
      result: list(
        either(tuple(...SCHEDULE_ROW), tuple(...SCHEDULE_ROW, text(LIMITS.message_length_max))),
        batchLimit.value,
      ),
      description:
        'Lists the schedules of a queue in name order, one page at a time. Argument: `[name after which to start, page size]`. Result: one row per schedule, `[name, body, priority, cron expression, time zone, every_ms, skips, ms until the next run or nil]`. The first seven values are those given to `queue.schedule`. If a schedule cannot run or may run at unintended times, the reason follows as a ninth value. A page can be short, so continue until a page is empty.',
      text: (_, queue) => `${queuePrefix(queue)}schedules`,
    }),
    'queue.rate': command(107, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(quantity('rate', between(0, limits.rate_max.value))),
      result: u32,
      description:
        'Sets the rate limit of a queue. Argument: `[deliveries per second across all workers]`. Result: the new limit. Default: 0 (unlimited). Deliveries are paced evenly, with bursts of at most a tenth of the rate.',
      text: ([rate], queue) => formatSettings({ rate }, queue),
    }),
    'queue.line': command(108, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      grows: true,
      argument: tuple(name, NEW_MESSAGES),
      result: list(tuple(id, flag), batchLimit.value),
      description:
        'Adds messages to a message group, which delivers one message at a time, in the order added. Each message waits until the previous one is acknowledged or is a dead letter. Argument: `[message group, [[body, 0, priority, deduplication ID, expire_ms]...]]`, with the message fields of `queue.produce`. Result: `[id, whether it is a duplicate]` for each message. Waiting messages count as `delayed`, except in operations that report the state `blocked`.',
      text: ([group, messages], queue) => `${queuePrefix(queue)}produce ${messages.length} --group ${group}`,
    }),
    'queue.enqueue_many': command(109, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      grows: true,
      argument: tuple(list(body, batchLimit.value)),
      result: list(u53, batchLimit.value),
      description:
        'Appends several messages to a queue, as if by one `queue.enqueue` each, in order. Argument: `[[body...]]`. Result: the ID of each message, or 0 if the queue had no capacity for that message. If no message is accepted, the command fails with the error of the first.',
      text: ([bodies], queue) => `${queuePrefix(queue)}enqueue ${bodies.length} messages`,
    }),
    'queue.recall': read(103, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(id),
      result: orNull(tuple(legacyEvent, u53, jobValue)),
      description:
        'Returns the last retained `progress`, `completed`, `failed` or `dead` event of a job. Argument: `[job ID]`. Result: `[event, ms ago, value]` as in `queue.listen`, or nil if there is no such event.',
      text: ([messageId], queue) => `${queuePrefix(queue)}recall ${messageId}`,
    }),
    'queue.events': read(190, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(orNull(identifier('number', u53))),
      result: tuple(u53, u53, list(tuple(id, anyEvent, u53, jobValue), batchLimit.value)),
      subscription: {
        topic: (_, queue) => ({ name: queueOrDefault(queue) }),
        next: (_, [last]): [number] => [last],
        isEmpty: ([after], [last]) => last === after,
      },
      description:
        "Returns the job events of a queue that follow a cursor. As a subscription, it sends each further event, and continues with the last event number of each result. Argument: `[event number]`, or `[nil]` to start at the current event number. Result: as from `queue.listen`, with five more kinds of events: `removed`, `purged`, `expired`, `redriven` and `released`. A `purged` or `redriven` event that has a value covers several jobs. The value is then a bitmap, in which bit `n % 8` of byte `n / 8` represents the job whose ID is the event's job ID plus n. Fails with `INVALID` if the queue has not reached the event number, or if it retains no events and none follow the cursor.",
      text: (_, queue) => `${queuePrefix(queue)}listen`,
    }),
    'queue.result': read(191, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(id, flag),
      result: JOB_STATUS,
      subscription: {
        topic: ([item], queue) => ({ name: queueOrDefault(queue), item }),
        next: ([jobId], [hasEnded, event]): [number, boolean] | undefined =>
          hasEnded || isFinalEvent(event?.[0]) ? undefined : [jobId, true],
        isEmpty: () => true,
      },
      description:
        'Returns the status of a job. As a subscription, it sends nothing until the job has ended, and then ends with that status. Argument: `[job ID, waiting]`. Result: as from `queue.report`. Fails with `INVALID` if the queue retains no events, unless `waiting` is true and the job has ended. A client sends false, and the leader sets `waiting` when it repeats the read.',
      text: ([messageId], queue) => `${queuePrefix(queue)}result ${messageId}`,
    }),
    'queue.report': read(137, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(id),
      result: JOB_STATUS,
      description:
        'Returns whether a job has ended, and its last retained event of any kind. Argument: `[job ID]`. Result: `[ended, [event, ms ago, value] or nil]`. `ended` is true if the job is a dead letter or is no longer in the queue.',
      text: ([messageId], queue) => `${queuePrefix(queue)}recall ${messageId}`,
    }),
    'queue.peek': read(138, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: tuple(messageStateOrAll, clamped('priority', u32, PRIORITY.highest), id, maxCount),
      result: list(tuple(id, messageState, body, u32, u32, u53, reason, u32), batchLimit.value),
      description:
        'Lists the messages of a queue without taking them. The argument and the result are those of `queue.look`, except for one state: a message that waits for an earlier message of its message group is `blocked` instead of `delayed`.',
      text: ([filter], queue) => `${queuePrefix(queue)}peek ${filter}`,
    }),
    'queue.clear': command(139, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(messageStateOrAll, identifier('below', u53)),
      result: bulkResult,
      description:
        'Removes the messages of a queue that are in a given state, up to 10,000 per command, highest ID first. Argument: `[state, cursor]`. The state is one that `queue.peek` reports, or `""` for all messages that are not in flight. Result: `[number removed, next cursor]`. Start with the cursor 0, and repeat with each returned cursor until it is 0. Messages that are added or unblocked between the commands have higher IDs, and stay.',
      text: ([filter], queue) => `${queuePrefix(queue)}purge${filter === '' ? '' : ` ${filter}`}`,
    }),
    'queue.discard': command(140, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(id),
      result: messageState,
      description:
        'Removes one message from a queue. Argument: `[id]`. Result: the state that the message had. Unlike `queue.remove`, it returns `blocked` for a message that was waiting for an earlier message of its message group.',
      text: ([messageId], queue) => `${queuePrefix(queue)}remove ${messageId}`,
    }),
    'queue.missing': read(141, {
      since: 4,
      nameRule: QUEUE_NAMING,
      // This read needs write permission, so that a worker that has lost it learns that its messages are lost too.
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(list(id, batchLimit.value)),
      result: list(id, batchLimit.value),
      description:
        'Checks which of the given messages are no longer in a queue. Workers poll it to abort the handlers of removed jobs. Argument: `[[id...]]`. Result: the IDs that are not in the queue.',
      text: (_, queue) => `${queuePrefix(queue)}queue.missing`,
    }),
  },
} as const;

/** The last byte of a `queue.ack` argument that has no follow-up messages: an empty MessagePack array. */
const EMPTY_ARRAY_TAG = 0x90;

export function hasFollowUps(argument: Buffer): boolean {
  return argument[argument.length - 1] !== EMPTY_ARRAY_TAG;
}

/** The queue name that precedes a formatted command, or '' for the default queue. */
export function queuePrefix(queue: string): string {
  return queue === '' || queue === DEFAULT_QUEUE ? '' : `${queue}: `;
}

function formatSettings(change: QueueSettingsChange, queue: string): string {
  const assignments = SETTING_ENTRIES.map(([name, setting]) => {
    const value = change[name];
    return value === undefined ? '' : ` ${cliNameOf(name)}=${formatSetting(setting, value)}`;
  });
  return `${queuePrefix(queue)}set${assignments.join('')}`;
}

function formatReceipts(receipts: readonly (readonly [id: number, delivery: number, ...unknown[]])[]): string {
  const [[messageId, deliveryNumber] = []] = receipts;
  return receipts.length === 1 ? `${messageId}.${deliveryNumber}` : `${receipts.length} messages`;
}

function formatDequeue([wait_ms]: readonly [number], queue: string): string {
  return `${queuePrefix(queue)}dequeue${formatMsFlag('wait', wait_ms)}`;
}
