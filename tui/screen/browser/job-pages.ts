/** Reads a queue's jobs one response at a time. `queue.peek()` would collect bodies that can total hundreds of MB. */

import { unlessCode } from '../../../protocol/client/admin/bullmq-detection.js';
import { decodeJob } from '../../../protocol/client/queues/job-admin.js';
import { RemoteQueueAdmin } from '../../../protocol/client/queues/queue-admin.js';
import type { JobSelection } from '../../../protocol/client/queues/queue-inspector.js';
import type { JobInfo } from '../../../protocol/client/types.js';
import type { ClusterRequest, JobFilter, ListRequest } from './collection.js';

export function cursorOf(job: JobInfo): string {
  const position = job.state === 'completed' && job.position !== undefined ? `:${job.position}` : '';
  return `${job.priority}:${job.id}${position}`;
}

/** Yields dead and completed jobs newest first, and all others in delivery order. */
export async function* jobPages(
  request: ClusterRequest & Pick<ListRequest, 'after' | 'pageRows' | 'isReversed'>,
  queue: string,
  filter: JobFilter,
): AsyncGenerator<JobInfo[], undefined> {
  const { cluster, options, pageRows: n, isReversed } = request;
  const inspector = RemoteQueueAdmin.inspectorOf(cluster.queue(queue));
  const state = filter === 'all' ? undefined : filter;
  const readPage = async (after: string) => {
    const [priority = 0, id = 0, position] = after.split(':').map(Number);
    const read = (cursor: number[], order?: Pick<JobSelection, 'by_finish'>) =>
      inspector.jobs(
        {
          n,
          state,
          brief: true,
          reverse: isReversed || undefined,
          cursor: after === '' ? undefined : cursor,
          ...order,
        },
        options,
        true,
      );
    // A queue without retention rejects the listing of its completed jobs.
    if (state === 'completed')
      return await unlessCode(read(position === undefined ? [id] : [id, position, position]), 'INVALID');
    return await (state === 'dead' ? read([id], { by_finish: true }) : read([priority, id]));
  };
  for (let { after } = request; ;) {
    const jobs = ((await readPage(after)) ?? []).map(decodeJob);
    const last = jobs.at(-1);
    if (last === undefined) return;
    after = cursorOf(last);
    yield jobs;
  }
}
