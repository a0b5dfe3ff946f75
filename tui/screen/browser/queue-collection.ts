/** The browser's list of queues, with their job counts. Each queue opens the list of its jobs. */
import type { ListedQueue } from '../../../protocol/client/admin/queue-pages.js';
import { formatCount } from '../../format/format.js';
import type { Collection, ListItem } from './collection.js';
import { queuePages } from './queue-listing.js';

export const QUEUE_COLLECTION: Collection = {
  noun: 'queue',
  columns: [
    { header: 'QUEUE', kind: 'text' },
    ...['READY', 'DELAYED', 'BLOCKED', 'TAKEN', 'DEAD', 'WORKERS'].map((header) => ({
      header,
      kind: 'number' as const,
      isOptional: ['DELAYED', 'BLOCKED', 'WORKERS'].includes(header),
    })),
    { header: '' },
  ],
  orders: ['dead', 'ready', 'delayed', 'blocked', 'taken'].map((rank) => ({ label: `most ${rank} first`, rank })),
  emptyText: 'No queues that you can read.',
  example: 'enqueue 5',
  async *list(request) {
    for await (const queues of queuePages(request)) yield queues.map(toItem);
  },
  async perform({ cluster, options }, queue, action) {
    await cluster.queue(queue)[action === 'pause' ? 'pause' : 'resume'](options);
    return undefined;
  },
};

function toItem({ name: queue, counts, workers, settings, paused_ms, restoring }: ListedQueue): ListItem {
  const isPaused = settings.paused || paused_ms > 0;
  const { ready, delayed, blocked, taken, dead } = counts;
  return {
    id: queue,
    cursor: queue,
    cells: [
      queue,
      ...[ready, delayed, blocked, taken].map(formatCount),
      dead === 0 ? '0' : { text: `${formatCount(dead)}!`, tone: 'warn' },
      formatCount(workers),
      restoring || isPaused ? { text: restoring ? 'restoring' : 'paused', tone: 'warn' } : '',
    ],
    ranks: counts,
    actions: [isPaused ? 'resume' : 'pause'],
    link: { address: { collection: 'jobs', queue, state: 'all' } },
  };
}
