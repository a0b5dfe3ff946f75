/** Removes jobs. A child is detached first, because in BullMQ its parent then continues instead of failing. */
import type { IQueueBackend, JobsOptions } from 'bullmq';
import { decodeBody } from '../../../encoding/body-value.js';
import { encodeValue } from '../../../encoding/user-value.js';
import type { JobInfo } from '../../types.js';
import { childrenOf } from './children.js';
import { freeExpiringId } from './deduplication.js';
import { ignoring, missingJob, missingParent, ownedByScheduler, unsupported } from './failures.js';
import { jobIdOf, parseBody, UNPRIORITIZED } from './job-format.js';
import { SELECTIONS } from './listings.js';
import { mapInBatches, type NativeQueue, type Selection } from './native-queue.js';
import { isNextJobOfScheduler, nextJobIdsOfSchedulers } from './schedulers.js';

/** What the removal of a job needs to know. It omits the data, so that a large removal needs little memory. */
interface Removal extends Pick<JobsOptions, 'parent' | 'deduplication'> {
  readonly queue: NativeQueue;
  readonly id: number;
  readonly jobId: string;
  /** If the job has left this state, it stays. A child is removed in any state, because it is already detached. */
  readonly state?: JobInfo['state'] | undefined;
}

function toRemoval(queue: NativeQueue, id: number, jobId: string, body: unknown): Removal {
  const { parent, deduplication } = JSON.parse(parseBody(body).opts) as JobsOptions;
  return { queue, id, jobId, ...(parent && { parent }), ...(deduplication && { deduplication }) };
}

/** The commands run in the given order. Returns the jobs that are gone. */
async function removeAll(jobs: readonly Removal[]): Promise<Set<Removal>> {
  const isRemoved = await mapInBatches(jobs, async ({ queue, id, jobId, state, parent, deduplication }) => {
    const detaching = parent && queue.update({ id, detach: true }).catch(ignoring('NOT_FOUND'));
    const [, isGone] = await Promise.all([detaching, queue.remove(parent ? { id } : { id, state })]);
    if (isGone && deduplication?.ttl) await freeExpiringId(queue, deduplication.id, jobId);
    return isGone;
  });
  return new Set(jobs.filter((_, i) => isRemoved[i]));
}

/** Returns the descendants that `isSelected` accepts, each before its children. */
async function descendantsOf(
  queue: NativeQueue,
  job: JobInfo,
  isSelected: (job: JobInfo) => boolean,
): Promise<[NativeQueue, JobInfo][]> {
  const attached = (await childrenOf(queue, job)).filter(({ isDetached }) => !isDetached);
  const subtrees = await mapInBatches(
    attached,
    async ({ queue: childQueue, id }): Promise<[NativeQueue, JobInfo][]> => {
      const child = await childQueue.handle.get(id, queue.options);
      if (child === undefined || !isSelected(child)) return [];
      return [[childQueue, child], ...(await descendantsOf(childQueue, child, isSelected))];
    },
  );
  return subtrees.flat();
}

/** Emptying a queue must not make a parent in that queue run. Returns `jobs`, preceded by such parents. */
async function withEmptiedParents(queue: NativeQueue, jobs: readonly Removal[]): Promise<Removal[]> {
  const countByParent = new Map<string, number>();
  for (const { parent } of jobs)
    if (parent?.queue === queue.qualifiedName) countByParent.set(parent.id, (countByParent.get(parent.id) ?? 0) + 1);
  const parents = await mapInBatches([...countByParent], async ([jobId, count]) => {
    const job = await queue.get(jobId);
    const { pending = 0 } = (job?.attributes['children'] ?? {}) as { pending?: number };
    return job?.state === 'blocked' && pending <= count ? [toRemoval(queue, job.id, jobId, job.body)] : [];
  });
  const emptied = parents.flat();
  return emptied.length === 0 ? [...jobs] : [...(await withEmptiedParents(queue, emptied)), ...jobs];
}

