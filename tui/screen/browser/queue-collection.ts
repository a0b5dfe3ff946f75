/** The browser's list of queues, with their job counts. Each queue opens the list of its jobs. */
import { type ListedQueue, readQueuePage } from '../../../protocol/client/admin/queue-pages.js';
import { formatCount } from '../../format/format.js';
import type { Collection, ListItem } from './collection.js';
import { matchingShardPages } from './paged-rows.js';

export const QUEUE_COLLECTION: Collection = {
  noun: 'queue',
  columns: [
    { header: 'QUEUE', kind: 'text' },
    ...['READY', 'DELAYED', 'BLOCKED', 'TAKEN', 'DEAD', 'WORKERS'].map((header) => ({
      header,
      kind: 'number' as const,
    })),
    { header: '' },
  ],
  emptyText: 'No queues. To create one, run `enqueue 5`.',
  async *list(request) {
    const { cluster, options, pageRows } = request;
    const readPage = async (group: string, after: string) =>
      (await readQueuePage(cluster, { group, glob: '', after, n: pageRows }, options)).map(
        (queue) => [queue.name, queue] as const,
      );
    for await (const rows of matchingShardPages(request, readPage)) yield rows.map(toItem);
  },
};

function toItem([queue, { counts, workers, settings, paused_ms }]: readonly [string, ListedQueue]): ListItem {
  const { ready, delayed, blocked, taken, dead } = counts;
  return {
    id: queue,
    cursor: queue,
    cells: [
      queue,
      ...[ready, delayed, blocked, taken].map(formatCount),
      dead === 0 ? '0' : { text: `${formatCount(dead)}!`, tone: 'warn' },
      formatCount(workers),
      settings.paused || paused_ms > 0 ? { text: 'paused', tone: 'warn' } : '',
    ],
    child: { collection: 'jobs', queue, state: 'all' },
  };
}
