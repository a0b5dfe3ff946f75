/** Retries and cancels whole flows. The client finds the jobs of the flow, and one command changes them all. */

import { ConcordError } from '../../../errors.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { JOB_ERROR, JOB_ROW } from '../../../schema/services/queues/job-admin.js';
import { isChildRemoval } from '../../../wire/released-texts.js';
import type { ClusterConnection } from '../../session/connection.js';
import type { CallOptions } from '../../session/types.js';
import { readChildPages } from './child-pages.js';

type JobKey = readonly [queue: string, id: number];

interface FlowAttributes {
  readonly parent?: { readonly queue: string; readonly id: number; readonly onDead: string };
  readonly children?: { readonly pending: number };
}

/** One call of `retryFlow()` or `cancelFlow()`. All queues of a flow are in the shard of `target`. */
export class FlowAdmin {
  readonly #connection: ClusterConnection;
  readonly #target: RequestDestination;
  readonly #options: CallOptions | undefined;

  constructor(connection: ClusterConnection, target: RequestDestination, options: CallOptions | undefined) {
    this.#connection = connection;
    this.#target = target;
    this.#options = options;
  }

  async cancel(id: number): Promise<number> {
    const { levels } = await this.#readFlow(id);
    return await this.#connection.request(this.#target, 'queue.discard_many', [levels.flat()], this.#options);
  }

  async retry(id: number): Promise<number> {
    const { levels, parentsOfRemoved } = await this.#readFlow(id);
    await this.#checkParents(parentsOfRemoved, 0, isChildRemoval);
    const childrenFirst = levels.reverse().flat();
    const count = await this.#connection.request(this.#target, 'queue.retry_many', [childrenFirst], this.#options);
    // If a parent was already dead when its child was removed, only the retry shows whether it needs that child.
    await this.#checkParents(parentsOfRemoved, count, () => true);
    return count;
  }

  /** @throws ConcordError WRONG_STATE if a parent is dead, still waits for a child, and has a final failure reason */
  async #checkParents(parents: readonly JobKey[], retried: number, isFinal: (reason: string) => boolean) {
    for (const job of await Promise.all(parents.map((key) => this.#readJob(key)))) {
      if (job?.state !== 'dead' || !job.children?.pending || !isFinal(job.reason)) continue;
      if (await this.#isOptional(job.key)) continue;
      const [queue, id] = job.key;
      const effect = retried === 0 ? 'No job was retried' : `The dead jobs (${retried}) were retried`;
      throw new ConcordError(
        'WRONG_STATE',
        `the flow cannot succeed, because job ${id} of queue ${queue} needs a child that cannot run: ${job.reason}. ${effect}: cancel the flow and add it again`,
        { definite: retried === 0, details: { queue, id } },
      );
    }
  }

  /** True if the root can run without this job, because the job or one of its ancestors has `onDead: 'ignore'`. */
  async #isOptional(key: JobKey): Promise<boolean> {
    const { parent } = (await this.#readJob(key)) ?? {};
    // A job whose parent has ended is the root now.
    if (parent === undefined || (await this.#readJob([parent.queue, parent.id])) === undefined) return false;
    return parent.onDead === 'ignore' || (await this.#isOptional([parent.queue, parent.id]));
  }

  /** Returns the unfinished and dead jobs by level, from the highest remaining ancestor of job `id` downwards. */
  async #readFlow(id: number): Promise<{ levels: JobKey[][]; parentsOfRemoved: JobKey[] }> {
    const levels: JobKey[][] = [];
    const parentsOfRemoved: JobKey[] = [];
    const readChildren = async (parent: JobKey) => {
      const children: JobKey[] = [];
      const [queue, parentId] = parent;
      const target = { ...this.#target, name: queue };
      for await (const { rows } of readChildPages(this.#connection, target, parentId, this.#options))
        for (const [childQueue, childId, state] of rows)
          if (state !== 'removed' && state !== 'completed') children.push([childQueue, childId]);
          else if (state === 'removed' && !parentsOfRemoved.includes(parent)) parentsOfRemoved.push(parent);
      return children;
    };
    for (let level = [await this.#findRoot(id)]; level.length > 0;) {
      levels.push(level);
      level = (await Promise.all(level.map(readChildren))).flat();
    }
    return { levels, parentsOfRemoved };
  }

  async #findRoot(id: number): Promise<JobKey> {
    const queue = this.#target.name;
    let root: JobKey | undefined;
    for (let job = await this.#readJob([queue, id]); job !== undefined;) {
      root = job.key;
      job = job.parent && (await this.#readJob([job.parent.queue, job.parent.id]));
    }
    if (root !== undefined) return root;
    const message = `queue ${queue} has no unfinished or dead job ${id}: use the id of another job of the flow, such as its root`;
    throw new ConcordError('NOT_FOUND', message, { details: { queue, id } });
  }

  /** Returns undefined if the job has completed or is gone. */
  async #readJob(key: JobKey) {
    const [name, id] = key;
    const row = await this.#connection.request({ ...this.#target, name }, 'queue.get', [id], this.#options);
    if (row === null) return undefined;
    const { state, error, attributes } = JOB_ROW.toFields(row);
    const reason = error === null ? '' : JOB_ERROR.toFields(error).reason;
    const { parent, children }: FlowAttributes = Object.fromEntries(attributes);
    return state === 'completed' ? undefined : { key, state, reason, parent, children };
  }
}
