/** The words about schedules: what a queue is given at certain times, whether a program runs or not. */

import type { CallOptions, Queue, Schedule } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { receipted } from '../session/call.js';
import { spell } from '../spelling.js';
import { bytesOfFile } from './file.js';
import { row } from './row.js';

const DELETED_AT_ONCE = 500;

const queue = { name: 'queue', kind: 'queue', help: 'its name' } as const;
const schedule = { name: 'schedule', kind: 'text', help: 'what it is called: a queue has one of each name' } as const;

export const SCHEDULE_WORDS = {
  schedules: row({
    section: 'queue',
    otherNames: ['crontab'],
    arguments: [queue],
    flags: [],
    effect: 'reads',
    returns: '[{schedule, until, cron, timezone, every, missed, priority, body, problem}]',
    help: 'what a queue is given at certain times',
    text: 'until: ms until it comes next; null for a moment after it was made, or has come. problem: why it cannot run, or may run at unintended times; otherwise null.',
    examples: ['schedules jobs'],
    shown: 'rows',
    async run({ arguments: { queue } }, call) {
      const cluster = await call.cluster();
      const { entry, answer } = await receipted(call, (options) => cluster.queue(queue).schedules(options));
      return answer(entry.map(rowOf));
    },
    screen: (rows) => (rows.some(({ problem }) => problem) ? rows : rows.map(({ problem: _, ...row }) => row)),
    values: (schedules) => schedules.map(({ body }) => body),
  }),
  schedule: row({
    section: 'queue',
    otherNames: ['cron'],
    arguments: [queue, schedule, { name: 'body', kind: 'value', help: 'what to put in', insteadFlag: 'file' }],
    flags: [
      { name: 'cron', kind: 'text', help: '"0 3 * * *" for every night at three, @daily; seconds may stand in front' },
      {
        name: 'timezone',
        kind: 'text',
        help: 'an IANA name such as Europe/Berlin, or an offset such as +02:00 (default: UTC)',
      },
      { name: 'every', kind: 'span', help: 'the time between one and the next, in place of --cron' },
      {
        name: 'missed',
        kind: 'choice',
        help: 'what the cluster could not do in its time',
        choices: {
          once: { help: 'is done once, whatever its number', effect: 'none' },
          skip: { help: 'is left out', effect: 'none' },
        },
      },
      { name: 'priority', kind: 'priority', help: '9 comes first, 0 last; 4 when not said' },
      { name: 'file', kind: 'path', help: 'put in the bytes of a file' },
    ],
    fenced: true,
    effect: 'changes',
    returns: '{queue, schedule, next}',
    help: 'put a message into a queue again and again',
    text: 'The cluster does it, whether a program runs or not. One of the same name is changed. next: the next three runs as ISO 8601 times, by the clock of this machine.',
    examples: [
      'schedule jobs nightly {clean: true} --cron "0 3 * * *" --timezone Europe/Berlin',
      'schedule jobs pulse 1 --every 1m --missed skip',
    ],
    shown: 'record',
    async run({ arguments: { queue, schedule, body }, flags }, call) {
      const { cron, timezone, every, missed, priority, file } = flags;
      if (!cron === !every) throw new ConcordError('INVALID', 'give either --cron or an --every above 0');
      const value = file === undefined ? body : await bytesOfFile(file);
      const times = {
        ...(cron === undefined ? {} : { cron }),
        ...(timezone === undefined ? {} : { timezone }),
        ...(every === undefined ? {} : { every_ms: every }),
        ...(missed === undefined ? {} : { missed: missed as Schedule['missed'] }),
        ...(priority === undefined ? {} : { priority }),
      };
      const cluster = await call.cluster();
      const { answer } = await receipted(call, (options) =>
        cluster.queue(queue).schedule(schedule, value, { ...options, ...times }),
      );
      // Loaded here, so that other commands do not load the cron parser.
      const { cronRuns, intervalRuns } = await import('./next-runs.js');
      const next =
        cron === undefined
          ? await intervalRuns(cluster, { ...call.asking(call.node), queue }, schedule)
          : cronRuns(cron, timezone ?? '');
      return answer({ queue, schedule, next });
    },
    said: ({ queue, schedule, next }, { flags: { cron, every = 0 } }) =>
      `${queue} is given ${schedule} ${cron === undefined ? `every ${spell(every)}` : `by ${cron}`} from now on${next.length === 0 ? '' : `; next: ${next.join(', ')}`}`,
  }),
  unschedule: row({
    section: 'queue',
    arguments: [queue, schedule],
    flags: [],
    fenced: true,
    effect: 'changes',
    returns: '{queue, schedule}',
    help: 'end a schedule',
    text: 'What it has put into the queue stays there. Where there is none nothing is done, and JSON has "found": false.',
    examples: ['unschedule jobs nightly'],
    shown: 'record',
    async run({ arguments: { queue, schedule } }, call) {
      const cluster = await call.cluster();
      const { entry, answer } = await receipted(call, (options) => cluster.queue(queue).unschedule(schedule, options));
      const ended = answer({ queue, schedule });
      return entry ? ended : { ...ended, found: false };
    },
    said: ({ queue, schedule }) => `${queue} is given ${schedule} no more`,
    nothing: ({ arguments: { queue, schedule } }) => `${queue} has no schedule ${schedule}`,
  }),
} as const;

/** Deletes all schedules of a queue, and returns their number. */
export async function deleteSchedules(queue: Queue, options: CallOptions): Promise<number> {
  const schedules = await queue.schedules(options);
  let count = 0;
  for (let at = 0; at < schedules.length; at += DELETED_AT_ONCE) {
    const batch = schedules.slice(at, at + DELETED_AT_ONCE).map(({ name }) => queue.unschedule(name, options));
    count += (await Promise.all(batch)).filter(Boolean).length;
  }
  return count;
}

function rowOf({ name, next_ms, cron, timezone, every_ms, missed, priority, body, problem }: Schedule) {
  return {
    schedule: name,
    until: next_ms,
    cron: cron ?? null,
    timezone: timezone ?? null,
    every: every_ms ?? null,
    missed,
    priority,
    body,
    problem: problem ?? null,
  };
}
