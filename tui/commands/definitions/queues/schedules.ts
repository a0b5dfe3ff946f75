/** CLI commands for schedules, which add messages to a queue at set times, even if no client is connected. */

import type { Schedule } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { formatExactMs } from '../../../../protocol/schema/services/command-format.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { runWithReceipt } from '../../../connection/command-call.js';
import { formatDuration } from '../../../format/format.js';
import { readBodyFile } from '../body-file.js';
import { readSkippedTime } from '../cluster/advance.js';
import { defineCommand } from '../define-command.js';
import { omitUsualColumns } from '../screen-columns.js';
import { checkNativeJobs, openQueue, SCHEDULER_ADVICE } from './bullmq-queues.js';
import { QUEUE_ARGUMENT } from './job-selection.js';

const SCHEDULE_ARGUMENT = {
  name: 'schedule',
  kind: 'text',
  help: 'the schedule name, unique within the queue',
} as const;

export const SCHEDULE_POLICIES = {
  missed: {
    name: 'missed',
    kind: 'choice',
    help: 'if scheduled runs were missed by more than a minute: `once` runs one to catch up, `skip` drops them (default: once)',
    choices: {
      once: { help: 'run once, however many runs were missed', effect: 'none' },
      skip: { help: 'skip the missed runs', effect: 'none' },
    },
  },
  overlap: {
    name: 'overlap',
    kind: 'choice',
    help: "if the schedule's previous job is unfinished: `allow` adds another job, `skip` drops the run (default: allow)",
    choices: {
      allow: { help: 'add a job at every run', effect: 'none' },
      skip: { help: 'skip a run while the previous job is unfinished', effect: 'none' },
    },
  },
} as const;

