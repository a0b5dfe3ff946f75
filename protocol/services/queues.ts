/**
 * Work queues: messages that are given to one worker at a time, and are gone once that has acknowledged them.
 *
 * A message is *ready*; *delayed*, until its time has come; *taken* by a worker; or *dead*: it has failed too often, or was rejected. Each time it is
 * given to somebody is a *delivery*; (id, number of the delivery) is the receipt with which a worker says what has become of it.
 */
import { clamped, encoded, identifier, opaque, quantity, ranged } from '../bounds.js';
import { between, either, type Field, flag, list, named, oneOf, orNull, text, tuple, u32, u53 } from '../fields.js';
import { LIMITS } from '../limits.js';
import { counter, gauge, histogram, limited } from '../metric.js';
import { isPrintable } from '../printable.js';
import { READ_ALL, reads, writes } from '../rights.js';
import { scoped } from './scoped.js';
import { command, limit, type Naming, read } from './service.js';
import { durationText, flagText, valueText } from './text.js';

/** The queue that `enqueue` and `dequeue` mean. */
export const DEFAULT_QUEUE = 'default';

/** What a queue may be called; '' is the default one. */
export const QUEUE: Naming = { fits: isPrintable, rule: 'the name of a queue has no control characters' };

/** The default queue has no name in envelopes. */
const queueOf = (name: string) => (name === '' ? DEFAULT_QUEUE : name);
const TO_READ = { ofName: (name: string) => reads('queue', queueOf(name)) };
const TO_WRITE = { ofName: (name: string) => writes('queue', queueOf(name)) };

const limits = {
  queue_messages_max: limit(
    1_000_000,
    'Messages of a queue that are not dead, and as many that are. All queues of a shard hold four times as many.',
  ),
  queue_bytes_max: limit(1 << 30, 'Bytes of their bodies, likewise.'),
  queue_waiters_max: limit(100_000, 'Commands in line at a queue, likewise.'),
  queues_max: limit(
    10_000,
    'Queues of a shard that have messages or a line, and as many that have settings of their own.',
  ),
  messages_per_command_max: limit(
    1000,
    'Messages in one `queue.produce`, `queue.consume` or `queue.ack`, and rows of one `queue.look` or `queue.list`.',
  ),
  moves_per_command_max: limit(10_000, 'Messages that one `queue.redrive` or `queue.purge` changes.'),
  dedup_bytes_max: limit(
    64 << 20,
    'Bytes of the ids by which a queue knows what was produced before, with 60 more for each. All queues of a shard have four times as many.',
  ),
  dedup_ids_max: limit(
    200_000,
    'Ids of messages that come again and again, in a shard; and of all others, while a node of an earlier release is a member.',
  ),
  visibility_ms_max: limit(43_200_000, 'For how long a worker may have a message without saying so again: 12 hours.'),
  max_deliver_max: limit(255, 'Highest `max_deliver` setting of a queue.'),
  reason_length_max: limit(255, 'Characters of the reason for which a message is dead.'),
  reasons_max: limit(10_000, 'Such reasons that a shard remembers; further messages are dead without one.'),
  stack_length_max: limit(2000, 'Characters of what a worker tells of an error beside the reason: where it arose.'),
  job_value_bytes_max: limit(65_536, 'Bytes of a result or of a progress that a queue keeps.'),
  job_events_max: limit(
    100_000,
    'Job events that all queues of a shard retain. At the limit, the queue with the most events loses its oldest.',
  ),
  job_events_bytes_max: limit(
    64 << 20,
    'Bytes of job results and other event values in a shard. At the limit, the queue with the most bytes loses its oldest events.',
  ),
  group_holds_max: limit(
    10_000,
    'Message groups of a shard that wait for the handler of a removed job. At the limit, a removal unblocks the group at once.',
  ),
  rate_max: limit(100_000, 'Messages a second to which a queue can be limited.'),
  schedules_max: limit(10_000, 'Schedules of all queues of a shard.'),
  stacks_max: limit(2000, 'Such stacks that a shard remembers; further messages are dead without one.'),
};

