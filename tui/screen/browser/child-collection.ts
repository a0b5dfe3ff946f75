/** The browser's list of the children of a flow's parent. Each child opens the details of its job. */

import { CHILD_PAGE, CHILD_ROW } from '../../../protocol/schema/services/queues/flows.js';
import type { Collection, ListItem } from './collection.js';
import { jobLink, stateText } from './job-details.js';
import { matchingItems } from './paged-rows.js';

export function createChildCollection(parentQueue: string, parentId: number): Collection {
  return {
    noun: 'job',
    tabs: [{ label: 'children', address: { collection: 'children', queue: parentQueue, parentId } }],
    columns: [
      { header: 'QUEUE', kind: 'text' },
      { header: 'ID', kind: 'number' },
      { header: 'STATE' },
      { header: 'ERROR', kind: 'text' },
    ],
    orders: [{ label: 'dead first', rank: 'dead' }],
    emptyText: 'The parent has completed or was removed, so its children are no longer listed.',
    async *list(request) {
      const { cluster, options, pageRows } = request;
      for (let offset = Number(request.after); ;) {
        const { value } = await cluster.read('queue.children', [parentId, offset, pageRows], {
          ...options,
          queue: parentQueue,
        });
        const rows = value === null ? [] : CHILD_PAGE.toFields(value).rows.map(CHILD_ROW.toFields);
        if (rows.length === 0) return;
        const items = rows.map(
          ({ queue, id, state, error }, index): ListItem => ({
            id: `${queue} ${id}`,
            cursor: String(offset + index + 1),
            cells: [queue, String(id), stateText(state), { text: error, tone: 'bad' }],
            ranks: { dead: Number(state === 'dead') },
            link: jobLink({ queue, id }),
          }),
        );
        offset += rows.length;
        yield matchingItems(request, items);
      }
    },
  };
}