export const SCHEDULE_COMMANDS = {
  schedules: defineCommand({
    section: 'queue',
    synonyms: ['crontab'],
    arguments: [QUEUE_ARGUMENT],
    effect: 'reads',
    returns:
      '[{schedule, until, cron, timezone, every, missed, priority, body, problem, state, overlap, skipped, start, end}]',
    help: 'list the schedules of a queue',
    details:
      '`until`: milliseconds until the next run; null if the schedule has ended, and briefly after it is created or has run.\n`problem`: why the schedule cannot run, or may run at unintended times; otherwise null.\n`state`: pending (before its start), active or ended.\n`skipped`: with `schedule --overlap skip`, the number of runs that were skipped because the previous job was unfinished.',
    examples: ['schedules jobs'],
    format: 'rows',
    async run({ arguments: { queue } }, call) {
      const handle = await openQueue(queue, call);
      const { entry, toOutcome } = await runWithReceipt(call, (options) => handle.schedules(options));
      return toOutcome(entry.map(toScheduleRow));
    },
    screenResult: (rows) => omitUsualColumns(rows.map(toScreenRow), { options: null, problem: null }),
    rawValues: (schedules) => schedules.map(({ body }) => body),
  }),
  schedule: defineCommand({
    section: 'queue',
    synonyms: ['cron'],
    arguments: [
      QUEUE_ARGUMENT,
      SCHEDULE_ARGUMENT,
      { name: 'body', kind: 'value', help: 'the message body', replacedByFlag: 'file' },
    ],
    flags: [
      {
        name: 'cron',
        kind: 'text',
        help: 'run at the times of this cron expression, such as "0 3 * * *" or @daily; an optional first field sets the seconds',
      },
      {
        name: 'timezone',
        kind: 'text',
        help: 'the time zone of --cron: an IANA name such as Europe/Berlin, or an offset such as +02:00 (default: UTC)',
      },
      {
        name: 'every',
        kind: 'span',
        help: 'run the schedule at this fixed interval, instead of at the times of --cron',
      },
      SCHEDULE_POLICIES.missed,
      SCHEDULE_POLICIES.overlap,
      {
        name: 'start',
        kind: 'time',
        help: 'do not run before this ISO 8601 time, such as 2030-01-31T08:00Z (default: no limit)',
      },
      {
        name: 'end',
        kind: 'time',
        help: 'do not run after this ISO 8601 time, such as 2030-12-31T18:00+01:00 (default: no limit)',
      },
      {
        name: 'priority',
        kind: 'priority',
        help: 'set the message priority, from 0 (lowest) to 9 (highest) (default: 4)',
      },
      { name: 'file', kind: 'path', help: 'use the contents of this local file as the message body' },
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{queue, schedule, next}',
    help: 'add a message to a queue on a cron schedule or interval',
    details:
      "The cluster runs the schedule, even if no client is connected. An existing schedule with the same name is replaced.\n`next`: the next three runs as ISO 8601 times, according to this machine's clock.",
    examples: [
      'schedule jobs nightly {clean: true} --cron "0 3 * * *" --timezone Europe/Berlin',
      'schedule jobs pulse 1 --every 1m --missed skip',
      'schedule jobs sync 1 --every 5m --overlap skip --end 2040-01-01T00:00Z',
    ],
    format: 'record',
    async run({ arguments: { queue, schedule, body }, flags }, call) {
      const { cron, timezone, every, missed, overlap, start, end, priority, file } = flags;
      if (!cron === !every)
        throw new ConcordError(
          'INVALID',
          'specify exactly one of --cron and --every; the interval must be greater than 0',
        );
      await checkNativeJobs([queue], SCHEDULER_ADVICE, call);
      const value = file === undefined ? body : await readBodyFile(file);
      const timing = {
        ...(cron === undefined ? {} : { cron }),
        ...(timezone === undefined ? {} : { timezone }),
        ...(every === undefined ? {} : { every_ms: every }),
        ...(missed === undefined ? {} : { missed: missed as Schedule['missed'] }),
        ...(overlap === undefined ? {} : { overlap: overlap as Schedule['overlap'] }),
        ...(start === undefined ? {} : { start_at: start }),
        ...(end === undefined ? {} : { end_at: end }),
        ...(priority === undefined ? {} : { priority }),
      };
      const cluster = await call.cluster();
      const { toOutcome } = await runWithReceipt(call, (options) =>
        cluster.queue(queue).schedule(schedule, value, { ...options, ...timing }),
      );
      // Imported lazily, so that other commands do not load the cron parser.
      const { previewCronRuns, previewIntervalRuns } = await import('./next-runs.js');
      const skipped_ms = await readSkippedTime(call);
      const next =
        cron === undefined
          ? await previewIntervalRuns(cluster.queue(queue), call.callOptions(call.node), schedule, skipped_ms, end)
          : previewCronRuns(cron, timezone ?? '', Math.max(Date.now() + skipped_ms, (start ?? 0) - 1), end);
      return toOutcome({ queue, schedule, next });
    },
    successText: ({ queue, schedule, next }, { flags: { cron, every = 0, end = Number.POSITIVE_INFINITY } }) =>
      `scheduled ${schedule} in queue ${queue} ${cron === undefined ? `every ${formatDuration(every)}` : `with cron ${cron}`}${next.length > 0 ? `; next: ${next.join(', ')}` : end < Date.now() ? '; it has already ended' : ''}`,
  }),
  unschedule: defineCommand({
    section: 'queue',
    arguments: [QUEUE_ARGUMENT, SCHEDULE_ARGUMENT],
    supportsFence: true,
    effect: 'changes',
    returns: '{queue, schedule}',
    help: 'delete a schedule',
    details:
      'Messages that the schedule has already added stay in the queue. If the schedule does not exist, nothing changes and the JSON reply has "found": false.',
    examples: ['unschedule jobs nightly'],
    format: 'record',
    async run({ arguments: { queue, schedule } }, call) {
      const handle = await openQueue(queue, call);
      const { entry, toOutcome } = await runWithReceipt(call, (options) => handle.unschedule(schedule, options));
      const response = toOutcome({ queue, schedule });
      return entry ? response : { ...response, found: false };
    },
    successText: ({ queue, schedule }) => `deleted schedule ${schedule} from queue ${queue}`,
    notFoundText: ({ arguments: { queue, schedule } }) => `queue ${queue} has no schedule ${schedule}`,
  }),
} as const;

/** The screen omits an option that is null or has one of these values. */
const USUAL_OPTIONS: Readonly<Record<string, unknown>> = {
  state: 'active',
  missed: 'once',
  priority: PRIORITY.normal,
  overlap: 'allow',
  skipped: 0,
};

/** Merges the timing into one column and the options into another, because 14 columns do not fit a terminal. */
function toScreenRow(row: ReturnType<typeof toScheduleRow>) {
  const { schedule, until, cron, timezone, every, body, problem, state, ...others } = row;
  const options = Object.entries({ state, ...others })
    .filter(([name, value]) => (value ?? null) !== null && value !== USUAL_OPTIONS[name])
    .map(([name, value]) => `${name}=${String(value).replace(/(:00)?\.000Z$/, 'Z')}`);
  const when = every === null ? `${cron} ${timezone ?? ''}`.trimEnd() : `every ${formatExactMs(every)}`;
  return { schedule, until, when, body, options: options.join(' ') || null, problem };
}

function toScheduleRow(schedule: Schedule) {
  const { name, next_ms, cron, timezone, every_ms, missed, priority, body, problem } = schedule;
  const { state, overlap, skipped, start_at, end_at } = schedule;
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
    state,
    overlap,
    skipped: skipped ?? null,
    start: start_at?.toISOString() ?? null,
    end: end_at?.toISOString() ?? null,
  };
}
