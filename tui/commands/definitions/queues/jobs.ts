/** CLI commands that show and change one job by its ID or key, and list completed jobs. */

import type { AdministeredQueue } from '../../../../protocol/client/admin/bullmq-admin.js';
import { decodeBullMQJob } from '../../../../protocol/client/admin/bullmq-codec.js';
import { parseListingOptions } from '../../../../protocol/client/queues/arguments.js';
import { cursorAfter, decodeJob } from '../../../../protocol/client/queues/job-admin.js';
import { RemoteQueueAdmin } from '../../../../protocol/client/queues/queue-admin.js';
import type { CallOptions, JobChangeOptions, JobInfo } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { runWithReceipt } from '../../../connection/command-call.js';
import { formatDuration, pluralize } from '../../../format/format.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { escapeHidden, formatName, formatValue } from '../../../syntax/format-value.js';
import { defineCommand } from '../define-command.js';
import { omitUsualColumns } from '../screen-columns.js';
import { isBullMQ, openQueue, readListedJobs } from './bullmq-queues.js';
import { noteOmitted, sizeColumn, sizeHelp } from './chunked-values.js';
import { explainRetention } from './job-events.js';
import {
  findJobId,
  identityColumns,
  JOB_COUNT_ARGUMENT,
  JOB_ID_ARGUMENT,
  JOB_SELECTION_FLAGS,
  LISTING_FLAGS,
  listJobs,
  QUEUE_ARGUMENT,
} from './job-selection.js';
import { createJobMatcher } from './matching-jobs.js';
import { describeParentCopy } from './parent-copy.js';

export type JobRow = ReturnType<typeof toJobRow>;

/** The result of an action. `state` is the job's new state, or the state that a cancelled job had. */
interface ChangedJob {
  readonly queue: string;
  readonly id: number;
  readonly state: string;
}

/** The result of an action with --flow. `count` is the number of jobs that were retried or cancelled. */
interface ChangedFlow {
  readonly queue: string;
  readonly id: number;
  readonly count: number;
}

type JobResult = JobRow | ChangedJob | ChangedFlow;

