/** Reads the children of a job, in as many pages as their results need. */
import { ConcordError } from '../../../errors.js';
import type { ResultOf } from '../../../schema/operations.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { FLOW_SERVICE } from '../../../schema/services/queues/flows.js';
import type { ClusterConnection } from '../../session/connection.js';
import type { CallOptions } from '../../session/types.js';

export type ChildRow = NonNullable<ResultOf<'queue.children'>>[1][number];

export interface ChildPage {
  /** The number of children in all pages. */
  readonly total: number;
  readonly rows: readonly ChildRow[];
}

/** Yields no further page if the job has completed or is gone. A job without children has one empty page. */
export async function* readChildPages(
  connection: ClusterConnection,
  target: RequestDestination,
  id: number,
  options: CallOptions | undefined,
  pageSize = FLOW_SERVICE.limits.flow_jobs_max.value,
): AsyncGenerator<ChildPage, undefined> {
  for (let offset = 0; ;) {
    const page = await connection.request(target, 'queue.children', [id, offset, pageSize], options);
    if (page === null) return;
    const [total, rows] = page;
    yield { total, rows };
    offset += rows.length;
    if (offset >= total) return;
  }
}

/** Returns the rows of all `pages` of job `id`. @throws ConcordError NOT_FOUND */
export async function collectChildren(queue: string, id: number, pages: AsyncIterable<ChildPage>): Promise<ChildRow[]> {
  const children: ChildRow[] = [];
  for await (const { total, rows } of pages) if (children.push(...rows) >= total) return children;
  throw new ConcordError(
    'NOT_FOUND',
    `queue ${queue} has no job ${id}: the children of a job can be read only until it completes or is removed`,
    { details: { queue, id } },
  );
}
