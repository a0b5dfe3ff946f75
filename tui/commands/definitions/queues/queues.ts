/** CLI commands for queues and their messages. */

import { extend, nack, reject } from '../../../../protocol/client/queues/workers/settlements.js';
import { DEFAULT_QUEUE } from '../../../../protocol/schema/operations.js';
import type { JobState } from '../../../../protocol/schema/services/queues/job-admin.js';
import { STORED_BYTES_HELP } from '../../../../protocol/schema/services/queues/queue-core.js';
import { NACK_PARAMS, REJECT_PARAMS } from '../../../../protocol/schema/services/queues/queue-delivery.js';
import type { MessageState } from '../../../../protocol/schema/services/queues/queue-model.js';
import { outcomeOf, runWithReceipt } from '../../../connection/command-call.js';
import { formatDuration, pluralize } from '../../../format/format.js';
import { advice, suggest } from '../../../syntax/advice.js';
import { formatValue } from '../../../syntax/format-value.js';
import { formatList } from '../../../syntax/names.js';
import { readBodyFile, readJobFile } from '../body-file.js';
import { defineCommand } from '../define-command.js';
import { flagsOf, toOptions } from '../param-flags.js';
import { PARTIAL_HELP } from '../partial-results.js';
import { checkNativeNames } from './bullmq-queues.js';
import { sizeHelp } from './chunked-values.js';
import { JOB_FLAGS, toJobOptions } from './job-flags.js';
import { FIRST_PAGE_JOBS, JOB_COUNT_ARGUMENT, LISTING_FLAGS, MATCH_FLAG, QUEUE_ARGUMENT } from './job-selection.js';
import { purgeMatching, redriveMatching } from './matching-jobs.js';
import {
  acknowledge,
  changeDelivery,
  consumeMessages,
  peekMessages,
  produceMessage,
  receiveMessages,
  runBulkOperation,
} from './messages.js';
import { describeProduced } from './produced-text.js';
import { changeQueue, listQueues, SETTINGS_HELP, toScreenRows, toScreenText } from './queue-rows.js';

const BYTES_HELP = `\`bytes\`: ${STORED_BYTES_HELP}. The value is null while a node runs release 0.10.0.`;

const RECEIPT_ARGUMENT = {
  name: 'receipt',
  kind: 'receipt',
  help: 'the receipt that `consume` returned with the message; it identifies the delivery',
} as const;
const PEEK_COUNT_ARGUMENT = {
  name: 'n',
  kind: 'count',
  help: 'the maximum number of messages to list, up to 500',
  optional: true,
  default: FIRST_PAGE_JOBS,
} as const;
const BODY_FILE_FLAG = {
  name: 'file',
  kind: 'path',
  help: 'use the bytes of this local file as the message body',
} as const;

const MESSAGE_STATES = {
  ready: { help: 'messages that are available for delivery', effect: 'reads' },
  delayed: {
    help: 'messages that wait for a delay or retry backoff, or whose message group is paused or rate-limited',
    effect: 'reads',
  },
  blocked: {
    help: 'messages that wait for an earlier message of their message group or unique key, or for their children in a flow',
    effect: 'reads',
  },
  taken: { help: 'messages in flight: delivered, but not yet acknowledged', effect: 'reads' },
  dead: { help: 'messages in the dead-letter queue, which failed too often or were rejected', effect: 'reads' },
} as const;

