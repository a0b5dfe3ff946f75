/** Declares the operations that add, list, configure and remove a queue's messages. */

import { either, type FieldValue, flag, list, orNull, tuple, u32, u53 } from '../../../encoding/fields.js';
import { clamped, identifier } from '../../primitives/bounds.js';
import { type Decoded, param, params } from '../../primitives/params.js';
import { MONITOR_ACCESS } from '../../primitives/permissions.js';
import { formatCounted, formatMsFlag, formatMsgpack } from '../command-format.js';
import { scopedListing } from '../scoped.js';
import { type AuditRule, command, read } from '../service.js';
import { onQueue, PRODUCES_JOBS, queueAccess } from './queue-access.js';
import {
  BLOCKED_COUNT_NOTE,
  BODY,
  batchLimit,
  body,
  bulkResult,
  every_ms,
  formatSettings,
  id,
  MESSAGE_ID,
  MOVES_MAX,
  messageState,
  messageStateOrAll,
  NAME_PAGE,
  NEW_MESSAGE,
  NEW_MESSAGES,
  name,
  PAGE_SIZE,
  peekParams,
  QUEUE_SUMMARY_FIELDS,
  reason,
  stackTrace,
} from './queue-fields.js';
import { PRIORITY, QUEUE_NAMING, queuePrefix, READS_QUEUE, WRITES_QUEUE } from './queue-model.js';
import { NAMED_SETTINGS, SETTING_CHANGES, SETTING_ENTRIES } from './queue-settings.js';

const SETTINGS_HELP_TEXT = SETTING_ENTRIES.map(([name, setting]) => {
  const off = setting.off ? `${setting.off.value}: ${setting.off.meaning}; ` : '';
  return `\`${name}\`: ${setting.help} (${off}default: ${setting.default}).`;
}).join(' ');

/** The pause that `queue.list` reports for a queue that is being restored, so that older clients show it as paused. */
export const RESTORING_PAUSE_MS = Number.MAX_SAFE_INTEGER;

export const STORED_BYTES_HELP =
  'the approximate bytes that each replica stores for the queue: its jobs in all states, including dead letters and retained completed jobs, with their results, progress and logs, and its events and deduplication IDs. Schedules and the failure reasons that `dead` shows do not count';

const BLOCKED = param('blocked', u32, 'the number of blocked messages', { default: 0, since: 4 });
const NAMED_SUMMARY = [param('name', name, 'the name of the queue'), ...QUEUE_SUMMARY_FIELDS, BLOCKED] as const;
const UNTHROTTLED_QUEUE = params(...NAMED_SUMMARY);
const QUEUE_FORMS = either(UNTHROTTLED_QUEUE, tuple(...NAMED_SUMMARY, tuple(u32, u32, u32, u32, u53)));
/** `toFields` omits the throttles: the same release appended them as `blocked`, but only to some rows. */
export const LISTED_QUEUE = {
  ...QUEUE_FORMS,
  toFields: UNTHROTTLED_QUEUE.toFields as (row: FieldValue<typeof QUEUE_FORMS>) => Decoded<typeof UNTHROTTLED_QUEUE>,
};
export const QUEUE_STATUS = params(
  ...QUEUE_SUMMARY_FIELDS,
  param('keep_ms', u53, 'the retention period of job events'),
  param('rate', u32, 'the rate limit'),
  BLOCKED,
);

const LIST_QUEUES = read(31, {
  listsShard: true,
  since: 2,
  nameRule: QUEUE_NAMING,
  needs: MONITOR_ACCESS,
  argument: params(param('glob', name, 'the pattern that the names must match'), ...NAME_PAGE),
  result: list(LISTED_QUEUE, batchLimit.value),
  description: `Lists the queues of one shard in name order. Result: one row per queue. ${BLOCKED_COUNT_NOTE} If the queue has a rate limit or a timed pause, \`blocked\` is followed by \`[rate, rate_period_ms, group_rate, group_rate_period_ms, ms until the pause ends]\`. A queue that is being restored reports a pause of 2^53 - 1 ms.`,
  text: ({ glob }) => `queues ${glob}`,
});

