/** The browser's list of one queue's jobs in one state, the details of each job, and the actions on it. */

import { administerQueue } from '../../../protocol/client/admin/bullmq-admin.js';
import { decodeBullMQJob } from '../../../protocol/client/admin/bullmq-codec.js';
import { isBullMQQueue, unlessCode } from '../../../protocol/client/admin/bullmq-detection.js';
import { RemoteQueueAdmin } from '../../../protocol/client/queues/queue-admin.js';
import type { JobPart } from '../../../protocol/client/queues/queue-inspector.js';
import type { JobInfo } from '../../../protocol/client/types.js';
import { CHILD_ROW } from '../../../protocol/schema/services/queues/flows.js';
import { escapeHidden } from '../../../protocol/util/printable.js';
import { searchedTextOf } from '../../commands/definitions/queues/matching-jobs.js';
import { readThrottling } from '../../commands/definitions/queues/throttles.js';
import { formatAge, formatCount } from '../../format/format.js';
import { CELL_LENGTH_MAX, formatTable } from '../../format/table.js';
import { formatValue } from '../../syntax/format-value.js';
import type { ClusterRequest, Collection, JobFilter, ListItem, ListSummary, TextBlock } from './collection.js';
import { chunkedSizeText, describeJob, describeRemoval, JOB_ACTIONS, jobLink, stateText } from './job-details.js';
import { cursorOf, jobPages } from './job-pages.js';
import { createClientLookup } from './optional-reads.js';
import { BLOCK_LENGTH_MAX, cellText, textBlock, valueText } from './value-text.js';

const JOB_FILTERS: readonly JobFilter[] = ['all', 'ready', 'delayed', 'blocked', 'taken', 'dead', 'completed'];

const CHILDREN_SHOWN_MAX = 50;

export function createJobCollection(queue: string, state: JobFilter): Collection {
  const isCompleted = state === 'completed';
  const isFinished = isCompleted || state === 'dead';
  return {
    noun: 'job',
    tabs: JOB_FILTERS.map((tab) => ({ label: tab, address: { collection: 'jobs', queue, state: tab } })),
    columns: [
      { header: 'ID', kind: 'number' },
      { header: 'STATE' },
      { header: 'NAME', kind: 'text' },
      { header: 'KEY', kind: 'text', isOptional: true },
      { header: 'FAILURES', kind: 'number', isOptional: true },
      { header: isCompleted ? 'FINISHED' : isFinished ? 'FAILED' : state === 'taken' ? 'RUNNING' : 'DUE' },
      { header: 'BODY', kind: 'text' },
      { header: isCompleted ? 'RESULT' : 'ERROR', kind: 'text' },
    ],
    orders: [
      ...(state === 'delayed' ? [{ label: 'due first', rank: 'urgency' }] : []),
      { label: isFinished ? 'oldest first' : 'reverse delivery order' },
      { label: 'most failures first', rank: 'failures' },
      ...(state === 'taken' ? [{ label: 'longest running first', rank: 'running' }] : []),
    ],
    emptyText: isCompleted
      ? 'No completed job is retained.'
      : `No job is ${state === 'all' ? 'in this queue' : state}.`,
    isNewestFirst: isFinished,
    async *list(request) {
      const isBullMQ = await isBullMQQueue(request.cluster, queue, request.options);
      for await (const jobs of jobPages(request, queue, state))
        yield jobs
          .map((job) => (isBullMQ ? decodeBullMQJob(job) : job))
          .filter((job) => request.matches(() => `${job.id}\n${searchedTextOf(job)}`))
          .map((job) => toItem(job, state));
    },
    async countTabs({ cluster, options }) {
      const counts = await cluster.queue(queue).counts(options);
      const all = counts.ready + counts.delayed + counts.blocked + counts.taken + counts.dead;
      return JOB_FILTERS.map((tab) => ({ ...counts, all })[tab]);
    },
    summarize: (request) => summarizeQueue(request, queue, state),
    async describe(request, id) {
      const handle = request.cluster.queue(queue);
      const job = await readJob(request, queue, id);
      if (job === undefined) return null;
      const [children, log, diagnosis] = await Promise.all([
        'children' in job.attributes ? readChildren(request, queue, job.id) : [],
        readLog(request, queue, job.id),
        handle.why(job.id, request.options),
      ]);
      const client = diagnosis?.worker ? await createClientLookup(request)(diagnosis.worker) : '';
      return describeJob(queue, job, Date.now(), { children, log, diagnosis, client });
    },
    async checkRemoval(request, { id }) {
      const job = await readJob(request, queue, id);
      return job === undefined ? null : describeRemoval(job.state, job.attributes);
    },
    async perform({ cluster, options }, id, action) {
      const handle = await administerQueue(cluster, queue, options);
      if (action === 'retry') return await handle.retry(Number(id), options);
      await handle[action === 'remove' ? 'cancel' : 'promote'](Number(id), options);
      return undefined;
    },
  };
}

