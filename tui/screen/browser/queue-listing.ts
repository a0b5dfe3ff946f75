/** Reads the queues of all shards, and lists whose items belong to queues. */
import { type ListedQueue, readQueuePage } from '../../../protocol/client/admin/queue-pages.js';
import type { ListItem, ListRequest } from './collection.js';
import { matchingItems, matchingShardPages, unfiltered } from './paged-rows.js';

const PARALLEL_QUEUES_MAX = 16;

export async function* queuePages(request: ListRequest): AsyncGenerator<ListedQueue[]> {
  const { cluster, options, pageRows } = request;
  const readPage = async (group: string, after: string) =>
    (await readQueuePage(cluster, { group, glob: '', after, n: pageRows }, options)).map(
      (queue) => [queue.name, queue] as const,
    );
  for await (const rows of matchingShardPages(request, readPage)) yield rows.map(([, queue]) => queue);
}

/** Lists the items of one queue after another. The cursors of `readPage` need only be valid within their queue. */
export async function* listByQueue(
  request: ListRequest,
  readPage: (queue: string, after: string) => Promise<ListItem[]>,
  canHaveItems = (_queue: ListedQueue) => true,
): AsyncGenerator<ListItem[]> {
  async function* listFrom(queue: string, firstPage: ListItem[]) {
    for (let page = firstPage; page.length > 0; page = await readPage(queue, page.at(-1)?.cursor ?? ''))
      yield matchingItems(request, page).map((item) => ({ ...item, cursor: JSON.stringify([queue, item.cursor]) }));
  }
  const [firstQueue = '', after = ''] = JSON.parse(request.after || '[]') as string[];
  if (firstQueue !== '') yield* listFrom(firstQueue, await readPage(firstQueue, after));
  for await (const page of queuePages({ ...unfiltered(request), after: firstQueue }))
    for (const queues = page.filter(canHaveItems); queues.length > 0;) {
      const listings = queues
        .splice(0, PARALLEL_QUEUES_MAX)
        .map(async ({ name }) => listFrom(name, await readPage(name, '')));
      for (const listing of await Promise.all(listings)) yield* listing;
    }
}