/** What a queue does when nothing else was set. */
export const QUEUE_DEFAULTS = {
  concurrency: limits.queue_messages_max.value,
  max_deliver: 5,
  visibility_ms: 30_000,
  dedup_window_ms: 300_000,
  paused: false,
} as const;

/** Of a message: 9 comes first. */
export const PRIORITY = { lowest: 0, normal: 4, highest: 9 } as const;

/** The message states of release 0.2.0. In its operations, `delayed` includes blocked messages. */
export const BASIC_STATES = ['ready', 'delayed', 'taken', 'dead'] as const;
export type BasicState = (typeof BASIC_STATES)[number];

/** The states of a message. A `blocked` message waits for an earlier message of its message group. */
export const MESSAGE_STATES = [...BASIC_STATES, 'blocked'] as const;
export type MessageState = (typeof MESSAGE_STATES)[number];

/** The job events of release 0.2.0. Its operations return no others. */
export const BASIC_EVENTS = ['progress', 'completed', 'failed', 'dead'] as const;

/** The kinds of job events. Rows store the index, so new kinds must be appended. */
export const JOB_EVENTS = [...BASIC_EVENTS, 'removed', 'purged', 'expired', 'redriven', 'released'] as const;
export type JobEvent = (typeof JOB_EVENTS)[number];

/**
 * What an acknowledgement came to: done; done, and late: the message was back in its queue and nobody had it yet, or it was gone already; stale: it was
 * given again, and stays; unknown: there never was such a delivery.
 */
export const ACKED = { done: 0, late: 1, stale: 2, unknown: 3 } as const;

const { messages_per_command_max: many, reason_length_max, stack_length_max } = limits;
const name = text(LIMITS.name_length_max);
const body = opaque('body', LIMITS.body_bytes_max);
const reason = text(reason_length_max.value);
const stack = text(stack_length_max.value);
const said = orNull(opaque('result', limits.job_value_bytes_max.value));
// Status decodes a progress value that is short enough to be a number, to show it as a percentage.
const progress = orNull(encoded('progress', limits.job_value_bytes_max.value, 9));
const event = named('event', oneOf(...BASIC_EVENTS));
const anyEvent: Field<JobEvent> = named('event', oneOf(...JOB_EVENTS));
const id = named('id', identifier('id', u53));
const delivery = named('delivery', identifier('delivery', u32));
const priority = ranged('priority', u32, PRIORITY.lowest, PRIORITY.highest);
const most = clamped('most', u32, many.value);
const wait_ms = quantity('wait_ms', u32);
const delay_ms = quantity('delay_ms', u53);
const every_ms = quantity('every_ms', u53);
/** A row of `queue.schedules`. */
const SCHEDULE = [name, body, u32, name, name, u53, flag, orNull(u53)] as const;
/** 0 selects the queue's setting. */
const visibility_ms = ranged('visibility_ms', u32, 0, limits.visibility_ms_max.value);
const state: Field<BasicState> = named('state', oneOf(...BASIC_STATES));
const stateOrAll = named("state or ''", oneOf('', ...BASIC_STATES));
const anyState: Field<MessageState> = named('state', oneOf(...MESSAGE_STATES));
const anyStateOrAll = named("state or ''", oneOf('', ...MESSAGE_STATES));
const moved = tuple(u53, u53);
/** [[body, delay_ms, priority, dedup id, expire_ms]...]. */
const PRODUCTS = list(tuple(body, delay_ms, priority, name, quantity('expire_ms', u53)), many.value);

/** [concurrency, max_deliver, visibility_ms, dedup_window_ms, paused]. */
export const QUEUE_SETTINGS = tuple(u32, u32, u32, u32, flag);

/** [ready, delayed, taken, dead, age in ms of the oldest ready message, workers, settings]. */
const SUMMARY = [u32, u32, u32, u32, u53, u32, QUEUE_SETTINGS] as const;
const BLOCKED_NOTE =
  'Once all members run 0.3.0, one more number follows: how many of the delayed messages are blocked by their message group.';

