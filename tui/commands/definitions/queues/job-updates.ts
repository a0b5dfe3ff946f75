/** CLI commands that change a stored job and show its log. */
import type { JobChange } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { JOB_UPDATE_SERVICE } from '../../../../protocol/schema/services/queues/job-updates.js';
import { runWithReceipt } from '../../../connection/command-call.js';
import { escapeHidden } from '../../../syntax/format-value.js';
import { readJobFile } from '../body-file.js';
import { defineCommand } from '../define-command.js';
import { isBullMQ, noteBullMQPriority, openQueue } from './bullmq-queues.js';
import { findJobId, JOB_ID_ARGUMENT, JOB_SELECTION_FLAGS } from './job-selection.js';

const JOB_ARGUMENTS = [{ name: 'queue', kind: 'queue', help: 'the queue name' }, JOB_ID_ARGUMENT] as const;

export const JOB_UPDATE_COMMANDS = {
  'job-update': defineCommand({
    section: 'queue',
    arguments: JOB_ARGUMENTS,
    flags: [
      ...JOB_SELECTION_FLAGS,
      { name: 'body', kind: 'value', help: 'replace the body of the job' },
      {
        name: 'file',
        kind: 'path',
        help: 'replace the body with the bytes of this local file; for a BullMQ job, parse the file as JSON',
      },
      { name: 'priority', kind: 'priority', help: 'set the priority of the job, from 0 (lowest) to 9 (highest)' },
      { name: 'state', kind: 'value', help: "store the entries of this JSON object in the job's saved state" },
      { name: 'unset', kind: 'text', placeholder: 'name', help: "delete this entry of the job's saved state" },
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{queue, id}',
    help: 'change the body, priority or saved state of one job',
    details:
      'Applies all changes or none. The job keeps its ID, its state and its delay, and a running handler keeps the old body. `job <queue> <id>` shows the saved state, the step results and the sleeps of a job.',
    examples: [
      'job-update jobs 17 --priority 9',
      'job-update jobs 17 --body {to: "ada@example.com"}',
      'job-update jobs 17 --state {offset: 0}',
    ],
    format: 'record',
    async run({ arguments: { queue, id: givenId }, flags }, call) {
      const { file, priority, state, unset } = flags;
      if (file !== undefined && flags.body !== undefined)
        throw new ConcordError('USAGE', 'pass only one of --body and --file');
      const body = file === undefined ? flags.body : await readJobFile(queue, file, call);
      if ([body, priority, state, unset].every((flag) => flag === undefined))
        throw new ConcordError('USAGE', 'missing the change: pass --body, --file, --priority, --state or --unset');
      if (state !== undefined && (typeof state !== 'object' || state === null || Symbol.iterator in state))
        throw new ConcordError('USAGE', '--state needs a JSON object, such as {offset: 0}');
      const change: JobChange = {
        body,
        ...(priority !== undefined && { priority }),
        ...((state ?? unset) !== undefined && {
          state: { ...state, ...(unset !== undefined && { [unset]: undefined }) },
        }),
      };
      const id = await findJobId(queue, givenId, flags, call);
      const handle = await openQueue(queue, call);
      if (priority !== undefined && (await isBullMQ(queue, call))) noteBullMQPriority(priority, call);
      const { toOutcome } = await runWithReceipt(call, (options) => handle.update(id, { ...options, ...change }));
      return toOutcome({ queue, id });
    },
    printsSummary: true,
    successText: ({ queue, id }) => `updated job ${id} of queue ${queue}`,
  }),
  'job-log': defineCommand({
    section: 'queue',
    arguments: [
      ...JOB_ARGUMENTS,
      {
        name: 'n',
        kind: 'count',
        max: JOB_UPDATE_SERVICE.limits.job_log_lines_max.value,
        help: 'the maximum number of lines to show (default: all)',
        optional: true,
      },
    ],
    flags: [
      ...JOB_SELECTION_FLAGS,
      { name: 'offset', kind: 'index', placeholder: 'lines', help: 'skip this many lines (default: 0)' },
      { name: 'reverse', kind: 'switch', help: 'start with the newest line (default: the oldest)' },
    ],
    supportsFence: true,
    effect: 'reads',
    returnsStoredData: true,
    returns: '{lines, total}',
    help: 'show the log of one job',
    details:
      'A handler appends lines with task.log(). A job keeps its newest 1,000 lines, up to 128 KiB, while the queue has or retains it.\n`total`: the number of lines in the whole log.',
    examples: ['job-log jobs 17', 'job-log jobs 17 10 --reverse'],
    format: {
      description: 'the lines of the log',
      text: ({ lines }: { lines: readonly string[] }) =>
        lines.flatMap((line) => line.split('\n').map(escapeHidden)).join('\n'),
    },
    async run({ arguments: { queue, id: givenId, n }, flags }, call) {
      const { offset = 0, reverse = false } = flags;
      const id = await findJobId(queue, givenId, flags, call);
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        cluster.queue(queue).logs(id, { ...options, ...(n !== undefined && { n }), offset, reverse }),
      );
      return toOutcome(entry);
    },
    successText: ({ total }, { arguments: { queue, id } }) =>
      total === 0 ? `${id === undefined ? 'the job' : `job ${id}`} of queue ${queue} has no log lines` : '',
  }),
} as const;