export const QUEUE_COMMANDS = {
  enqueue: defineCommand({
    section: 'queue',
    synonyms: ['push', 'send', 'offer'],
    arguments: [{ name: 'x', kind: 'value', placeholder: 'value', help: 'the message body', replacedByFlag: 'file' }],
    flags: [BODY_FILE_FLAG],
    supportsFence: true,
    effect: 'changes',
    returns: '{queue, id}',
    help: 'add a message to the queue `default`',
    details:
      'An alias of `produce default <value>` that takes no job options. Returns when a majority of the replicas has the message on disk. For any other queue, use `produce`.',
    examples: ['enqueue(5)', 'enqueue hello', 'enqueue {job: 7, tags: ["a", "b"]}', 'enqueue hex:00ff'],
    tooManyArgumentsMessage:
      'enqueue takes one value. To use a queue other than `default`: produce jobs 5. Quote a string that contains spaces: enqueue "hello world"',
    format: 'record',
    async run({ arguments: { x }, flags }, call) {
      await checkNativeNames([DEFAULT_QUEUE], call);
      const body = flags.file === undefined ? x : await readBodyFile(flags.file, call);
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        cluster.queue().enqueue(body, options),
      );
      return toOutcome({ queue: DEFAULT_QUEUE, id: entry });
    },
    successText: ({ queue, id }) => `added message ${id} to queue ${queue}`,
  }),
  dequeue: defineCommand({
    section: 'queue',
    synonyms: ['pop', 'take', 'receive', 'poll'],
    flags: [{ name: 'wait', kind: 'wait', help: 'how long to wait for a message if the queue is empty (default: 0)' }],
    supportsFence: true,
    effect: 'changes',
    returns: 'the value',
    help: 'remove and return the next message of the queue `default`',
    details:
      'Like `consume default --auto-ack`, but returns only the value. The message needs no acknowledgement. If the queue is empty, the result is null and the JSON reply has "found": false. The time of --wait is added to the --timeout of the command.',
    examples: ['dequeue', 'dequeue --wait 5s'],
    tooManyArgumentsMessage: 'dequeue reads only the queue `default`. For another queue: `consume jobs --auto-ack`',
    format: 'value',
    async run({ flags: { wait = 0 } }, call) {
      await checkNativeNames([DEFAULT_QUEUE], call);
      const receiving = receiveMessages(DEFAULT_QUEUE, 'dequeue', { wait }, call);
      const { receipt, bodyById } = await call.withWaitNotice('waiting for a message', wait, receiving);
      const [body] = bodyById.values();
      return bodyById.size === 0 ? { ...outcomeOf(receipt, null), found: false } : outcomeOf(receipt, body);
    },
    rawValues: (value) => [value],
    notFoundText: () => 'queue default is empty',
    canBlock: true,
    isReplyOnlyCopy: () => true,
  }),
  size: defineCommand({
    section: 'queue',
    synonyms: ['length', 'len', 'count', 'llen'],
    arguments: [
      { name: 'queue', kind: 'queue', help: 'the queue name (default: the queue named `default`)', optional: true },
    ],
    supportsFence: true,
    effect: 'reads',
    returns: 'the number of messages',
    help: 'count the messages that are ready in a queue',
    details: 'A queue is created by its first message. The size of a queue that does not exist is 0.',
    examples: ['size', 'size jobs', 'size @n2'],
    format: 'value',
    async run({ arguments: { queue = DEFAULT_QUEUE } }, call) {
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) => cluster.queue(queue).size(options));
      return toOutcome(entry);
    },
    rawValues: (size) => [size],
  }),
  produce: defineCommand({
    section: 'queue',
    aliases: ['publish'],
    arguments: [QUEUE_ARGUMENT, { name: 'body', kind: 'value', help: 'the message body', replacedByFlag: 'file' }],
    flags: [
      ...JOB_FLAGS,
      {
        name: 'every',
        kind: 'span',
        help: 'repeat the message at this interval until `job <queue> <id> cancel`; replaces a recurring message with the same --dedup ID',
      },
      { ...BODY_FILE_FLAG, help: `${BODY_FILE_FLAG.help}; for a BullMQ job, parse the file as JSON` },
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{queue, id, duplicate, replaced, blockedBy}',
    help: 'add a message to a queue',
    details:
      'Returns when a majority of the replicas has the message on disk. The queue is created if it does not exist.\n`duplicate`: true if nothing was added, because --dedup or --unique matched an earlier message. `id` is then the ID of that message.\n`replaced`: the ID of the message with the same --unique key that this message replaced, or null.\n`blockedBy`: the ID of the message with the same --unique key that must end before this message is delivered, or null.',
    examples: [
      'produce jobs {resize: "a.png"}',
      'produce jobs 5 --delay 10s --priority 9',
      'produce jobs 5 --header tenant=acme --header source=cli',
      'produce mail hi --unique welcome-7',
      'produce jobs {pay: 7} --group "customer 7"',
      'produce jobs {save: 7} --unique draft-7 --on-duplicate debounce --delay 5s --max-wait 1m',
      'produce jobs 5 --max-deliver 10 --backoff fixed --backoff-delay 30s --jitter 0%',
    ],
    format: 'record',
    async run({ arguments: { queue, body }, flags }, call) {
      const job = toJobOptions(flags);
      const { file, every = 0 } = flags;
      // A recurring message is native in every queue.
      const value = file === undefined ? body : await (every > 0 ? readBodyFile(file) : readJobFile(queue, file, call));
      return await produceMessage(queue, value, job, every, call);
    },
    successText: describeProduced,
  }),
  consume: defineCommand({
    section: 'queue',
    synonyms: ['reserve', 'subscribe', 'work'],
    arguments: [QUEUE_ARGUMENT],
    flags: [
      { name: 'n', kind: 'count', help: 'the maximum number of messages to receive (default: 1)' },
      { name: 'wait', kind: 'wait', help: 'how long to wait for a message if the queue is empty (default: 0)' },
      {
        name: 'visibility',
        kind: 'duration',
        help: "the visibility timeout, after which an unacknowledged message is redelivered (default: the queue's setting, initially 30s)",
      },
      {
        name: 'auto-ack',
        kind: 'switch',
        help: 'acknowledge each message once it has been printed; receives one message per message group, and excludes --visibility',
      },
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '[{id, body, receipt, deliveries, failures}]',
    help: 'receive messages from a queue, to ack or nack later',
    details:
      'A message stays in the queue until `ack`. It is redelivered if its visibility timeout expires or this session ends. In a shell, each `concord consume` is a separate session, so it fails without --auto-ack. The time of --wait is added to the --timeout of the command.\n`receipt`: identifies this delivery to `ack`, `nack`, `extend` and `reject`.\n`deliveries`, `failures`: how many times the message has been delivered, and how many times it has failed.\nIf any of the messages has headers, each row also has the key headers: an object, or null. --auto-ack does not receive headers.',
    examples: ['consume jobs', 'consume jobs --n 10 --wait 5s', 'consume jobs --auto-ack'],
    format: 'rows',
    run: ({ arguments: { queue }, flags }, call) => consumeMessages(queue, flags, call),
    rawValues: getBodies,
    successText([first, ...others], { arguments: { queue }, flags }) {
      if (first === undefined) return `no message is available in queue ${queue}`;
      const count = pluralize(others.length + 1, 'message');
      if (flags['auto-ack']) return count;
      const until = flags.visibility ? ` within ${formatDuration(flags.visibility)}` : '';
      return advice`${count}: when done, ${suggest(`ack ${first.receipt}`)}${until}`;
    },
    showsResultRows: true,
    canBlock: true,
    describeSessionEffect: ({ arguments: { queue }, flags }) =>
      flags['auto-ack']
        ? undefined
        : advice`an unacknowledged message is redelivered when its session ends. To remove the message, add --auto-ack; to only read it, use ${suggest(`peek ${formatValue(queue)}`)}`,
    isReplyOnlyCopy: (flags) => flags['auto-ack'] === true,
    consumedReceipts: (messages) => messages.flatMap(({ receipt }) => receipt ?? []),
  }),
  ack: defineCommand({
    section: 'queue',
    synonyms: ['acknowledge', 'commit', 'complete', 'done', 'xack'],
    arguments: [
      {
        name: 'receipts',
        kind: 'receipts',
        help: 'the receipts that `consume` returned with the messages to acknowledge',
        placeholder: 'receipt...',
      },
    ],
    flags: [
      {
        name: 'produce',
        kind: 'message',
        help: 'atomically add a message to another queue, which must be in the same shard; the other flags set the options of that message',
      },
      ...JOB_FLAGS,
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '[{receipt, late}]',
    help: 'acknowledge messages and remove them from their queue',
    details:
      'Fails with STALE_RECEIPT if the message has been redelivered. Queues whose names have the same part in braces, such as jobs{a} and done{a}, are in the same shard.\n`late`: true if the visibility timeout had expired but the message was not yet redelivered, or if the message was already acknowledged.',
    examples: [
      'ack s7.jobs.1042.1',
      'ack s7.jobs{a}.3.1 --produce done{a} {id: 3}',
      'ack s7.jobs{a}.3.1 --produce done{a} 3 --unique report-3',
    ],
    format: 'rows',
    run: ({ arguments: { receipts }, flags }, call) => acknowledge(receipts, flags, call),
    successText: (_, { arguments: { receipts } }) =>
      receipts.length === 1 ? 'acknowledged 1 message' : `acknowledged ${receipts.length} messages`,
    settledDeliveries: ({ arguments: { receipts } }) => receipts,
  }),
  nack: defineCommand({
    section: 'queue',
    synonyms: ['retry', 'requeue', 'fail'],
    arguments: [RECEIPT_ARGUMENT],
    flags: flagsOf(NACK_PARAMS),
    supportsFence: true,
    effect: 'changes',
    returns: '{id, state, until}',
    help: 'report that a message failed, so that it is retried',
    details:
      'After max-deliver failures (a queue setting or job option, default: 5), the message moves to the dead-letter queue.\n`until`: milliseconds until the retry, or null if the message is now a dead letter.',
    examples: ['nack s7.jobs.1042.1', 'nack s7.jobs.1042.1 --delay 1m', 'nack s7.jobs.1042.1 --release'],
    format: 'record',
    run: ({ arguments: { receipt }, flags }, call) =>
      changeDelivery(receipt, call, (key) => nack(key, toOptions(NACK_PARAMS, flags))),
    successText({ id, state, until }) {
      if (state === 'dead') return `message ${id} failed too often and moved to the dead-letter queue`;
      return until
        ? `message ${id} will be retried in ${formatDuration(until)}`
        : `message ${id} is ready for redelivery`;
    },
    settledDeliveries: ({ arguments: { receipt } }) => [receipt],
  }),
  extend: defineCommand({
    section: 'queue',
    synonyms: ['touch', 'renew'],
    arguments: [
      RECEIPT_ARGUMENT,
      {
        name: 'time',
        kind: 'duration',
        help: "the message's new visibility timeout, counted from now (default: the queue's setting)",
        optional: true,
      },
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{id, state, until}',
    help: 'extend the visibility timeout of a consumed message',
    details: '`until`: milliseconds until the message is redelivered.',
    examples: ['extend s7.jobs.1042.1 2m'],
    format: 'record',
    run: ({ arguments: { receipt, time } }, call) =>
      changeDelivery(receipt, call, (key) => extend(key, { visibility_ms: time })),
    successText: ({ id, until }) =>
      `extended the visibility timeout of message ${id}: ${formatDuration(until ?? 0)} left`,
  }),
  reject: defineCommand({
    section: 'queue',
    synonyms: ['bury', 'term', 'discard'],
    arguments: [
      RECEIPT_ARGUMENT,
      {
        name: 'reason',
        kind: 'text',
        help: 'why the message is rejected; the `dead` command shows this text, marked as truncated above 255 characters',
        optional: true,
      },
    ],
    flags: flagsOf(REJECT_PARAMS),
    supportsFence: true,
    effect: 'changes',
    returns: '{id, state, until}',
    help: 'move a message to the dead-letter queue without retrying',
    details: '`state`, `until`: `dead` and null, because the message is not delivered again.',
    examples: ['reject s7.jobs.1042.1 "no such file"'],
    format: 'record',
    run: ({ arguments: { receipt, reason = '' }, flags }, call) =>
      changeDelivery(receipt, call, (key) => reject(key, reason, toOptions(REJECT_PARAMS, flags))),
    successText: ({ id }) => `moved message ${id} to the dead-letter queue`,
    settledDeliveries: ({ arguments: { receipt } }) => [receipt],
  }),
  peek: defineCommand({
    section: 'queue',
    arguments: [
      QUEUE_ARGUMENT,
      {
        name: 'state',
        kind: 'choice',
        help: 'list only messages in this state (default: all states)',
        optional: true,
        choices: MESSAGE_STATES,
      },
      PEEK_COUNT_ARGUMENT,
    ],
    flags: LISTING_FLAGS,
    effect: 'reads',
    returns: '[{id, state, body, deliveries, failures, until, reason}]',
    help: 'list the messages in a queue without consuming them',
    details: `Messages are listed in delivery order, apart from the turns of partitions.\n\`name\`, \`key\`: added if a listed job has one.\n\`until\`: milliseconds until a delayed message is ready, or until the visibility timeout of a message in flight expires.\n\`running\`: added if a listed message is in flight: milliseconds since its handler started, or null while it is only prefetched.\n\`deliveries\`, \`failures\`: how many times the message has been delivered, and how many times it has failed.\n\`reason\`: the last error of the message, or the reason given to \`reject\`.${sizeHelp('body')}`,
    examples: ['peek jobs', 'peek jobs 100', 'peek jobs delayed 5', 'peek jobs --match ada@example.com'],
    format: 'rows',
    run: ({ arguments: { queue, state, n }, flags }, call) =>
      peekMessages(queue, { ...flags, n, ...(state !== undefined && { state: state as MessageState }) }, call),
    rawValues: getBodies,
  }),
  dead: defineCommand({
    section: 'queue',
    arguments: [QUEUE_ARGUMENT, JOB_COUNT_ARGUMENT],
    flags: LISTING_FLAGS,
    effect: 'reads',
    returns: '[{id, state, body, deliveries, failures, until, reason, stack}]',
    help: "list the messages in a queue's dead-letter queue",
    details: `Dead letters failed too often or were rejected, and are not delivered. Retry them with \`redrive\`, retry one with \`job <queue> <id> retry\`, or delete one with \`job <queue> <id> cancel\`.\n\`reason\`, \`stack\`: the message and stack trace of the last error, or the reason given to \`reject\`.\n\`deliveries\`, \`failures\`: how many times the message has been delivered, and how many times it has failed.${sizeHelp('body')}`,
    examples: ['dead jobs'],
    format: 'rows',
    run: ({ arguments: { queue, n }, flags }, call) => peekMessages(queue, { ...flags, n, state: 'dead' }, call, true),
    rawValues: getBodies,
  }),
  redrive: defineCommand({
    section: 'queue',
    synonyms: ['kick'],
    arguments: [
      QUEUE_ARGUMENT,
      {
        name: 'n',
        kind: 'index',
        help: 'the maximum number of dead letters to retry, or `all` (default: all)',
        optional: true,
        keywords: ['all'],
      },
    ],
    flags: [MATCH_FLAG],
    effect: 'changes',
    returns: '{queue, count}',
    help: 'retry dead letters, resetting their failure counts',
    details: '`count`: the number of dead letters that were requeued.',
    examples: ['redrive jobs', 'redrive jobs 1', 'redrive jobs --match ETIMEDOUT'],
    format: 'record',
    run: ({ arguments: { queue, n }, flags: { match } }, call) =>
      runBulkOperation(queue, call, (handle, options) => {
        const request = typeof n === 'number' ? { ...options, n } : options;
        return match === undefined ? handle.redrive(request) : redriveMatching(queue, match, request, call);
      }),
    successText: ({ queue, count }) => `requeued ${pluralize(count, 'dead letter')} in queue ${queue}`,
  }),
  purge: defineCommand({
    section: 'queue',
    arguments: [
      QUEUE_ARGUMENT,
      {
        name: 'state',
        kind: 'choice',
        help: 'delete only messages in this state (default: all states except taken and completed)',
        optional: true,
        choices: { ...MESSAGE_STATES, completed: { help: 'retained completed jobs', effect: 'reads' } },
      },
    ],
    flags: [
      {
        name: 'older-than',
        kind: 'span',
        help: 'delete only jobs that ended this long ago, or for unfinished jobs, were produced this long ago; fails if the age of a job is not recorded (default: any age)',
      },
      MATCH_FLAG,
    ],
    effect: 'destroys',
    returns: '{queue, count}',
    help: 'delete the messages in a queue, except those in flight',
    details:
      'Without a state, deletes ready, delayed, blocked and dead messages. The state `taken` deletes the messages in flight and aborts their handlers. To see what --match selects, pass it to `peek` or `completed` first. It also erases the job events of the deleted jobs, and without a state or --older-than, the events of earlier jobs that contain the text.\n`count`: the number of messages that were deleted.',
    examples: [
      'purge jobs --yes',
      'purge jobs dead --yes',
      'purge jobs completed --older-than 7d --yes',
      'purge jobs --match ada@example.com --yes',
    ],
    format: 'record',
    run: ({ arguments: { queue, state }, flags: { 'older-than': older_than_ms = 0, match } }, call) =>
      runBulkOperation(queue, call, (handle, options) => {
        const request = { ...options, older_than_ms, ...(state !== undefined && { state: state as JobState }) };
        return match === undefined ? handle.purge(request) : purgeMatching(queue, match, request, call);
      }),
    successText: ({ queue, count }) => `deleted ${pluralize(count, 'message')} from queue ${queue}`,
  }),
  queues: defineCommand({
    section: 'queue',
    synonyms: ['topics'],
    arguments: [
      {
        name: 'glob',
        kind: 'glob',
        help: 'a glob for queue names, with * and ? (default: all queues)',
        optional: true,
      },
    ],
    effect: 'reads',
    returns:
      '[{queue, ready, delayed, blocked, taken, dead, oldest, workers, group, settings, rate, groupRate, pausedFor, bytes}]',
    help: 'list queues with their message counts and stored bytes',
    details: `\`blocked\`: messages that wait for an earlier message of their message group or unique key, and parents of a flow that wait for their children.\n\`delayed\`: messages that wait for a delay or retry, or whose message group is paused or rate-limited.\n\`taken\`: messages in flight.\n\`oldest\`: how long the first ready message has been waiting, in milliseconds.\n\`workers\`: clients that have messages in flight or are waiting for messages.\n\`group\`: the shard that stores the queue.\n\`ready\`, \`dead\`: the numbers of messages that are available for delivery, and in the dead-letter queue.\n\`rate\`, \`groupRate\`: the rate limits of the queue and of each message group, such as 30/1m, or null.\n\`pausedFor\`: milliseconds until a timed pause ends, or null.\n${BYTES_HELP}\nIf a queue is blocked by a \`restore\` that is running or was interrupted, each row also has the key restoring, which is true for that queue.`,
    failsIf: PARTIAL_HELP,
    examples: ['queues', 'queues mail*'],
    format: 'rows',
    run: ({ arguments: { glob = '*' } }, call) => listQueues(glob, call),
    screenResult: toScreenRows,
  }),
  queue: defineCommand({
    section: 'queue',
    arguments: [
      QUEUE_ARGUMENT,
      {
        name: 'action',
        kind: 'choice',
        help: 'the action to apply (default: only show the queue)',
        optional: true,
        choices: {
          pause: { help: 'stop delivering messages, until `resume` or for a given time', effect: 'changes' },
          resume: { help: 'end all pauses of the queue and its message groups', effect: 'changes' },
          set: {
            help: "change the queue's settings, given as name=value",
            effect: 'changes',
          },
          remove: {
            help: 'delete one message by its ID; an alias of `job <queue> <id> cancel` that returns the queue',
            effect: 'destroys',
            needs: 'a message ID, as listed by `peek`',
          },
          delete: { help: 'delete the queue with all its messages, settings and schedules', effect: 'destroys' },
        },
      },
      {
        name: 'what',
        kind: 'texts',
        help: 'for `set`, queue settings as name=value; for `remove`, the ID of the message to delete; for `pause`, a duration',
        optional: true,
        placeholder: 'argument...',
      },
    ],
    flags: [
      {
        name: 'group',
        kind: 'text',
        help: 'pause or resume only this message group, and show its pausedFor and limitedFor (default: the whole queue)',
      },
    ],
    effect: 'reads',
    returns:
      '{queue, ready, delayed, blocked, taken, dead, oldest, workers, group, settings, rate, groupRate, pausedFor, limitedFor, completed, bytes}',
    help: 'show, configure, pause, resume or delete a queue',
    details: `In the result, durations are in milliseconds, and a setting that is off is null. \`completed\` is the number of retained completed jobs. \`delete\` also returns deletedSchedules and deletedJobs, the numbers of schedules and jobs that it deleted. \`pausedFor\` and \`limitedFor\` are the times until a timed pause ends, and until the rate limit allows a delivery, or null.\n${BYTES_HELP}\n\`rate=30/1m\` and \`group-rate=5/1h\` set a rate limit together with its period. A rate without a period is per second.\n\`set\` accepts these settings:\n${SETTINGS_HELP}`,
    examples: [
      'queue jobs',
      'queue jobs pause',
      'queue jobs pause 30s',
      'queue jobs set concurrency=3 visibility=2m',
      'queue jobs set rate=30/1m group-rate=5/1m',
    ],
    format: 'record',
    run: ({ arguments: { queue, action, what = [] }, flags }, call) =>
      changeQueue(queue, action, what, flags.group, call),
    screenResult: toScreenText,
    successText(result, { arguments: { action, what = [] }, flags: { group } }) {
      const { queue, deletedSchedules, deletedJobs = 0, pausedFor } = result;
      const subject = `${group === undefined ? '' : `message group ${group} of `}queue ${queue}`;
      if (action === 'pause' && what.length > 0) return `paused ${subject}: ${formatDuration(pausedFor ?? 0)} left`;
      if (action === 'pause')
        return advice`paused queue ${queue}: no messages are delivered until ${suggest(`queue ${formatValue(queue)} resume`)}`;
      if (action === 'resume') return `resumed ${subject}`;
      if (action === 'set') return `set ${formatList(what)} on queue ${queue}`;
      if (action === 'remove') return `deleted message ${what[0]} from queue ${queue}`;
      if (action !== 'delete') return '';
      const schedules = deletedSchedules ? [pluralize(deletedSchedules, 'schedule')] : [];
      return `deleted queue ${queue} with ${formatList(['its settings', pluralize(deletedJobs, 'job'), ...schedules])}`;
    },
  }),
} as const;

function getBodies(messages: readonly { readonly body: unknown }[] | null): unknown[] | null {
  return messages?.map(({ body }) => body) ?? null;
}