export function createRemovalMethods(queue: NativeQueue) {
  const { handle, options } = queue;
  const removeTree = (tree: readonly (readonly [NativeQueue, JobInfo])[]) =>
    removeAll(tree.map(([owner, job]) => ({ ...toRemoval(owner, job.id, jobIdOf(job), job.body), state: job.state })));

  /** Removes up to `limit` jobs that were last changed at or before `before`, except for the next jobs of schedulers. */
  async function clean(selection: Selection, isPrioritized: boolean, before: number, limit: number): Promise<string[]> {
    const isFinished = selection.state === 'completed' || selection.state === 'dead';
    const kept = isFinished ? new Set() : await nextJobIdsOfSchedulers(queue);
    const jobs: Removal[] = [];
    for await (const { id, jobId, body, priority, startedAt, finishedAt } of queue.scan(selection)) {
      const decoded = body && decodeBody(body);
      const time = (isFinished ? finishedAt : startedAt) ?? parseBody(decoded).timestamp;
      if (isFinished && time > before) break;
      if (time > before || kept.has(jobId) || (isPrioritized && priority === UNPRIORITIZED)) continue;
      if (jobs.push({ ...toRemoval(queue, id, jobId, decoded), state: selection.state }) === limit) break;
    }
    const removed = await removeAll(selection.state === 'completed' ? jobs : await withEmptiedParents(queue, jobs));
    return jobs.filter((job) => removed.has(job)).map(({ jobId }) => jobId);
  }

  return {
    async remove(jobId, removeChildren) {
      for (;;) {
        const job = await queue.get(jobId);
        if (job === undefined) return 1;
        if (await isNextJobOfScheduler(queue, job)) throw ownedByScheduler(jobId);
        const tree = [[queue, job] as const, ...(removeChildren ? await descendantsOf(queue, job, () => true) : [])];
        if (tree.some(([, { state }]) => state === 'taken')) return 0;
        if ((await removeTree(tree)).size === tree.length) return 1;
      }
    },

    async removeUnprocessedChildren(jobId) {
      const job = await queue.get(jobId);
      const isWaiting = ({ state }: JobInfo) => state === 'ready' || state === 'delayed' || state === 'blocked';
      if (job !== undefined) await removeTree(await descendantsOf(queue, job, isWaiting));
    },

    async removeChildDependency(jobId, parentKey) {
      const job = await queue.get(jobId);
      if (job === undefined) throw missingJob(jobId, 'removeChildDependency');
      const link = job.attributes['parent'] as { readonly queue: string; readonly id: number } | undefined;
      if (link === undefined) return false;
      if ((await queue.sibling(link.queue).handle.get(link.id, options)) === undefined)
        throw missingParent(parentKey, 'removeChildDependency');
      if (job.state === 'completed') return false;
      const body = parseBody(job.body);
      const { parent: _, ...opts } = JSON.parse(body.opts) as JobsOptions;
      await queue.update({ id: job.id, detach: true, body: encodeValue({ ...body, opts: JSON.stringify(opts) }) });
      return true;
    },

    async cleanJobsByState(type, before, limit = 0) {
      if (type === 'active')
        unsupported('cleaning active jobs', 'let them finish or stall, or obliterate the queue with force');
      const selection = SELECTIONS[type];
      const jobIds = selection === undefined ? [] : await clean(selection, type === 'prioritized', before, limit);
      await queue.announce({ event: 'cleaned', count: jobIds.length });
      return jobIds;
    },

    async drain(includesDelayed) {
      for (const state of includesDelayed ? (['delayed', 'ready'] as const) : (['ready'] as const))
        await clean({ state }, false, Number.POSITIVE_INFINITY, 0);
    },

    async obliterate({ force }) {
      if (!force && (await handle.counts(options)).taken > 0)
        throw new Error('Cannot obliterate queue with active jobs');
      // The schedulers go first, so that none adds a job to the deleted queue. Connected clients stay registered.
      const keys = (await queue.keysFrom(`${queue.name}:`)).filter((key) => !key.startsWith(queue.keyOf('client')));
      await queue.cache.deleteMany(keys, queue.writeOptions);
      await handle.delete(options);
      return 0;
    },
  } satisfies Partial<IQueueBackend>;
}
