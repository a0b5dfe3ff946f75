/** The browser's list of one queue's jobs in one state, the details of each job, and the actions on it. */
import { RemoteQueueAdmin } from '../../../protocol/client/queues/queue-admin.js';
import { decodeBody } from '../../../protocol/encoding/body-value.js';
import { isUnknownCommand } from '../../../protocol/errors.js';
import type { JobState } from '../../../protocol/schema/services/job-admin.js';
import { type MessageState, PRIORITY } from '../../../protocol/schema/services/queue-model.js';
import { readThrottling } from '../../commands/definitions/throttles.js';
import { formatAge, formatCount } from '../../format/format.js';
import { CELL_LENGTH_MAX, formatTable } from '../../format/table.js';
import { formatValue } from '../../syntax/format-value.js';
import type { ClusterRequest, Collection, JobFilter, ListItem, ListRequest, TextBlock } from './collection.js';
import { describeJob, describeRemoval, JOB_ACTIONS, stateText } from './job-details.js';
import { cellText, textBlock, valueText } from './value-text.js';

const JOB_FILTERS: readonly JobFilter[] = ['all', 'ready', 'delayed', 'blocked', 'taken', 'dead', 'completed'];

/** Bounds the memory of one page of completed jobs, each of which can have a body, a result and progress of 64 KiB. */
const COMPLETED_PAGE_ROWS_MAX = 100;
const CHILDREN_SHOWN_MAX = 50;

interface ListedJob {
  readonly id: number;
  readonly priority: number;
  readonly state: JobState;
  readonly body: unknown;
  readonly failures: number;
  readonly time: string;
  /** The result of a completed job, or the last error of any other job. */
  readonly outcome: string;
}

export function createJobCollection(queue: string, state: JobFilter): Collection {
  const isCompleted = state === 'completed';
  return {
    noun: 'job',
    tabs: JOB_FILTERS.map((tab) => ({ label: tab, address: { collection: 'jobs', queue, state: tab } })),
    columns: [
      { header: 'ID', kind: 'number' },
      { header: 'STATE' },
      { header: 'FAILURES', kind: 'number' },
      { header: isCompleted ? 'FINISHED' : 'DUE' },
      { header: 'BODY', kind: 'text' },
      { header: isCompleted ? 'RESULT' : 'ERROR', kind: 'text' },
    ],
    emptyText: isCompleted
      ? `No completed job is retained. To retain jobs for an hour, run \`queue ${formatValue(queue)} set keep=1h\`.`
      : `No job is ${state === 'all' ? 'in this queue' : state}.`,
    isNewestFirst: isCompleted,
    async *list(request) {
      const pages = isCompleted ? listCompleted(request, queue) : listQueued(request, queue, state);
      for await (const jobs of pages)
        yield jobs
          .filter(({ id, body, outcome }) => request.matches(() => `${id}\n${bodyText(body)}\n${outcome}`))
          .map((job) => toItem(job, state));
    },
    async countTabs({ cluster, options }) {
      const counts = await cluster.queue(queue).counts(options);
      const all = counts.ready + counts.delayed + counts.blocked + counts.taken + counts.dead;
      return JOB_FILTERS.map((tab) => (tab === 'completed' ? null : { ...counts, all }[tab]));
    },
    async readStatus({ cluster, options }) {
      const handle = cluster.queue(queue);
      const [{ paused }, { pausedFor }] = await Promise.all([
        handle.settings(undefined, options),
        readThrottling(handle, undefined, options),
      ]);
      if (paused) return 'paused';
      return pausedFor === null ? '' : `paused for ${formatAge(pausedFor)}`;
    },
    async describe(request, id) {
      const job = await request.cluster.queue(queue).get(Number(id), request.options);
      if (job === undefined) return null;
      const children = 'children' in job.attributes ? await readChildren(request, queue, job.id) : [];
      return describeJob(job, Date.now(), children);
    },
    async checkRemoval(request, { cursor, id }) {
      try {
        const job = await request.cluster.queue(queue).get(Number(id), request.options);
        return job === undefined ? null : describeRemoval(job.state, job.attributes);
      } catch (error) {
        if (!isUnknownCommand(error)) throw error;
        // Release 0.2.0 can remove a job, but can read it only as a part of a listing.
        const after = `${decodeCursor(cursor).priority}:${Number(id) - 1}`;
        const [job] = (await listQueued({ ...request, after, pageRows: 1 }, queue, 'all').next()).value ?? [];
        return job?.id === Number(id) ? describeRemoval(job.state) : null;
      }
    },
    async perform({ cluster, options }, id, action) {
      const handle = cluster.queue(queue);
      if (action === 'retry') return await handle.retry(Number(id), options);
      await handle[action === 'remove' ? 'cancel' : action](Number(id), options);
      return undefined;
    },
  };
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
  const rows = page.map(([queue, id, state, , error]) => ({ queue, id, state, error }));
  const title = rows.length < count ? `Children (first ${rows.length} of ${formatCount(count)})` : 'Children';
  return [textBlock(title, formatTable(rows, CELL_LENGTH_MAX))];
}