export const JOB_COMMANDS = {
  job: defineCommand({
    section: 'queue',
    synonyms: ['promote', 'reschedule', 'cancel'],
    arguments: [
      QUEUE_ARGUMENT,
      JOB_ID_ARGUMENT,
      {
        name: 'action',
        kind: 'choice',
        help: 'the action to apply (default: only show the job)',
        optional: true,
        choices: {
          retry: { help: 'move the dead job back to its queue, and reset its failure count', effect: 'changes' },
          promote: { help: 'make the delayed job ready now', effect: 'changes' },
          reschedule: {
            help: 'replace the remaining delay of the delayed job',
            effect: 'changes',
            needs: 'the new delay, such as 10m',
          },
          cancel: { help: 'delete the job in any state, and abort its handler if it is running', effect: 'destroys' },
          remove: { help: 'delete the job; an alias of `cancel`', effect: 'destroys' },
        },
      },
      { name: 'delay', kind: 'span', help: 'for `reschedule`, the new delay, counted from now', optional: true },
    ],
    flags: [
      ...JOB_SELECTION_FLAGS,
      {
        name: 'completed',
        kind: 'switch',
        help: 'let `retry` or `cancel` accept a retained completed job (default: fail for such a job)',
      },
      {
        name: 'flow',
        kind: 'switch',
        help: "apply `retry` or `cancel` to all jobs of the job's flow, atomically if it is native (default: only this job)",
      },
    ],
    supportsFence: true,
    effect: 'reads',
    returnsStoredData: true,
    returns:
      '{queue, id, state, body, priority, group, deliveries, failures, until, reason, stack, failed, progress, result, resultError, created, started, finished, attributes, name, key, running}',
    help: 'show, retry, promote, reschedule or cancel one job',
    details:
      'Fails with NOT_FOUND if the job is unknown. An action returns only {queue, id, state}, with the new state, or the state that a cancelled job had. With --flow, it returns {queue, id, count}, with the number of jobs that it changed. If the parent of a cancelled job still holds its result, a note names that parent. Progress needs `queue <queue> set keep=1h`. Results and completed jobs need that setting, `keep-completed` or `keep-completed-for`.\n`name`, `key`: the name and key that the producer gave the job.\n`group`: the message group of the job.\n`until`: milliseconds until a delayed job is ready, or until the visibility timeout of a job in flight expires. A worker keeps a job for as long as its session lives, up to its time limit or else 12 hours.\n`running`: milliseconds since the handler of a job in flight started; null while the job is only prefetched.\n`reason`, `stack`, `failed`: the message, stack trace and time of the last error.\n`created`, `started`, `finished`: when the job was produced, was last delivered, and completed or became dead, as ISO 8601 times.\n`resultError`: why the result could not be stored.\n`attributes`: further data that only some jobs have, such as `headers`, `unique` (the unique key), `blockedBy` (the earlier job with that key), `parent` and `children` (in a flow), and the retry options of the job.',
    examples: [
      'job jobs 17',
      'job jobs --key order-7',
      'job jobs 17 retry',
      'job jobs 17 retry --flow',
      'job jobs 17 promote',
      'job jobs 17 reschedule 10m',
      'job jobs 17 cancel --yes',
    ],
    format: {
      description: 'one line per field that has a value, and then the stack trace',
      text: (job: JobResult) => formatJob(job),
    },
    async run({ arguments: { queue, id: givenId, action, delay }, flags }, call) {
      if (flags.completed && (flags.flow || (action !== 'retry' && action !== 'cancel' && action !== 'remove')))
        throw new ConcordError('USAGE', '--completed needs the action `retry` or `cancel`, without --flow');
      if (flags.flow && action !== 'retry' && action !== 'cancel' && action !== 'remove')
        throw new AdviceError(
          'USAGE',
          advice`--flow needs the action \`retry\` or \`cancel\`: ${suggest('job jobs 17 retry --flow')}`,
        );
      if ((action === 'reschedule') !== (delay !== undefined))
        throw new AdviceError(
          'USAGE',
          advice`only \`reschedule\` takes a delay, and needs one: ${suggest('job jobs 17 reschedule 10m')}`,
        );
      const id = await findJobId(queue, givenId, flags, call);
      const handle = await openQueue(queue, call);
      const removesOne = (action === 'cancel' || action === 'remove') && !flags.flow;
      // Only the job names its parent, so it must be read before its removal.
      const removed = removesOne ? await handle.readJob(id, call.callOptions(call.node), []) : undefined;
      const { entry, toOutcome } = await runWithReceipt<JobResult>(call, async (options) => {
        if (flags.flow)
          return { queue, id, count: await handle[action === 'retry' ? 'retryFlow' : 'cancelFlow'](id, options) };
        const changeOptions = { ...options, ...(flags.completed && { completed: true }) };
        if (action !== undefined)
          return {
            queue,
            id,
            state: await changeJob(handle, id, action, delay ?? 0, changeOptions).catch((error) =>
              flags.completed ? Promise.reject(error) : rethrowWithFlag(error, queue),
            ),
          };
        // The screen would show only the start of a chunked value.
        const job = await handle.readJob(id, options, call.view.display ? [] : ['body', 'result']);
        if (job?.attributes['body_bytes'] ?? job?.attributes['result_bytes']) noteOmitted(call);
        if (job !== undefined) return toJobRow(queue, job);
        const message = `queue ${queue} has no job ${id}; completed jobs are retained only with the queue setting keep-completed or keep`;
        throw new ConcordError('NOT_FOUND', message, { details: { queue, id } });
      });
      const note = removed && (await describeParentCopy(queue, removed, call));
      return { ...toOutcome(entry), ...(note && { notes: [note] }) };
    },
    screenResult: (job) =>
      'body' in job ? { text: `job ${job.id} of queue ${job.queue}\n${formatJob(job, ['queue', 'id'])}` } : job,
    printsSummary: true,
    successText(result, { arguments: { action, delay = 0 } }) {
      const job = `job ${result.id} of queue ${result.queue}`;
      if ('count' in result)
        return `${action === 'retry' ? 'retried' : 'removed'} ${pluralize(result.count, 'job')} in the flow of ${job}`;
      const { state } = result;
      if (action === 'retry' && state === 'dead')
        return `retried ${job}, but it is dead again, because one of its children cannot run: see \`children\``;
      if (action === 'retry') return `retried ${job}: it is ${state}`;
      if (action === 'promote') return `promoted ${job}`;
      if (action === 'reschedule') return `rescheduled ${job}: it is due in ${formatDuration(delay)}`;
      return action === undefined ? '' : `removed ${job}, which was ${state}`;
    },
  }),
  completed: defineCommand({
    section: 'queue',
    arguments: [QUEUE_ARGUMENT, JOB_COUNT_ARGUMENT],
    flags: [
      {
        name: 'after',
        kind: 'index',
        placeholder: 'id',
        help: 'continue after the job with this ID, the last of the previous page',
      },
      ...LISTING_FLAGS,
    ],
    effect: 'reads',
    returns: '[{id, body, result, failures, created, started, finished}]',
    help: 'list the completed jobs of a queue, newest first',
    details: `A queue retains completed jobs only after \`queue <queue> set keep-completed=1000\`, \`keep-completed-for=1d\` or \`keep=1h\`.\n\`name\`, \`key\`: added if a listed job has one.\n\`failures\`: how many attempts failed before the job completed.\n\`created\`, \`started\`, \`finished\`: when the job was produced, was last delivered, and completed, as ISO 8601 times.${sizeHelp('body')}${sizeHelp('result')}`,
    examples: ['completed jobs', 'completed jobs 50 --after 17', 'completed jobs --match order-7'],
    format: 'rows',
    async run({ arguments: { queue, n }, flags: { after, offset = 0, reverse = false, priority, match } }, call) {
      const inspector = RemoteQueueAdmin.inspectorOf((await call.cluster()).queue(queue));
      const last = after === undefined ? undefined : await inspector.job(after, call.callOptions(call.node));
      if (after !== undefined && (last && decodeJob(last))?.state !== 'completed')
        throw new ConcordError(
          'NOT_FOUND',
          `queue ${queue} retains no completed job ${after}: pass the last ID of the previous page to --after, or omit --after`,
        );
      const [selection] = parseListingOptions({ n: 1, offset, reverse, ...(priority !== undefined && { priority }) });
      const start = { cursor: after === undefined ? undefined : cursorAfter({ id: after }) };
      const downloads = call.isRaw ? (['result'] as const) : [];
      const accepts = match === undefined ? undefined : await createJobMatcher(queue, match, call);
      async function readPage(length: number, last: JobInfo | undefined, options: CallOptions): Promise<JobInfo[]> {
        const position = last === undefined ? start : { cursor: cursorAfter(last), offset: undefined };
        const rows = inspector.jobs(
          { ...selection, ...position, n: length, state: 'completed', downloads, accepts },
          options,
        );
        return (await explainRetention(queue, call, rows)).map(decodeJob);
      }
      async function toRows(listed: readonly JobInfo[]) {
        const bullMQJobs = (await isBullMQ(queue, call))
          ? await readListedJobs(queue, listed, call, downloads)
          : undefined;
        const jobs = bullMQJobs ? listed.map((job, i) => bullMQJobs[i] ?? decodeBullMQJob(job)) : listed;
        const identityOf = identityColumns(jobs);
        const columnOf = (part: 'body' | 'result') =>
          sizeColumn(
            part,
            jobs.map(({ attributes }) => attributes[`${part}_bytes`]),
            call,
          );
        const [bodySizeOf, resultSizeOf] = [columnOf('body'), columnOf('result')];
        return jobs.map((job, i) => {
          const { id, body, result, failures, created, started, finished } = toJobRow(queue, job);
          const optionalColumns = { ...identityOf(job), ...bodySizeOf(i), ...resultSizeOf(i) };
          return { id, body, result, failures, created, started, finished, ...optionalColumns };
        });
      }
      return listJobs({ readPage, toRows, rawValueOf: ({ result }) => result }, { n, offset }, call);
    },
    screenResult: (rows) =>
      omitUsualColumns(
        rows.map(({ created: _created, started: _started, ...row }) => row),
        { result: null, failures: 0, finished: null },
      ),
    rawValues: (rows) => rows?.map(({ result }) => result) ?? null,
  }),
} as const;

