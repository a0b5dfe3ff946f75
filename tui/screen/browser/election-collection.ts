/** The browser's list of elections. The cluster stores an election only as an exclusive lock whose note is JSON. */

import { LISTED_LOCK } from '../../../protocol/schema/services/locks.js';
import { formatCount } from '../../format/format.js';
import type { Collection, ListItem } from './collection.js';
import { lockPages } from './lock-collection.js';
import { matchingItems, unfiltered } from './paged-rows.js';
import { parseJson, valueText } from './value-text.js';

export const ELECTION_COLLECTION: Collection = {
  noun: 'election',
  columns: [
    { header: 'ELECTION', kind: 'text' },
    { header: 'LEADER', kind: 'text' },
    { header: 'TOKEN', kind: 'number' },
    { header: 'WAITING', kind: 'number' },
    { header: 'VALUE', kind: 'text' },
  ],
  emptyText: 'No election that you can read has a leader.',
  example: 'campaign scheduler host-1',
  async *list(request) {
    for await (const locks of lockPages(unfiltered(request))) {
      const elections = locks.map(LISTED_LOCK.toFields).map(async ({ name, waiters }): Promise<ListItem[]> => {
        const response = await request.cluster.read('election.leader', [name, null], request.options);
        const [token, client = '', note] = response.value ?? [];
        const value = parseJson(note);
        if (value === undefined) return [];
        const cells = [name, client, String(token), formatCount(waiters), valueText(value)];
        return [{ id: name, cursor: name, cells, link: { address: { collection: 'locks' }, id: name } }];
      });
      yield matchingItems(request, (await Promise.all(elections)).flat());
    }
  },
};