/** Yields one response at a time. `queue.peek()` would collect a whole page, whose bodies can total hundreds of MB. */
async function* listQueued(
  { cluster, options, after, pageRows }: ClusterRequest & Pick<ListRequest, 'after' | 'pageRows'>,
  queue: string,
  filter: MessageState | 'all',
): AsyncGenerator<ListedJob[], undefined> {
  const inspector = RemoteQueueAdmin.inspectorOf(cluster.queue(queue));
  for (let position = decodeCursor(after); ; ) {
    const selection = { state: filter === 'all' ? undefined : filter, after: position, n: pageRows };
    const page = await inspector.messagePage(selection, options);
    const jobs = page.map(({ id, state, body, failures, until_ms, reason: outcome, priority }) => {
      const time = state === 'delayed' ? `in ${formatAge(until_ms)}` : '';
      return { id, priority, state, body: decodeBody(body), failures, time, outcome };
    });
    const last = jobs.at(-1);
    if (last === undefined) return;
    position = last;
    yield jobs;
  }
}

async function* listCompleted(
  { cluster, options, after, pageRows }: ListRequest,
  queue: string,
): AsyncGenerator<ListedJob[]> {
  const handle = cluster.queue(queue);
  if ((await handle.settings(undefined, options)).keep_ms === 0) return;
  const n = Math.min(pageRows, COMPLETED_PAGE_ROWS_MAX);
  for (let { id } = decodeCursor(after); ; ) {
    const jobs = await handle.completed({ ...options, n, ...(id === 0 ? {} : { after: { id } }) });
    const last = jobs.at(-1);
    if (last === undefined) return;
    id = last.id;
    yield jobs.map((job) => ({
      ...job,
      time: job.finished_at === null ? '' : `${formatAge(Date.now() - job.finished_at.getTime())} ago`,
      outcome: bodyText(job.result),
    }));
  }
}

function decodeCursor(cursor: string): { readonly priority: number; readonly id: number } {
  const [priority = PRIORITY.highest, id = 0] = cursor === '' ? [] : cursor.split(':').map(Number);
  return { priority, id };
}

function bodyText(body: unknown): string {
  return body === undefined ? '' : valueText(body);
}

function toItem({ id, priority, state, body, failures, time, outcome }: ListedJob, filter: JobFilter): ListItem {
  return {
    id: String(id),
    cursor: `${priority}:${id}`,
    cells: [
      String(id),
      filter === 'all' ? stateText(state) : '',
      failures === 0 ? '' : String(failures),
      time,
      cellText(bodyText(body)),
      { text: cellText(outcome), tone: state === 'completed' ? 'plain' : 'bad' },
    ],
    actions: JOB_ACTIONS[state],
    removal: describeRemoval(state),
  };
}
