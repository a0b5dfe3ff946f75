/** The browser's list of queues, with their job counts. Each queue opens the list of its jobs. */
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { fromPositional } from '../../../protocol/schema/services/queue-settings.js';
import { formatCount } from '../../format/format.js';
import type { Collection, ListItem } from './collection.js';
import { matchingShardPages } from './paged-rows.js';

type QueueRow = ResultOf<'queue.list'>[number];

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
      (await cluster.read('queue.list', ['', after, pageRows], { ...options, group })).value as QueueRow[];
    for await (const rows of matchingShardPages(request, readPage)) yield rows.map(toItem);
  },
};

function toItem([queue, ready, delayed, taken, dead, , workers, settings, blocked = 0, limits]: QueueRow): ListItem {
  const [, , , , paused_ms = 0] = limits ?? [];
  return {
    id: queue,
    cursor: queue,
    cells: [
      queue,
      ...[ready, delayed - blocked, blocked, taken].map(formatCount),
      dead === 0 ? '0' : { text: `${formatCount(dead)}!`, tone: 'warn' },
      formatCount(workers),
      fromPositional(settings).paused || paused_ms > 0 ? { text: 'paused', tone: 'warn' } : '',
    ],
    child: { collection: 'jobs', queue, state: 'all' },
  };
}