export const REDRIVE_POSITION = params(
  param('priority', clamped('priority', u32, PRIORITY.highest), 'the priority of the last redriven message'),
  param('id', id, 'the ID of the last redriven message'),
  param('highestId', id, 'the highest ID when the redrive began'),
);
const REDRIVE_CURSOR = orNull(REDRIVE_POSITION);

const PURGE_CURSOR = param('cursor', identifier('below', u53), 'the cursor of the previous result, or 0');

export const PEEKED_MESSAGE = params(
  param('id', id, 'the ID of the message'),
  param('state', messageState, 'the state of the message'),
  param('body', body, 'the body of the message'),
  param('deliveries', u32, 'the number of deliveries'),
  param('failures', u32, 'the number of failures'),
  param('until_ms', u53, 'the time until the state changes'),
  param('reason', reason, 'the reason of the last failure'),
  param('priority', u32, 'the priority'),
);

const PURGE_AUDIT: AuditRule<{ readonly cursor: number }, readonly [removed: number, next: number]> = {
  isLaterPage: ({ cursor }) => cursor > 0,
  progress: ([jobs, next]) => ({ jobs, isLast: next === 0 }),
};

export const CORE_OPERATIONS = {
  'queue.enqueue': command(16, {
    addsJobs: true,
    since: 1,
    ...PRODUCES_JOBS,
    grows: true,
    argument: params(BODY),
    result: u53,
    description:
      'Appends a message with priority 4 to a queue. Result: the message ID, which is higher than all earlier IDs in this queue.',
    text: ({ body }, queue) => `${queuePrefix(queue)}enqueue(${formatMsgpack(body)})`,
  }),
  'queue.enqueue_many': command(109, {
    addsJobs: true,
    since: 4,
    ...PRODUCES_JOBS,
    grows: true,
    argument: params(param('bodies', list(body, batchLimit.value), 'the bodies of the messages')),
    result: list(u53, batchLimit.value),
    description:
      'Appends several messages to a queue, as if by one `queue.enqueue` each, in order. Result: the ID of each message, or 0 if the queue had no capacity for that message. If no message is accepted, the command fails with the error of the first.',
    text: ({ bodies }, queue) => `${queuePrefix(queue)}enqueue ${bodies.length} messages`,
  }),
  'queue.produce': command(20, {
    addsJobs: true,
    since: 2,
    ...PRODUCES_JOBS,
    // A recurring message is a schedule.
    needs: {
      ...PRODUCES_JOBS.needs,
      fromArgument: ({ every_ms }, queue) => (every_ms > 0 ? queueAccess(queue, 'write') : undefined),
    },
    grows: true,
    argument: params(NEW_MESSAGES, param('every_ms', every_ms, 'the interval at which the messages recur, or 0')),
    result: list(tuple(id, flag), batchLimit.value),
    description:
      'Adds several messages to a queue atomically. Result: `[id, whether it is a duplicate]` for each message. If a deduplication ID was used within the deduplication window of the queue, nothing is added and the result has the ID of the earlier message. If `every_ms` is above 0, each message is delayed by that interval and recurs until its ID is removed. A recurring message replaces one with the same deduplication ID if the body, priority or interval differs.',
    text: ({ messages, every_ms }, queue) => {
      const [first] = messages;
      if (first === undefined || messages.length > 1) return `${queuePrefix(queue)}produce ${messages.length} messages`;
      const { body, delay_ms, priority, dedup, expire_ms } = NEW_MESSAGE.toFields(first);
      const priorityFlag = priority === PRIORITY.normal ? '' : ` --priority ${priority}`;
      const dedupFlag = dedup === '' ? '' : ` --dedup ${dedup}`;
      const timeFlags = `${formatMsFlag('delay', delay_ms)}${formatMsFlag('expire', expire_ms)}${formatMsFlag('every', every_ms)}`;
      return `${queuePrefix(queue)}produce ${formatMsgpack(body)}${priorityFlag}${dedupFlag}${timeFlags}`;
    },
  }),
  'queue.line': command(108, {
    addsJobs: true,
    since: 3,
    ...PRODUCES_JOBS,
    grows: true,
    argument: params(param('group', name, 'the message group'), NEW_MESSAGES),
    result: list(tuple(id, flag), batchLimit.value),
    description:
      'Adds messages to a message group, which delivers one message at a time, in the order added. Each message waits until the previous one is acknowledged or is a dead letter. The delay of each message must be 0. Result: `[id, whether it is a duplicate]` for each message. Waiting messages count as `delayed`, except in operations that report the state `blocked`.',
    text: ({ group, messages }, queue) => `${queuePrefix(queue)}produce ${messages.length} --group ${group}`,
    summary: ({ group, messages }, queue) =>
      `${queuePrefix(queue)}produce ${formatCounted(messages.length, 'message')} --group ${group}`,
  }),
  'queue.size': read(18, {
    since: 1,
    ...onQueue('read', 'monitor'),
    argument: params(),
    result: u53,
    description: 'Counts the messages of a queue that are ready for delivery. Result: the count.',
    text: (_, queue) => `${queuePrefix(queue)}queue.size`,
  }),
  'queue.peek': read(138, {
    since: 4,
    ...READS_QUEUE,
    argument: peekParams(messageStateOrAll),
    result: list(PEEKED_MESSAGE, batchLimit.value),
    description:
      'Lists the messages of a queue in delivery order, one page at a time, without taking them. The states are `ready`, `delayed`, `blocked` (waiting for an earlier message of its message group), `taken` (in flight) and `dead`. Result: one row per message, `[id, state, body, delivery count, failure count, ms until it is ready or its visibility timeout expires, failure reason, priority]`. A page can be short, so continue until a page is empty.',
    text: ({ state }, queue) => `${queuePrefix(queue)}peek ${state}`,
  }),
  'queue.find': read(98, {
    since: 3,
    // A worker reads whether the queue retains results.
    ...onQueue('read', 'consume', 'monitor'),
    argument: params(),
    result: QUEUE_STATUS,
    description: `Returns the statistics and settings of one queue. Result: ${BLOCKED_COUNT_NOTE}`,
    text: (_, queue) => `${queuePrefix(queue)}queue.find`,
  }),
  'queue.list': LIST_QUEUES,
  'queue.list_scoped': scopedListing(161, 'queue', 'queue.list', LIST_QUEUES),
  'queue.bytes': read(196, {
    listsShard: true,
    since: 11,
    isUnlogged: true,
    needs: ({ queues }) => queues.map((queue) => queueAccess(queue, 'read', 'monitor')),
    argument: params(param('queues', list(name, batchLimit.value), 'queues of one shard')),
    result: list(u53, batchLimit.value),
    description: `Estimates how much queues store. Result: for each queue, ${STORED_BYTES_HELP}. A request with a fencing token fails with \`UNKNOWN_COMMAND\`.`,
    text: ({ queues }) => `stored bytes of ${formatCounted(queues.length, 'queue')}`,
  }),
  'queue.stacks': read(97, {
    since: 3,
    ...READS_QUEUE,
    argument: params(param('ids', list(id, batchLimit.value), 'the IDs of the messages')),
    result: list(stackTrace, batchLimit.value),
    description:
      'Returns the stack traces that workers reported with the last failures of messages. Result: one stack trace per ID, or `""` where none is stored. Fails with `TOO_BIG` if the traces do not fit one response; those of 170 messages always fit.',
    text: (_, queue) => `${queuePrefix(queue)}queue.stacks`,
  }),
  'queue.workers': read(250, {
    since: 5,
    ...READS_QUEUE,
    argument: params(param('after', identifier('session', u53), 'the session ID after which to start'), PAGE_SIZE),
    result: list(tuple(u53, u53, flag), batchLimit.value),
    description:
      'Lists the sessions that have jobs of a queue in flight or wait for its jobs, in ID order. Result: `[[session ID, jobs in flight, whether it waits]...]`. Only an empty page is the last.',
    text: (_, queue) => `${queuePrefix(queue)}queue.workers`,
  }),
  'queue.configure': command(183, {
    audit: 'always',
    since: 4,
    ...WRITES_QUEUE,
    argument: params(param('changes', SETTING_CHANGES, 'the settings to change')),
    result: NAMED_SETTINGS,
    description: `Changes any settings of a queue atomically: if one value is rejected, none changes. Argument: ${SETTINGS_HELP_TEXT} Result: all settings, as from \`queue.settings\`.`,
    text: ({ changes }, queue) => formatSettings(Object.fromEntries(changes), queue),
  }),
  'queue.settings': read(184, {
    since: 4,
    ...onQueue('read', 'produce', 'consume', 'monitor'),
    argument: params(),
    result: NAMED_SETTINGS,
    description:
      'Returns all settings of a queue, which `queue.configure` describes. Result: `[[name, value]...]`. A client must ignore names that it does not know.',
    text: (_, queue) => `${queuePrefix(queue)}queue.settings`,
  }),
  'queue.redrive_page': command(208, {
    since: 5,
    ...WRITES_QUEUE,
    argument: params(MOVES_MAX, param('cursor', REDRIVE_CURSOR, 'the cursor of the previous result, or nil')),
    result: tuple(u53, REDRIVE_CURSOR),
    description:
      'Moves dead letters back into their queue, in delivery order and as far as the queue has capacity. They become ready at their original positions, with a failure count of 0. Result: `[number moved, next cursor]`. One command moves as many messages as its work budget allows. Start with the cursor nil, and repeat with each returned cursor until it is nil. The cursor skips the messages that fail again between the commands, and those that were added after the first command. Fails with `QUEUE_FULL` if the next dead letter does not fit.',
    text: ({ most }, queue) => `${queuePrefix(queue)}redrive ${most || 'all'}`,
  }),
  'queue.clear': command(139, {
    audit: PURGE_AUDIT,
    since: 4,
    ...WRITES_QUEUE,
    argument: params(
      param(
        'state',
        messageStateOrAll,
        'a state that `queue.peek` reports, or `""` for all messages that are not in flight',
      ),
      PURGE_CURSOR,
    ),
    result: bulkResult,
    description:
      'Removes the messages of a queue that are in a given state, as many per command as its work budget allows. Result: `[number removed, next cursor]`. Start with the cursor 0, and repeat with each returned cursor until it is 0. Messages that are added between the commands stay.',
    text: ({ state }, queue) => `${queuePrefix(queue)}purge${state === '' ? '' : ` ${state}`}`,
  }),
  'queue.empty': command(207, {
    audit: PURGE_AUDIT,
    since: 5,
    ...WRITES_QUEUE,
    argument: params(PURGE_CURSOR),
    result: bulkResult,
    description:
      'Removes the messages of a queue in all states, including those in flight. The cursor and the result are those of `queue.clear`.',
    text: (_, queue) => `${queuePrefix(queue)}delete the queue with all its jobs`,
  }),
  'queue.discard': command(140, {
    since: 4,
    ...WRITES_QUEUE,
    argument: params(MESSAGE_ID),
    result: messageState,
    description:
      'Removes one message from a queue. Result: the state that the message had. The state is `blocked` for a message that was waiting for an earlier message of its message group.',
    text: ({ id }, queue) => `${queuePrefix(queue)}remove ${id}`,
  }),
} as const;
