/** Reads the children of a job in a flow. */
import type { IQueueBackend } from 'bullmq';
import type { JobInfo } from '../../types.js';
import { ignoring } from './failures.js';
import { NATIVE_REASON_LENGTH_MAX, parseBody, savedStateOf } from './job-format.js';
import { mapInBatches, type NativeQueue } from './native-queue.js';

type Category = 'processed' | 'unprocessed' | 'ignored' | 'failed';

export interface Child {
  readonly queue: NativeQueue;
  readonly id: number;
  readonly jobId: string;
  /** BullMQ's key of the job, such as `bull:mail:17`. */
  readonly key: string;
  readonly isDetached: boolean;
  /** Undefined if the child no longer counts for its parent. */
  readonly category: Category | undefined;
  /** The return value as JSON text, or the reason of the failure. */
  readonly value: string;
}

const CATEGORY_OF_DEAD_CHILD = { wait: 'unprocessed', fail: 'failed', ignore: 'ignored', remove: undefined } as const;

export async function childrenOf(queue: NativeQueue, parent: JobInfo | undefined): Promise<Child[]> {
  const declared = parent && parseBody(parent.body).children;
  if (parent === undefined || declared === undefined) return [];
  const children = (await queue.handle.children(parent.id, queue.options).catch(ignoring('NOT_FOUND'))) ?? [];
  return children.map((child, i) => {
    const [jobId = '', policy = 'wait'] = declared[i] ?? [];
    const childQueue = queue.sibling(child.queue);
    const key = `${childQueue.qualifiedName}:${jobId}`;
    const fields = { queue: childQueue, id: child.id, jobId, key, isDetached: child.state === 'removed' };
    if (child.state === 'completed') return { ...fields, category: 'processed', value: String(child.value ?? null) };
    if (child.state === 'dead')
      return { ...fields, category: CATEGORY_OF_DEAD_CHILD[policy], value: child.reason ?? '' };
    return { ...fields, category: child.state === 'removed' ? undefined : 'unprocessed', value: '' };
  });
}

/** Returns why a job has failed. The cluster names a failed child by its native id, which BullMQ does not know. */
export async function failedReasonOf(queue: NativeQueue, job: JobInfo): Promise<string> {
  const reason = job.error?.reason ?? '';
  const { failedReason = reason } = savedStateOf(job);
  if (failedReason.startsWith(reason)) {
    const isOfChild = job.attributes['children'] !== undefined && failedReason === reason;
    const causes = isOfChild ? await childrenOf(queue, job) : [];
    const cause = causes.find(({ id, queue: { name } }) => reason.startsWith(`child ${id} of queue ${name} `));
    if (cause !== undefined) return `child ${cause.key} ${cause.category === 'failed' ? 'failed' : 'was removed'}`;
    return failedReason;
  }
  return reason;
}

export function createChildMethods(
  queue: NativeQueue,
  getJobData: (queue: NativeQueue, jobId: string) => ReturnType<IQueueBackend['getJobData']>,
) {
  async function load(jobId: string): Promise<(category: string) => Child[]> {
    const children = await childrenOf(queue, await queue.get(jobId));
    await mapInBatches(children, async (child, i) => {
      if (child.category !== 'ignored' || child.value.length < NATIVE_REASON_LENGTH_MAX) return;
      const job = await child.queue.handle.get(child.id, queue.options);
      if (job?.state === 'dead') children[i] = { ...child, value: await failedReasonOf(child.queue, job) };
    });
    return (category) => children.filter((child) => child.category === category);
  }
  const keysOf = (children: readonly Child[]) => children.map(({ key }) => key);
  const valuesOf = (children: readonly Child[], parse: (text: string) => string = String) =>
    Object.fromEntries(children.map(({ key, value }) => [key, parse(value)]));
  return {
    getProcessedChildrenValues: async (jobId) => valuesOf((await load(jobId))('processed')),
    getIgnoredChildrenFailures: async (jobId) => valuesOf((await load(jobId))('ignored')),
    async getDependencyCounts(jobId, categories) {
      const select = await load(jobId);
      return categories.map((category) => select(category).length);
    },
    async getDependencies(jobId, pages) {
      const select = await load(jobId);
      const isPaged = Object.values(pages).some(Boolean);
      const describe = (category: Category, cursorName: string, format: (children: Child[]) => object) => {
        const all = select(category);
        if (!isPaged) return { [category]: format(all) };
        if (!pages[category]) return {};
        const { cursor = 0, count = 20 } = pages[category];
        const end = cursor + count;
        return { [category]: format(all.slice(cursor, end)), [cursorName]: end < all.length ? end : 0 };
      };
      return {
        ...describe('processed', 'nextProcessedCursor', (children) => valuesOf(children, JSON.parse)),
        ...describe('unprocessed', 'nextUnprocessedCursor', keysOf),
        ...describe('ignored', 'nextIgnoredCursor', valuesOf),
        ...describe('failed', 'nextFailedCursor', keysOf),
      };
    },
    /** BullMQ passes the key `<queue>:<job id>:processed` or `<queue>:<job id>:dependencies`. */
    async paginate(key, { start, end, fetchJobs }) {
      const isProcessed = key.endsWith(':processed');
      const jobId = key.slice(queue.qualifiedName.length + 1, key.lastIndexOf(':'));
      const all = (await load(jobId))(isProcessed ? 'processed' : 'unprocessed');
      const page = all.slice(start, end < 0 ? undefined : end + 1);
      const jobs = await Promise.all(fetchJobs ? page.map((child) => getJobData(child.queue, child.jobId)) : []);
      return {
        cursor: '0',
        items: page.map(({ key: id, value }) => (isProcessed ? { id, v: JSON.parse(value) } : { id })),
        total: all.length,
        jobs: jobs.filter((job) => job !== undefined),
      };
    },
  } satisfies Partial<IQueueBackend>;
}
