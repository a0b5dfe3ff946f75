/** The words about queues. */
import { plainBodyValue } from '../../protocol/body-value.js';
import { encode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { type ArgumentOf, DEFAULT_QUEUE } from '../../protocol/operations.js';
import { type MessageState, PRIORITY } from '../../protocol/services/queues.js';
import { write } from '../grammar/write.js';
import { listOf } from '../names.js';
import { answerOf } from '../session/call.js';
import { some, spell } from '../spelling.js';
import { bytesOfFile, tooBig } from './file.js';
import { acknowledge, changed, changeMessage, consumed, deadIn, looked } from './messages.js';
import { PARTIAL_HELP } from './partial.js';
import { changeQueue, queueRows } from './queue-rows.js';
import { row } from './row.js';

const queue = { name: 'queue', kind: 'queue', help: 'its name' } as const;
const receipt = { name: 'receipt', kind: 'receipt', help: 'what `consume` told' } as const;
const file = { name: 'file', kind: 'path', help: 'put in the bytes of a file' } as const;

/** The states of a message. */
const STATES = {
  ready: { help: 'whoever comes next gets it', effect: 'reads' },
  delayed: { help: 'its time has not come', effect: 'reads' },
  blocked: { help: 'it waits for an earlier message of its message group', effect: 'reads' },
  taken: { help: 'somebody has it', effect: 'reads' },
  dead: { help: 'it failed too often, or was rejected', effect: 'reads' },
} as const;

/** How many messages `peek` and `dead` show without a number. */
const ROWS = 20;

export const QUEUE_WORDS = {
  enqueue: row({
    section: 'queue',
    otherNames: ['push', 'send', 'offer', 'rpush', 'lpush'],
    arguments: [{ name: 'x', kind: 'value', help: 'what to put in', insteadFlag: 'file' }],
    flags: [file],
    fenced: true,
    effect: 'changes',
    returns: '{queue, id}',
    help: 'put a value into the queue `default`',
    text: 'The answer comes when the value is on the disks of a majority.',
    examples: ['enqueue(5)', 'enqueue hello', 'enqueue {job: 7, tags: ["a", "b"]}', 'enqueue hex:00ff'],
    tooMany:
      'enqueue takes one value. For another queue than `default`: produce jobs 5. Text with spaces needs quotes: enqueue "hello world"',
    shown: 'record',
    async run({ arguments: { x }, flags }, call) {
      const body = await bodyOf(x, flags.file);
      const cluster = await call.cluster();
      const receipt = await cluster.command('queue.enqueue', [body], call.asking(call.node));
      return answerOf(receipt, { queue: DEFAULT_QUEUE, id: receipt.value });
    },
    said: ({ queue, id }) => `in the queue ${queue}, as message ${id}`,
  }),
  dequeue: row({
    section: 'queue',
    otherNames: ['pop', 'take', 'receive', 'poll', 'lpop', 'rpop'],
    arguments: [],
    flags: [{ name: 'wait', kind: 'wait', help: 'wait so long while the queue is empty' }],
    fenced: true,
    effect: 'changes',
    returns: 'the value',
    help: 'take the first value out of the queue `default`',
    text: 'An empty queue answers null, and in JSON "found": false. The time of --wait comes on top of --timeout.',
    examples: ['dequeue', 'dequeue --wait 5s'],
    tooMany: 'dequeue takes from the queue `default` only. From another: consume jobs --auto-ack',
    shown: 'value',
    async run({ flags: { wait = 0 } }, call) {
      const cluster = await call.cluster();
      const taking = cluster.command('queue.dequeue', [wait], call.asking(call.node, wait));
      const receipt = await call.telling('waits for a value', wait, taking);
      if (receipt.value === null) return { ...answerOf(receipt, null), found: false };
      const [, body] = receipt.value as [number, Buffer];
      return answerOf(receipt, plainBodyValue(body));
    },
    values: (value) => [value],
    nothing: () => 'the queue default is empty',
    waits: true,
    isOnlyCopy: () => true,
  }),
  size: row({
    section: 'queue',
    otherNames: ['length', 'len', 'count', 'llen'],
    arguments: [{ name: 'queue', kind: 'queue', help: 'its name, `default` when not said', optional: true }],
    flags: [],
    fenced: true,
    effect: 'reads',
    returns: 'the number',
    help: 'how many values wait in a queue',
    text: 'A queue is there from its first value on: of one that nobody has used it is 0.',
    examples: ['size', 'size jobs', 'size @n2'],
    shown: 'value',
    async run({ arguments: { queue = DEFAULT_QUEUE } }, call) {
      const cluster = await call.cluster();
      const receipt = await cluster.read('queue.size', [], { ...call.asking(call.node), queue });
      return answerOf(receipt, receipt.value);
    },
    values: (size) => [size],
  }),
  produce: row({
    section: 'queue',
    aliases: ['publish'],
    arguments: [queue, { name: 'body', kind: 'value', help: 'what to put in', insteadFlag: 'file' }],
    flags: [
      { name: 'delay', kind: 'span', help: 'nobody gets it before that' },
      { name: 'priority', kind: 'priority', help: '9 comes first, 0 last; 4 when not said' },
      { name: 'dedup', kind: 'text', help: 'an id: what has the same is added once in 5 minutes' },
      { name: 'expire', kind: 'span', help: 'it goes when nobody has taken it for so long, after its delay' },
      {
        name: 'every',
        kind: 'span',
        help: 'it comes again and again, until `queue jobs remove id`; with --dedup as said last',
      },
      { name: 'group', kind: 'text', help: 'messages of one group are given out one after the other, in their order' },
      file,
    ],
    fenced: true,
    effect: 'changes',
    returns: '{queue, id, duplicate}',
    help: 'put a message into a queue',
    text: 'The answer comes when it is on the disks of a majority.',
    examples: [
      'produce jobs {resize: "a.png"}',
      'produce jobs 5 --delay 10s --priority 9',
      'publish mail hi --dedup 7',
      'produce jobs {pay: 7} --group "customer 7"',
    ],
    shown: 'record',
    async run({ arguments: { queue, body }, flags }, call) {
      const { delay = 0, priority = PRIORITY.normal, dedup = '', expire = 0, every = 0, group } = flags;
      if (group !== undefined && delay + every > 0)
        throw new ConcordError('USAGE', 'messages of a group come in their order: without --delay and --every');
      const messages: ArgumentOf<'queue.line'>[1] = [[await bodyOf(body, flags.file), delay, priority, dedup, expire]];
      const cluster = await call.cluster();
      const options = { ...call.asking(call.node), queue };
      const receipt =
        group === undefined
          ? await cluster.command('queue.produce', [messages, every], options)
          : await cluster.command('queue.line', [group, messages], options);
      const [[id, duplicate]] = receipt.value as [[number, boolean]];
      return answerOf(receipt, { queue, id, duplicate });
    },
    said: ({ queue, id, duplicate }) =>
      duplicate
        ? `${queue} has it already, as message ${id}: nothing was added`
        : `in the queue ${queue}, as message ${id}`,
  }),
  consume: row({
    section: 'queue',
    otherNames: ['reserve', 'subscribe', 'work'],
    arguments: [queue],
    flags: [
      { name: 'n', kind: 'count', help: 'how many at most, 1 when not said' },
      { name: 'wait', kind: 'wait', help: 'wait so long while there is none' },
      {
        name: 'visibility',
        kind: 'duration',
        help: 'how long nobody else gets it, 30s unless the queue says otherwise',
      },
      { name: 'auto-ack', kind: 'switch', help: 'it is done as soon as it is here' },
    ],
    fenced: true,
    effect: 'changes',
    returns: '[{id, body, receipt, deliveries, failures}]',
    help: 'take a message, then ack or nack it',
    text: 'It stays in the queue until `ack`, and comes again when its time is up, or when this terminal leaves. The time of --wait comes on top of --timeout.',
    examples: ['consume jobs', 'consume jobs --n 10 --wait 5s'],
    shown: 'rows',
    run: ({ arguments: { queue }, flags }, call) => consumed(queue, flags, call),
    values: bodiesIn,
    said([first, ...others], { arguments: { queue }, flags }) {
      if (first === undefined) return `${queue} has nothing to give`;
      const count = some(others.length + 1, 'message');
      if (flags['auto-ack']) return count;
      const until = flags.visibility ? ` within ${spell(flags.visibility)}` : '';
      return `${count}: when done, \`ack ${first.receipt}\`${until}`;
    },
    listed: true,
    waits: true,
    isOnlyCopy: (flags) => flags['auto-ack'] === true,
    taken: (messages) => messages.flatMap(({ receipt }) => receipt ?? []),
  }),
  ack: row({
    section: 'queue',
    otherNames: ['acknowledge', 'commit', 'complete', 'done'],
    arguments: [{ name: 'receipts', kind: 'receipts', help: 'what `consume` told', shown: 'receipt...' }],
    flags: [
      {
        name: 'produce',
        kind: 'message',
        help: 'put this into that queue in the same step; it has to be in the same shard',
      },
    ],
    fenced: true,
    effect: 'changes',
    returns: '[{receipt, late}]',
    help: 'a message is done',
    text: 'late: its time was up, and nobody else had it yet; or it was done before. Once somebody else has it the answer is STALE_RECEIPT. Queues whose names have the same part in braces share a shard.',
    examples: ['ack s7.jobs.1042.1', 'ack s7.jobs{a}.3.1 --produce done{a} {id: 3}'],
    shown: 'rows',
    run: ({ arguments: { receipts }, flags }, call) => acknowledge(receipts, flags.produce, call),
    said: (_, { arguments: { receipts } }) =>
      receipts.length === 1 ? 'done: it will not come again' : `done: these ${receipts.length} will not come again`,
    settled: ({ arguments: { receipts } }) => receipts,
  }),
  nack: row({
    section: 'queue',
    otherNames: ['retry', 'requeue', 'fail'],
    arguments: [receipt],
    flags: [
      { name: 'delay', kind: 'span', help: 'when it comes again; longer after each failure when not said' },
      { name: 'release', kind: 'switch', help: 'it has not failed: somebody else may have it' },
    ],
    fenced: true,
    effect: 'changes',
    returns: '{id, state, until}',
    help: 'a message failed, and comes again later',
    text: 'After 5 failures it is dead, unless the queue says otherwise. until: ms until it is ready, null when it is dead.',
    examples: ['nack s7.jobs.1042.1', 'nack s7.jobs.1042.1 --delay 1m', 'nack s7.jobs.1042.1 --release'],
    shown: 'record',
    run: ({ arguments: { receipt }, flags: { delay = null, release = false } }, call) =>
      changeMessage('queue.nack', receipt, [receipt.id, receipt.delivery, delay, release], call, (answer) => {
        const [state, again_ms] = answer;
        return { state, until: state === 'dead' ? null : again_ms };
      }),
    said({ id, state, until }) {
      if (state === 'dead') return `message ${id} has failed too often: it is a dead letter now`;
      return until ? `message ${id} comes again in ${spell(until)}` : `message ${id} is there for the next worker`;
    },
    settled: ({ arguments: { receipt } }) => [receipt],
  }),
  extend: row({
    section: 'queue',
    otherNames: ['touch', 'renew'],
    arguments: [
      receipt,
      { name: 'time', kind: 'duration', help: 'from now on; as the queue says when not said', optional: true },
    ],
    flags: [],
    fenced: true,
    effect: 'changes',
    returns: '{id, state, until}',
    help: 'keep a message for longer',
    text: 'until: ms until somebody else gets it.',
    examples: ['extend s7.jobs.1042.1 2m'],
    shown: 'record',
    run: ({ arguments: { receipt, time = 0 } }, call) =>
      changeMessage('queue.extend', receipt, [receipt.id, receipt.delivery, time], call, (until) => ({
        state: 'taken',
        until,
      })),
    said: ({ id, until }) => `message ${id} is yours for another ${spell(until)}`,
  }),
  reject: row({
    section: 'queue',
    otherNames: ['bury', 'term', 'discard'],
    arguments: [receipt, { name: 'reason', kind: 'text', help: 'for people who look at the dead', optional: true }],
    flags: [],
    fenced: true,
    effect: 'changes',
    returns: '{id, state, until}',
    help: 'no attempt will do: a message goes to the dead letters',
    text: '',
    examples: ['reject s7.jobs.1042.1 "no such file"'],
    shown: 'record',
    run: ({ arguments: { receipt, reason = '' } }, call) =>
      changeMessage('queue.reject', receipt, [receipt.id, receipt.delivery, reason], call, (state) => ({
        state,
        until: null,
      })),
    said: ({ id }) => `message ${id} is a dead letter now`,
    settled: ({ arguments: { receipt } }) => [receipt],
  }),
  peek: row({
    section: 'queue',
    arguments: [
      queue,
      { name: 'state', kind: 'choice', help: 'only those', optional: true, choices: STATES },
      { name: 'n', kind: 'count', help: 'how many', optional: true, default: ROWS },
    ],
    flags: [],
    effect: 'reads',
    returns: '[{id, state, body, deliveries, failures, until, reason}]',
    help: 'look at messages, and leave them where they are',
    text: 'In the order in which they are given out. until: ms until it is ready, or until its worker has failed.',
    examples: ['peek jobs', 'peek jobs delayed 5'],
    shown: 'rows',
    run: ({ arguments: { queue, state = '', n } }, call) => looked(queue, state, n, call),
    values: bodiesIn,
  }),
  dead: row({
    section: 'queue',
    arguments: [queue, { name: 'n', kind: 'count', help: 'how many', optional: true, default: ROWS }],
    flags: [],
    effect: 'reads',
    returns: '[{id, state, body, deliveries, failures, until, reason, stack}]',
    help: 'messages that failed too often, or were rejected',
    text: 'reason and stack: of the last error, or what `reject` was told. No worker gets them: `redrive` has them tried again, `queue jobs remove id` takes one away.',
    examples: ['dead jobs'],
    shown: 'rows',
    run: ({ arguments: { queue, n } }, call) => deadIn(queue, n, call),
    values: bodiesIn,
  }),
  redrive: row({
    section: 'queue',
    otherNames: ['kick', 'replay'],
    arguments: [
      queue,
      { name: 'n', kind: 'index', help: 'how many; all when not said', optional: true, also: ['all'] },
    ],
    flags: [],
    effect: 'changes',
    returns: '{queue, count}',
    help: 'have dead messages tried again, as if they had never failed',
    text: '',
    examples: ['redrive jobs', 'redrive jobs 1'],
    shown: 'record',
    run: ({ arguments: { queue, n } }, call) =>
      changed(queue, call, (jobs, options) => jobs.redrive(typeof n === 'number' ? { ...options, n } : options)),
    said: ({ queue, count }) => `${some(count, 'dead message')} of ${queue} will be tried again`,
  }),
  purge: row({
    section: 'queue',
    arguments: [queue, { name: 'state', kind: 'choice', help: 'only those', optional: true, choices: STATES }],
    flags: [],
    effect: 'destroys',
    returns: '{queue, count}',
    help: 'remove all messages that nobody has',
    text: 'Without a state, removes ready, delayed, blocked and dead messages. `taken` also aborts their handlers.',
    examples: ['purge jobs --yes', 'purge jobs dead --yes'],
    shown: 'record',
    run: ({ arguments: { queue, state } }, call) =>
      changed(queue, call, (jobs, options) =>
        jobs.purge(state === undefined ? options : { ...options, state: state as MessageState }),
      ),
    said: ({ queue, count }) => `${some(count, 'message')} of ${queue} removed`,
  }),
  queues: row({
    section: 'queue',
    otherNames: ['topics'],
    arguments: [{ name: 'glob', kind: 'glob', help: 'a pattern for their names', optional: true }],
    flags: [],
    effect: 'reads',
    returns: '[{queue, ready, delayed, blocked, taken, dead, oldest, workers, group, settings}]',
    help: 'all queues, and what is in them',
    text: 'blocked: messages that wait behind their message group. oldest: how long the first that is ready has been waiting. workers: clients that have messages, or wait for some.',
    unwell: PARTIAL_HELP,
    examples: ['queues', 'queues mail*'],
    shown: 'rows',
    run: ({ arguments: { glob = '*' } }, call) => queueRows(glob, call),
    // Left out is what `queue jobs` shows.
    screen: (rows) => rows.map(({ settings: _, ...row }) => row),
  }),
  queue: row({
    section: 'queue',
    arguments: [
      queue,
      {
        name: 'action',
        kind: 'choice',
        help: 'what to do with it',
        optional: true,
        choices: {
          pause: { help: 'nobody is given anything', effect: 'changes' },
          resume: { help: 'go on', effect: 'changes' },
          set: {
            help: 'concurrency=3: so many taken at once; max-deliver=5: failures; 0: no limit; visibility=30s; dedup-window=5m; keep=1h: results and events of jobs; rate=10: a second',
            effect: 'changes',
          },
          remove: {
            help: 'take one message away, by its id',
            effect: 'destroys',
            needs: 'the id of a message, as `peek` shows it',
          },
          delete: { help: 'delete all messages, settings and schedules', effect: 'destroys' },
        },
      },
      { name: 'what', kind: 'texts', help: 'settings, or an id', optional: true, shown: 'what...' },
    ],
    flags: [],
    effect: 'reads',
    returns: '{queue, ready, delayed, blocked, taken, dead, oldest, workers, group, settings}',
    help: 'what is in one queue; change it',
    text: 'settings: keep: ms for which results and events are kept, rate: messages a second; null: not at all, any number. `delete` also returns deletedSchedules, the number of schedules that it deleted.',
    examples: [
      'queue jobs',
      'queue jobs pause',
      'queue jobs set concurrency=3 visibility=2m',
      'queue jobs remove 17 --yes',
    ],
    shown: 'record',
    run: ({ arguments: { queue, action, what = [] } }, call) => changeQueue(queue, action, what, call),
    said({ queue, deletedSchedules }, { arguments: { action, what = [] } }) {
      if (action === 'pause') return `${queue} gives nobody anything until \`queue ${write(queue)} resume\``;
      if (action === 'resume') return `${queue} goes on`;
      if (action === 'set') return `${queue} has ${listOf(what)} from now on`;
      if (action === 'remove') return `message ${what[0]} of ${queue} is gone`;
      if (deletedSchedules)
        return `${queue} is gone, with its messages, settings and ${some(deletedSchedules, 'schedule')}`;
      return action === 'delete' ? `${queue} is gone, with its messages and settings` : '';
    },
  }),
} as const;

/** The values in messages, in their order. */
function bodiesIn(messages: readonly { readonly body: unknown }[]): unknown[] {
  return messages.map(({ body }) => body);
}

/** The body of a message. @throws ConcordError TOO_BIG */
async function bodyOf(value: unknown, path: string | undefined): Promise<Buffer> {
  const body = encode(path === undefined ? value : await bytesOfFile(path));
  if (body.length > LIMITS.body_bytes_max) throw tooBig(`this value has ${body.length} bytes`);
  return body;
}