const LIST = read(31, {
  since: 2,
  about: QUEUE,
  needs: READ_ALL,
  argument: tuple(name, name, most),
  result: list(either(tuple(name, ...SUMMARY), tuple(name, ...SUMMARY, u32)), many.value),
  meaning: `\`[glob, name after which to begin, most]\` -> \`[[name, ready, delayed, taken, dead, age in ms of the oldest that is ready, workers, settings]...]\` by name: those of one shard. Workers are sessions that have messages or wait for some. ${BLOCKED_NOTE}`,
  text: ([glob]) => `queues ${glob}`,
});

export const QUEUES = {
  home: 'shard',
  limits,
  metrics: {
    queues: limited('queues', ['group'], 'Queues that have messages, or dequeues in line.'),
    queue_messages: limited(
      'messages',
      ['group'],
      'Messages in all of them that are not dead; one may have a quarter of the limit.',
    ),
    queue_bytes: limited('bytes', ['group'], 'Their bodies.'),
    queue_waiters: limited('commands', ['group'], 'Commands in line for messages.'),
    queue_dedup_ids: limited(
      'ids',
      ['group'],
      'Ids by which producers have called their messages of late; the limit is one of bytes, and told for ids of their length.',
    ),
    queue_states: gauge(
      'messages',
      ['state'],
      'Messages in the shards that this node leads, by state: ready, delayed, blocked (behind their message group), taken, dead.',
    ),
    queue_oldest_seconds: gauge('seconds', [], 'For how long the oldest message that is ready there has been so.'),
    queue_depth: gauge(
      'messages',
      ['queue', 'state'],
      "Messages in a queue, by state: ready, delayed, blocked, taken. Reported only by the leader of the queue's shard.",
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
      'Non-empty queues in the shards that this node leads that have no metrics by name, because the setting queue_metrics limits their number.',
    ),
    queue_wait_seconds: histogram(
      'seconds',
      [],
      'From when messages were ready until somebody was given them; where more than 8,192 wait, of a part of them.',
    ),
    queue_process_seconds: histogram('seconds', [], 'From then until their workers acknowledged them, likewise.'),
    queue_produced_total: counter(
      'messages',
      [],
      'Produced. This and what follows: in all shards of which this node has a part; each member counts alike, from its start on.',
    ),
    queue_duplicates_total: counter('messages', [], 'Not produced, because one with the same dedup id had been.'),
    queue_deliveries_total: counter('deliveries', [], 'Messages given to somebody.'),
    queue_redeliveries_total: counter('deliveries', [], 'Of these, not for the first time.'),
    queue_acknowledged_total: counter('messages', [], 'Done.'),
    queue_failures_total: counter(
      'failures',
      ['cause'],
      'Messages whose worker has failed, by cause: nack (it said so), timeout, lost (its session ended).',
    ),
    queue_dead_total: counter('messages', [], 'Given up: they had failed too often, or were rejected.'),
    queue_redriven_total: counter('messages', [], 'Given another chance after that.'),
    queue_expired_total: counter('messages', [], 'Gone by themselves, because nobody had taken them in time.'),
    queue_stale_receipts_total: counter(
      'receipts',
      [],
      'Shown by workers whose message had been given to another one since.',
    ),
  },
  operations: {
    'queue.enqueue': command(16, {
      since: 1,
      needs: TO_WRITE,
      grows: true,
      about: QUEUE,
      argument: tuple(body),
      takes: 'enqueue takes one value, as bytes',
      result: u53,
      meaning:
        '`[body]` -> id of the message, greater than any before in this queue. Appends it, with priority 4. The body is any MessagePack value, in bytes.',
      text: ([value], queue) => `${of(queue)}enqueue(${valueText(value)})`,
    }),
    'queue.dequeue': command(17, {
      lasting: ['wait'],
      since: 1,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(wait_ms),
      takes: 'dequeue takes the milliseconds to wait',
      result: orNull(tuple(id, body)),
      meaning:
        '`[wait_ms]` -> `[id, body]`, or nil when there was none: takes the first message for good; `queue.take` loses none. With 0 an empty queue answers nil at once, otherwise `pending`, and nil after that time.',
      text: dequeueText,
    }),
    'queue.take': command(19, {
      lasting: ['wait'],
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(wait_ms),
      takes: 'dequeue takes the milliseconds to wait',
      result: orNull(tuple(id, body)),
      meaning:
        "`[wait_ms]` -> as `queue.dequeue`, but lent: the message is the session's once it has confirmed the command, and comes back when it gives the command up or ends before. A `lane.void` after it is answered VOID, whatever the command had been given.",
      text: dequeueText,
    }),
    'queue.size': read(18, {
      since: 1,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(),
      takes: 'size takes no argument',
      result: u53,
      meaning: '`[]` -> number of messages that are ready.',
      text: (_, queue) => `${of(queue)}queue.size`,
    }),
    'queue.produce': command(20, {
      since: 2,
      needs: TO_WRITE,
      grows: true,
      about: QUEUE,
      argument: tuple(PRODUCTS, every_ms),
      result: list(tuple(id, flag), many.value),
      meaning:
        "`[[[body, delay_ms, priority, dedup id or '', expire_ms]...], every_ms]` -> `[[id, duplicate]...]`: all of them or none. Priority 9 comes first, 4 is that of `queue.enqueue`. A dedup id that was used within the window of the queue adds nothing, and answers the id of the message of then. What nobody has taken `expire_ms` after the end of its delay goes; 0: never. With `every_ms` each is delayed for so long, and comes again and again until its id is removed; with the dedup id of one that does so already, and another body, priority or time, it takes its place.",
      text: ([messages, every_ms], queue) => {
        const [first] = messages;
        if (first === undefined || messages.length > 1) return `${of(queue)}produce ${messages.length} messages`;
        const [value, delay_ms, priority, dedup, expire_ms] = first;
        const rank = priority === PRIORITY.normal ? '' : ` --priority ${priority}`;
        const once = dedup === '' ? '' : ` --dedup ${dedup}`;
        const times = `${flagText('delay', delay_ms)}${flagText('expire', expire_ms)}${flagText('every', every_ms)}`;
        return `${of(queue)}produce ${valueText(value)}${rank}${once}${times}`;
      },
    }),
    'queue.consume': command(21, {
      lasting: ['wait', 'hold'],
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(clamped('most', u32, many.value, 1), wait_ms, visibility_ms, flag),
      result: list(tuple(id, body, delivery, u32), many.value),
      meaning:
        '`[most, wait_ms, visibility_ms, auto_ack]` -> `[[id, body, delivery, failures]...]`: takes the first messages, as many as there are and an answer can hold. Without any it answers `pending` when it may wait, and `[]` after that time. Whoever has not acknowledged a message `visibility_ms` after the command was confirmed (0: what is set for the queue) has failed, and it is ready again. Without a failure it is so when the command is given up, when the session ends before it has confirmed it, and after that time, 30 s at most. With `auto_ack` they are gone once the session has confirmed the command, as with `queue.take`.',
      text: ([most, wait_ms, visibility_ms, auto_ack], queue) =>
        `${of(queue)}consume${most === 1 ? '' : ` --n ${most}`}${flagText('wait', wait_ms)}${flagText('visibility', visibility_ms)}${auto_ack ? ' --auto-ack' : ''}`,
    }),
    'queue.ack': command(22, {
      since: 2,
      needs: ([, produced], name) =>
        [name, ...produced.map(([queue]) => queue)].map((one) => writes('queue', queueOf(one))),
      grows: producesMore,
      about: QUEUE,
      argument: tuple(list(tuple(id, delivery), many.value), list(tuple(name, body, delay_ms, priority), many.value)),
      result: list(tuple(u32, delivery), many.value),
      meaning:
        '`[[[id, delivery]...], [[queue, body, delay_ms, priority]...]]` -> `[[how, present delivery]...]`: the messages are done, and the new ones are produced, in one entry. How: 0 done; 1 done, late: it was back in its queue and nobody had it yet, or gone already; 2 stale: given again, and stays; 3 there was no such delivery. If new ones are to be produced, 2 is refused STALE_RECEIPT, and 3 and what is gone already NOT_FOUND, and nothing is done; nor is it when one of their queues is in another shard (INVALID) or full.',
      text: ([receipts, effects], queue) => {
        const [first] = receipts;
        const what =
          first !== undefined && receipts.length === 1 ? `${first[0]}.${first[1]}` : `${receipts.length} messages`;
        const more = effects.map(([to, value]) => ` --produce ${to} ${valueText(value)}`).join('');
        return `${of(queue)}ack ${what}${more}`;
      },
    }),
    'queue.nack': command(23, {
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(id, delivery, orNull(delay_ms), flag),
      result: tuple(state, u53),
      meaning:
        '`[id, delivery, delay_ms or nil, release]` -> `[state, ms until it is ready]`: the worker has failed, and it comes back after that time; nil: after 1 s, doubled with each failure up to 5 min, less up to a half of it by chance. It is dead after as many failures as are set for the queue. With `release` it is given back without a failure, and nil is at once.',
      text: ([message, number, delay_ms, release], queue) =>
        `${of(queue)}nack ${message}.${number}${delay_ms === null ? '' : ` --delay ${durationText(delay_ms)}`}${release ? ' --release' : ''}`,
    }),
    'queue.extend': command(24, {
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(id, delivery, visibility_ms),
      result: u53,
      meaning:
        '`[id, delivery, visibility_ms]` -> ms that the worker has from now on; 0: what is set for the queue. If its time was up and nobody else has the message yet, it is its own again, unless no more may be taken at once.',
      text: ([message, number, visibility_ms], queue) =>
        `${of(queue)}extend ${message}.${number}${visibility_ms === 0 ? '' : ` ${durationText(visibility_ms)}`}`,
    }),
    'queue.reject': command(25, {
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(id, delivery, reason),
      result: state,
      meaning: '`[id, delivery, reason]` -> `dead`: no worker gets the message until it is redriven.',
      text: ([message, number, reason], queue) =>
        `${of(queue)}reject ${message}.${number}${reason === '' ? '' : ` ${JSON.stringify(reason)}`}`,
    }),
    'queue.redrive': command(26, {
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(clamped('most', u32, limits.moves_per_command_max.value)),
      result: moved,
      meaning:
        '`[most, or 0 for all]` -> `[how many, how many dead ones are left]`: dead messages are ready again, in their places, with no failures, as many as the queue has room for. At most 10,000 by one command: send it again for the others.',
      text: ([most], queue) => `${of(queue)}redrive ${most === 0 ? 'all' : most}`,
    }),
    'queue.purge': command(27, {
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(stateOrAll),
      result: moved,
      meaning:
        "`[state]` -> `[how many, how many are left]`: removes all messages of that state; '': all but those that are taken. At most 10,000 by one command: send it again for the others.",
      text: ([which], queue) => `${of(queue)}purge${which === '' ? '' : ` ${which}`}`,
    }),
    'queue.remove': command(28, {
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(id),
      result: state,
      meaning: '`[id]` -> the state that it had: removes one message. NOT_FOUND when it is not there.',
      text: ([message], queue) => `${of(queue)}remove ${message}`,
    }),
    'queue.set': command(29, {
      since: 2,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(
        orNull(quantity('concurrency', u32)),
        orNull(ranged('max_deliver', u32, 0, limits.max_deliver_max.value)),
        orNull(ranged('visibility_ms', u32, 1, limits.visibility_ms_max.value)),
        orNull(quantity('dedup_window_ms', u32)),
        orNull(flag),
      ),
      result: named('settings', QUEUE_SETTINGS),
      meaning: `\`[concurrency, max_deliver, visibility_ms, dedup_window_ms, paused]\` -> all of them, as they are after it; nil leaves one as it is. Until something else is set: \`${JSON.stringify(Object.values(QUEUE_DEFAULTS)).replaceAll(',', ', ')}\`. Concurrency: how many messages may be taken at once, by all workers together. \`max_deliver\`: failures after which a message is dead; 0: never. \`dedup_window_ms\`: for how long a dedup id counts; 0: the queue forgets those that it knew. While it is paused nobody is given anything.`,
      text: (given, queue) => {
        const names = ['concurrency', 'max-deliver', 'visibility', 'dedup-window', 'paused'];
        const shown = given.map((value, i) =>
          value === null ? '' : ` ${names[i]}=${i === 2 || i === 3 ? durationText(Number(value)) : value}`,
        );
        return `${of(queue)}set${shown.join('')}`;
      },
    }),
    'queue.look': read(30, {
      since: 2,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(stateOrAll, clamped('priority', u32, PRIORITY.highest), id, most),
      result: list(tuple(id, state, body, u32, u32, u53, reason, u32), many.value),
      meaning:
        '`[state, priority, id, most]` -> `[[id, state, body, deliveries, failures, ms until it is ready or its worker has failed, reason, priority]...]`, state `ready`, `delayed`, `taken` or `dead`: messages in the order in which they are given out, those behind that one; `9, 0` for the first. As many as an answer can hold: only `[]` says that there are no more.',
      text: ([which], queue) => `${of(queue)}peek ${which}`,
    }),
    'queue.list': LIST,
    'queue.list_scoped': scoped(161, 'queue', 'queue.list', LIST),
    'queue.fail': command(96, {
      since: 3,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(id, delivery, orNull(delay_ms), reason, stack),
      result: tuple(state, u53),
      meaning:
        '`[id, delivery, delay_ms or nil, reason, stack]` -> as `queue.nack`: the worker has failed, and says why, and where the error arose. Both are kept once the message is dead.',
      text: ([message, number, delay_ms, why], queue) =>
        `${of(queue)}nack ${message}.${number}${delay_ms === null ? '' : ` --delay ${durationText(delay_ms)}`} ${JSON.stringify(why)}`,
    }),
    'queue.stacks': read(97, {
      since: 3,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(list(id, many.value)),
      result: list(stack, many.value),
      meaning:
        "`[[id...]]` -> `[stack...]`: where the errors arose after which these messages were dead; '' of those of which nobody has said so. TOO_BIG if the stacks do not fit one response; those of 170 messages always do.",
      text: (_, queue) => `${of(queue)}queue.stacks`,
    }),
    'queue.find': read(98, {
      since: 3,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(),
      result: either(tuple(...SUMMARY, u53, u32), tuple(...SUMMARY, u53, u32, u32)),
      meaning: `\`[]\` -> \`[ready, delayed, taken, dead, age in ms of the oldest that is ready, workers, settings, keep_ms, rate]\`: as \`queue.list\` tells it, of one queue, with what \`queue.keep\` and \`queue.rate\` have set. ${BLOCKED_NOTE}`,
      text: (_, queue) => `${of(queue)}queue.find`,
    }),
    'queue.keep': command(99, {
      since: 3,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(quantity('keep_ms', u53)),
      result: u53,
      meaning:
        '`[keep_ms]` -> the same: for so long the queue keeps what becomes of its jobs, their results among it. 0, as at first: not at all.',
      text: ([keep_ms], queue) => `${of(queue)}set keep=${durationText(keep_ms)}`,
    }),
    'queue.finish': command(100, {
      since: 3,
      about: QUEUE,
      needs: TO_WRITE,
      // While disks are nearly full, a worker can still store the reason why a larger result was rejected.
      grows: (argument) => argument.length > 1024,
      argument: tuple(id, delivery, said),
      result: tuple(u32, delivery),
      meaning:
        '`[id, delivery, result]` -> `[how, present delivery]`, as `queue.ack`: the message is done, and has a result.',
      text: ([message, number], queue) => `${of(queue)}ack ${message}.${number}`,
    }),
    'queue.progress': command(101, {
      since: 3,
      about: QUEUE,
      needs: TO_WRITE,
      grows: true,
      argument: tuple(id, delivery, progress),
      result: flag,
      meaning: '`[id, delivery, value]` -> whether the queue keeps it: how far the worker of that delivery is.',
      text: ([message, number, value], queue) =>
        `${of(queue)}progress ${message}.${number}${value === null ? '' : ` ${valueText(value)}`}`,
    }),
    'queue.listen': command(102, {
      lasting: ['wait'],
      since: 3,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(orNull(identifier('number', u53)), most, wait_ms),
      result: tuple(u53, u53, list(tuple(id, event, u53, said), many.value)),
      meaning:
        '`[number, most, wait_ms]` -> `[number of the last one told, how many are missing, [[id, event, ms ago, value]...]]`: what has become of jobs from behind that number on, in order. Events: `progress` with its value, `completed` with the result, `failed` and `dead` with the reason. While there is nothing it may answer `pending`. With nil it tells only the number. Some are missing when they were forgotten before anybody asked.',
      text: (_, queue) => `${of(queue)}listen`,
    }),
    'queue.schedule': command(104, {
      since: 3,
      about: QUEUE,
      needs: TO_WRITE,
      grows: true,
      argument: tuple(ranged('name', name, 1, LIMITS.name_length_max), body, priority, name, name, every_ms, flag),
      result: flag,
      meaning:
        "`[name, body, priority, cron or '', time zone, every_ms, skips]` -> true: produces a message again and again, at the times that the cron expression names in that time zone ('' for UTC), or each time after that span. A schedule of that name is changed. What was missed by more than a minute is done once, or left out with `skips`.",
      text: ([called, value, , cron, , every_ms], queue) =>
        `${of(queue)}schedule ${called} ${valueText(value)} ${cron === '' ? durationText(every_ms) : JSON.stringify(cron)}`,
    }),
    'queue.unschedule': command(105, {
      since: 3,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(name),
      result: flag,
      meaning: '`[name]` -> whether there was such a schedule: removes it.',
      text: ([called], queue) => `${of(queue)}unschedule ${called}`,
    }),
    'queue.schedules': read(106, {
      since: 3,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(name, most),
      result: list(either(tuple(...SCHEDULE), tuple(...SCHEDULE, text(LIMITS.message_length_max))), many.value),
      meaning:
        '`[name after which to begin, most]` -> `[[name, body, priority, cron, time zone, every_ms, skips, ms until it comes next or nil]...]` by name. There may be more behind any answer but an empty one. If a schedule cannot run or may run at unintended times, the reason follows as a ninth element.',
      text: (_, queue) => `${of(queue)}schedules`,
    }),
    'queue.rate': command(107, {
      since: 3,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(quantity('rate', between(0, limits.rate_max.value))),
      result: u32,
      meaning:
        '`[rate]` -> the same: of the queue no more messages a second are given out, by all workers together; 0, as at first: any number. They go out evenly, a tenth of them at once at most.',
      text: ([rate], queue) => `${of(queue)}set rate=${rate}`,
    }),
    'queue.line': command(108, {
      since: 3,
      about: QUEUE,
      needs: TO_WRITE,
      grows: true,
      argument: tuple(name, PRODUCTS),
      result: list(tuple(id, flag), many.value),
      meaning:
        '`[group, [[body, 0, priority, dedup id, expire_ms]...]]` -> as `queue.produce`, of messages that belong together: of a group one is given out at a time, and the next one once that is done or dead, in the order in which they came. Until then they are delayed.',
      text: ([group, messages], queue) => `${of(queue)}produce ${messages.length} --group ${group}`,
    }),
    'queue.batch': command(109, {
      since: 4,
      about: QUEUE,
      needs: TO_WRITE,
      grows: true,
      argument: tuple(list(body, many.value)),
      result: list(u53, many.value),
      meaning:
        '`[[body...]]` -> `[id or 0...]`: runs `queue.enqueue` for each body in turn. 0: the queue had no room for that message. If no message is accepted, the command fails with the error of the first.',
      text: ([bodies], queue) => `${of(queue)}enqueue ${bodies.length} messages`,
    }),
    'queue.recall': read(103, {
      since: 3,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(id),
      result: orNull(tuple(event, u53, said)),
      meaning: '`[id]` -> `[event, ms ago, value]`, the last that is known of a job; or nil.',
      text: ([message], queue) => `${of(queue)}recall ${message}`,
    }),
    'queue.events': command(136, {
      lasting: ['wait'],
      since: 4,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(orNull(identifier('number', u53)), most, wait_ms),
      result: tuple(u53, u53, list(tuple(id, anyEvent, u53, said), many.value)),
      meaning:
        '`[number, most, wait_ms]` -> as `queue.listen`, which skips the events `removed`, `purged`, `expired`, `redriven` and `released`. A `purged` or `redriven` event with a value covers several jobs: the value is a bitmap, in which bit `n % 8` of byte `n / 8` stands for job `id + n`.',
      text: (_, queue) => `${of(queue)}listen`,
    }),
    'queue.report': read(137, {
      since: 4,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(id),
      result: tuple(flag, orNull(tuple(anyEvent, u53, said))),
      meaning:
        '`[id]` -> `[ended, [event, ms ago, value] or nil]`: the last retained event of a job, of any kind. `ended` is true if the job is dead or no longer in the queue.',
      text: ([message], queue) => `${of(queue)}recall ${message}`,
    }),
    'queue.peek': read(138, {
      since: 4,
      about: QUEUE,
      needs: TO_READ,
      argument: tuple(anyStateOrAll, clamped('priority', u32, PRIORITY.highest), id, most),
      result: list(tuple(id, anyState, body, u32, u32, u53, reason, u32), many.value),
      meaning:
        '`[state, priority, id, most]` -> as `queue.look`, but messages that wait behind their message group are `blocked` instead of `delayed`.',
      text: ([which], queue) => `${of(queue)}peek ${which}`,
    }),
    'queue.clear': command(139, {
      since: 4,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(anyStateOrAll, identifier('below', u53)),
      result: moved,
      meaning:
        "`[state, below]` -> `[removed, next]`: removes up to 10,000 messages in a state of `queue.peek` ('': all that are not taken), highest id first. Send 0 as `below`, then each `next` until that is 0. Messages that are produced or unblocked meanwhile have higher ids, and stay.",
      text: ([which], queue) => `${of(queue)}purge${which === '' ? '' : ` ${which}`}`,
    }),
    'queue.discard': command(140, {
      since: 4,
      about: QUEUE,
      needs: TO_WRITE,
      argument: tuple(id),
      result: anyState,
      meaning: '`[id]` -> as `queue.remove`, but the state can be `blocked`.',
      text: ([message], queue) => `${of(queue)}remove ${message}`,
    }),
    'queue.missing': read(141, {
      since: 4,
      about: QUEUE,
      // A worker that has lost the write permission has lost its messages too, and learns that from the rejection.
      needs: TO_WRITE,
      argument: tuple(list(id, many.value)),
      result: list(id, many.value),
      meaning:
        '`[[id...]]` -> `[id...]`: the given messages that are not in the queue. Workers poll it to abort the handlers of removed jobs.',
      text: (_, queue) => `${of(queue)}queue.missing`,
    }),
  },
} as const;

/** How an acknowledgement ends that produces nothing: with an empty list. */
const NOTHING_PRODUCED = 0x90;

/** True when the argument of a `queue.ack` has messages that it produces. */
export function producesMore(acknowledgement: Buffer): boolean {
  return acknowledgement[acknowledgement.length - 1] !== NOTHING_PRODUCED;
}

/** Other queues than the default one are named. */
function of(queue: string): string {
  return queue === '' || queue === DEFAULT_QUEUE ? '' : `${queue}: `;
}

function dequeueText([wait_ms]: readonly [number], queue: string): string {
  return `${of(queue)}dequeue${flagText('wait', wait_ms)}`;
}