async function readJob({ cluster, options }: ClusterRequest, queue: string, id: string): Promise<JobInfo | undefined> {
  return await (await administerQueue(cluster, queue, options)).readJob(Number(id), options, []);
}

async function summarizeQueue(
  { cluster, options }: ClusterRequest,
  queue: string,
  filter: JobFilter,
): Promise<ListSummary> {
  const handle = cluster.queue(queue);
  const [settings, { pausedFor }, diagnosis] = await Promise.all([
    handle.settings(undefined, options),
    readThrottling(handle, undefined, options),
    filter === 'dead' || filter === 'completed' ? undefined : handle.why(undefined, options),
  ]);
  const status = settings.paused ? 'paused' : pausedFor === null ? '' : `paused for ${formatAge(pausedFor)}`;
  const pause = { status, isPaused: status !== '' };
  if (filter === 'completed' && !(settings.keep_ms || settings.keep_completed || settings.keep_completed_ms)) {
    const text = 'This queue retains only completed jobs that have their own retention.';
    return { ...pause, advice: { text, command: `queue ${formatValue(queue)} set keep=1h` } };
  }
  if (diagnosis === undefined || ['ready', 'running', 'empty'].includes(diagnosis.cause)) return pause;
  const { message, command, blocker } = diagnosis;
  return {
    ...pause,
    advice: { text: `why: ${message}`, command },
    links: blocker ? { blocker: jobLink(blocker) } : {},
  };
}

/** If the log is too long for a block, keeps its newest lines. */
async function readLog({ cluster, options }: ClusterRequest, queue: string, id: number): Promise<TextBlock[]> {
  const log = await unlessCode(cluster.queue(queue).logs(id, options), 'NOT_FOUND');
  if (!log?.total) return [];
  const { lines, total } = log;
  for (let { length } = lines.join('\n'); length > BLOCK_LENGTH_MAX;) length -= (lines.shift() ?? '').length + 1;
  const title = lines.length < total ? `Log (last ${lines.length} of ${formatCount(total)} lines)` : 'Log';
  return [textBlock(title, lines.join('\n'))];
}

/** Reads only one page, because the details refresh every second. Returns no block if the parent has just ended. */
async function readChildren(
  { cluster, options }: ClusterRequest,
  parentQueue: string,
  parentId: number,
): Promise<TextBlock[]> {
  const inspector = RemoteQueueAdmin.inspectorOf(cluster.queue(parentQueue));
  const { value } = await inspector.childPages(parentId, options, CHILDREN_SHOWN_MAX).next();
  if (value === undefined) return [];
  const { total: count, rows: page } = value;
  const rows = page.map(CHILD_ROW.toFields).map(({ queue, id, state, error }) => ({ queue, id, state, error }));
  const title = rows.length < count ? `Children (first ${rows.length} of ${formatCount(count)})` : 'Children';
  return [textBlock(title, formatTable(rows, CELL_LENGTH_MAX))];
}

function partText(job: JobInfo, part: JobPart): string {
  return chunkedSizeText(job, part) ?? (job[part] === undefined ? '' : valueText(job[part]));
}

function outcomeText(job: JobInfo): string {
  return job.state === 'completed' ? partText(job, 'result') : (job.error?.reason ?? '');
}

function timeText({ state, until_ms, running_ms, finished_at, error }: JobInfo, filter: JobFilter): string {
  if (state === 'delayed') return `in ${formatAge(until_ms)}`;
  if (running_ms !== null) return `${filter === 'taken' ? '' : 'running '}${formatAge(running_ms)}`;
  const finished = filter === 'dead' || filter === 'completed' ? (finished_at ?? error?.failed_at) : null;
  return finished ? `${formatAge(Date.now() - finished.getTime())} ago` : '';
}

function toItem(job: JobInfo, filter: JobFilter): ListItem {
  const { id, state, name, key, failures, until_ms } = job;
  return {
    id: String(id),
    cursor: cursorOf(job),
    ranks: { failures, urgency: -until_ms, running: job.running_ms ?? 0 },
    cells: [
      String(id),
      filter === 'all' ? stateText(state) : '',
      cellText(escapeHidden(name ?? '')),
      escapeHidden(key ?? ''),
      failures === 0 ? '' : String(failures),
      timeText(job, filter),
      cellText(partText(job, 'body')),
      { text: cellText(outcomeText(job)), tone: state === 'completed' ? 'plain' : 'bad' },
    ],
    actions: JOB_ACTIONS[state],
    removal: describeRemoval(state),
  };
}