/** Applies an action, and returns the job's new state, or the state that a cancelled job had. */
async function changeJob(
  queue: AdministeredQueue,
  id: number,
  action: string,
  delay_ms: number,
  options: JobChangeOptions,
) {
  if (action === 'retry') return await queue.retry(id, options);
  if (action === 'cancel' || action === 'remove') return await queue.cancel(id, options);
  await queue.reschedule(id, { ...options, delay_ms });
  return delay_ms === 0 ? 'ready' : 'delayed';
}

/** The shard's error for a completed job names the library's option. */
function rethrowWithFlag(error: unknown, queue: string): never {
  if (!(error instanceof ConcordError) || error.details['state'] !== 'completed') throw error;
  throw new AdviceError(error.code, error.message.replace(/`completed`$/, '--completed'), {
    details: error.details,
    hint: advice`Run ${suggest(`completed ${formatName(queue)}`)} to list the completed jobs.`,
  });
}

export function toJobRow(queue: string, job: JobInfo) {
  const { id, state, priority, group, deliveries, failures, error, attributes } = job;
  return {
    ...{ queue, id, state, body: job.body ?? null, priority, group, deliveries, failures },
    until: state === 'delayed' || state === 'taken' ? job.until_ms : null,
    reason: error?.reason || null,
    stack: error?.stack || null,
    failed: error?.failed_at?.toISOString() ?? null,
    progress: job.progress ?? null,
    result: job.result ?? null,
    resultError: (job.state === 'completed' && job.resultError) || null,
    created: job.created_at?.toISOString() ?? null,
    started: job.started_at?.toISOString() ?? null,
    finished: job.finished_at?.toISOString() ?? null,
    attributes,
    name: job.name,
    key: job.key,
    running: job.running_ms,
  };
}

const VALUE_FIELDS: ReadonlySet<string> = new Set(['body', 'progress', 'result']);

function formatJob(job: JobResult, omittedFields: readonly string[] = []): string {
  const { stack = null, attributes = {}, ...fields }: Partial<JobRow> = job as JobRow;
  const entries = [...Object.entries(fields), ...Object.entries(attributes)].filter(
    ([name, value]) => value !== null && !omittedFields.includes(name),
  );
  const width = Math.max(...entries.map(([name]) => name.length));
  const lines = entries.map(([name, value]) => `${name.padEnd(width)}  ${formatField(name, value)}`);
  return [...lines, ...(stack === null ? [] : ['', ...stack.split('\n').map(escapeHidden)])].join('\n');
}

function formatField(name: string, value: unknown): string {
  if (name === 'until' || name === 'running') return formatDuration(value as number);
  return typeof value === 'string' && !VALUE_FIELDS.has(name) ? escapeHidden(value) : formatValue(value);
}
