/** The browser's list of the sessions that watch a key or a key prefix. */
import type { Collection } from './collection.js';
import { createClientLookup } from './optional-reads.js';
import { matchingItems, matchingShardPages, unfiltered } from './paged-rows.js';

/** Pads a safe integer, so that cursors sort as their numbers do. */
const pad = (value: number) => String(value).padStart(16, '0');

export const WATCHER_COLLECTION: Collection = {
  noun: 'watcher',
  columns: [
    { header: 'KIND' },
    { header: 'WATCHES', kind: 'text' },
    { header: 'CLIENT', kind: 'text' },
    { header: 'SESSION', kind: 'number' },
  ],
  emptyText: 'No client watches a key or a prefix.',
  async *list(request) {
    const { cluster, options, pageRows } = request;
    const findClient = createClientLookup(request);
    const readPage = async (group: string, after: string) => {
      const [afterSession = 0, afterId = 0] = after.split(':').map(Number);
      const { value } = await cluster.read('watch.list', [afterSession, afterId, pageRows], { ...options, group });
      return value.map(
        ([session, id, target, isPrefix]) => [`${pad(session)}:${pad(id)}`, { session, target, isPrefix }] as const,
      );
    };
    for await (const rows of matchingShardPages(unfiltered(request), readPage)) {
      // The watch of a prefix is registered in several shards.
      const items = Array.from(new Map(rows), async ([id, { session, target, isPrefix }]) => ({
        id,
        cursor: id,
        cells: [isPrefix ? 'prefix' : 'key', target || '(all keys)', await findClient(session), String(session)],
      }));
      yield matchingItems(request, await Promise.all(items));
    }
  },
};
