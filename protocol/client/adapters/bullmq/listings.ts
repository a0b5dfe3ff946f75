/** Counts, lists, retries and promotes the jobs of a state. */
import type { IQueueBackend } from 'bullmq';
import { ignoring } from './failures.js';
import { toNativePriority, UNPRIORITIZED } from './job-format.js';
import { retryFinished } from './jobs.js';
import {
  type ListedJob,
  mapInBatches,
  type NativeQueue,
  resolveRange,
  type Selection,
  sliceRange,
} from './native-queue.js';

/** Each selection lists in BullMQ's ascending order. That of `prioritized` also has the waiting jobs, at its start. */
export const SELECTIONS: Readonly<Record<string, Selection>> = {
  wait: { state: 'ready', priority: UNPRIORITIZED },
  waiting: { state: 'ready', priority: UNPRIORITIZED },
  prioritized: { state: 'ready' },
  delayed: { state: 'delayed' },
  active: { state: 'taken' },
  'waiting-children': { state: 'blocked' },
  completed: { state: 'completed', reverse: true },
  failed: { state: 'dead', by_finish: true, reverse: true },
};
/** BullMQ expects these ranges newest first, even if it has asked for the ascending order. */
const LIST_TYPES = ['wait', 'waiting', 'active'];
/** The cluster lists delayed jobs by priority and id, so sorting them by due time reads all of them. */
const SORTED_DELAYED_JOBS_MAX = 10_000;

export function createListingMethods(queue: NativeQueue) {
  const { handle, options } = queue;

  async function countAll(): Promise<Readonly<Record<string, number>>> {
    const [all, { ready: waiting }] = await Promise.all([
      handle.counts(options),
      handle.counts({ priority: UNPRIORITIZED, ...options }),
    ]);
    const { ready, delayed, taken: active, blocked, completed, dead: failed } = all;
    const prioritized = Math.max(0, ready - waiting);
    return { wait: waiting, waiting, prioritized, delayed, active, 'waiting-children': blocked, completed, failed };
  }

  async function listRange(
    type: string,
    counts: Readonly<Record<string, number>>,
    start: number,
    end: number,
    isAscending: boolean,
  ): Promise<ListedJob[]> {
    const [selection, total = 0] = [SELECTIONS[type], counts[type]];
    if (selection === undefined || total === 0) return [];
    if (type === 'delayed' && total <= SORTED_DELAYED_JOBS_MAX) {
      const sorted = (await listByDueTime()).map(([, job]) => job);
      return sliceRange(isAscending ? sorted : sorted.reverse(), start, end);
    }
    const [offset, count] = resolveRange(start, end, total);
    const skipped = type === 'prioritized' && isAscending ? (counts['waiting'] ?? 0) : 0;
    const reverse = isAscending === Boolean(selection.reverse);
    const jobs = await queue.list({ ...selection, reverse, offset: skipped + offset }, count);
    if (type === 'prioritized') return jobs.filter(({ priority }) => priority !== UNPRIORITIZED);
    return isAscending && LIST_TYPES.includes(type) ? jobs.reverse() : jobs;
  }

  async function listByDueTime(): Promise<[dueAt: number, job: ListedJob][]> {
    const jobs: [number, ListedJob][] = [];
    for await (const job of queue.scan({ state: 'delayed' })) jobs.push([Date.now() + job.until_ms, job]);
    return jobs.sort(([a, first], [b, second]) => a - b || first.id - second.id);
  }

  return {
    async getCounts(types, delayedBefore?: number) {
      const counts = { ...(await countAll()) };
      if (delayedBefore !== undefined)
        counts['delayed'] = (await listByDueTime()).filter(([dueAt]) => dueAt < delayedBefore).length;
      return types.map((type) => counts[type] ?? 0);
    },
    getCountsPerPriority: (priorities) =>
      mapInBatches(priorities, async (priority) => {
        if (priority > UNPRIORITIZED && queue.shared.mapPriority === undefined) return 0;
        return (await handle.counts({ priority: toNativePriority(queue.shared, priority), ...options })).ready;
      }),
    async getRanges(types, start = 0, end = 1, isAscending = false) {
      const counts = await countAll();
      const ranges = await Promise.all(types.map((type) => listRange(type, counts, start, end, isAscending)));
      return ranges.map((jobs) => jobs.map(({ jobId }) => jobId) as [string]);
    },

    /** Finishes in one call, so that a job that fails again at once is not retried twice. */
    async retryFinishedJobs(state = 'failed', _, before = Number.POSITIVE_INFINITY) {
      const ids: number[] = [];
      for await (const { id, finishedAt } of queue.scan(SELECTIONS[state] ?? {}))
        if ((finishedAt ?? 0) <= before) ids.push(id);
      await mapInBatches(ids, async (id) => {
        const job = await handle.get(id, options);
        if (job?.state === 'completed' || job?.state === 'dead')
          await retryFinished(queue, job).catch(ignoring('NOT_FOUND', 'WRONG_STATE'));
      });
      return 0;
    },

    async promoteJobs() {
      await mapInBatches(await listByDueTime(), ([, { id }]) =>
        handle.promote(id, options).catch(ignoring('NOT_FOUND', 'WRONG_STATE')),
      );
      return 0;
    },
  } satisfies Partial<IQueueBackend>;
}
