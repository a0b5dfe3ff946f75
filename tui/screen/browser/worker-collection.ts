/** The browser's list of workers: for each queue, the sessions that have its jobs in flight or wait for jobs. */
import { formatCount } from '../../format/format.js';
import type { Collection, ListItem } from './collection.js';
import { createClientLookup } from './optional-reads.js';
import { listByQueue } from './queue-listing.js';

export const WORKER_COLLECTION: Collection = {
  noun: 'worker',
  columns: [
    { header: 'QUEUE', kind: 'text' },
    { header: 'CLIENT', kind: 'text' },
    { header: 'SESSION', kind: 'number' },
    { header: 'TAKEN', kind: 'number' },
    { header: 'STATE' },
  ],
  orders: [{ label: 'most taken first', rank: 'taken' }],
  emptyText: 'No client holds or waits for jobs of a queue that you can read.',
  list(request) {
    const { cluster, options, pageRows } = request;
    const findClient = createClientLookup(request);
    const readPage = async (queue: string, after: string) => {
      const { value } = await cluster.read('queue.workers', [Number(after), pageRows], { ...options, queue });
      const items = value.map(
        async ([session, taken, isWaiting]): Promise<ListItem> => ({
          id: `${queue} ${session}`,
          cursor: String(session),
          cells: [
            queue,
            await findClient(session),
            String(session),
            formatCount(taken),
            isWaiting ? 'waiting for jobs' : 'busy',
          ],
          ranks: { taken },
          link: { address: { collection: 'jobs', queue, state: 'taken' } },
        }),
      );
      return await Promise.all(items);
    };
    return listByQueue(request, readPage, ({ workers }) => workers > 0);
  },
};
