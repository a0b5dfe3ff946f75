/** The browser's list of locks, and the holders and waiters of each. */

import { lockModeWord } from '../../../protocol/schema/services/locks.js';
import { findLock, type LockListRow } from '../../commands/definitions/locks/lock-pages.js';
import { formatAge, formatCount } from '../../format/format.js';
import { formatTableOrNone } from '../../format/table.js';
import type { Collection, ListItem, ListRequest } from './collection.js';
import { matchingPages } from './paged-rows.js';
import { textBlock } from './value-text.js';

export const LOCK_COLLECTION: Collection = {
  noun: 'lock',
  columns: [
    { header: 'LOCK', kind: 'text' },
    { header: 'MODE' },
    { header: 'TOKEN', kind: 'number' },
    { header: 'HOLDERS', kind: 'number' },
    { header: 'WAITERS', kind: 'number' },
  ],
  emptyText: 'No lock that you can read is held.',
  example: 'acquire deploy',
  orders: [{ label: 'most waiters first', rank: 'waiters' }],
  async *list(request) {
    for await (const rows of lockPages(request)) yield rows.map(toItem);
  },
  async describe({ cluster, options }, name) {
    const { value: lock } = await findLock(cluster, name, options);
    if (lock === null) return null;
    const holders = lock.holders.map(({ client, session, mode, age, left, note, host, pid }) => ({
      ...{ client, session, mode: modeLabel(mode), 'held for': formatAge(age) },
      ...{ 'expires in': left === null ? null : formatAge(left), note, host, pid },
    }));
    const waiters = lock.queue.map(({ client, session, mode, age, host, pid }) => ({
      ...{ client, session, mode: modeLabel(mode), 'waiting for': formatAge(age), host, pid },
    }));
    return {
      fields: [
        ['fencing token', String(lock.token)],
        ['available in', lock.delay_ms > 0 ? formatAge(lock.delay_ms) : ''],
      ],
      blocks: [
        textBlock(`Holders: ${formatCount(lock.holderCount)}`, formatTableOrNone(holders)),
        textBlock(`Waiters, in order: ${formatCount(lock.waiterCount)}`, formatTableOrNone(waiters)),
      ],
    };
  },
};

export function lockPages(request: ListRequest): AsyncGenerator<LockListRow[]> {
  const { cluster, options, pageRows } = request;
  const readPage = async (after: string) => {
    const response = await (after === ''
      ? cluster.read('lock.list', ['*', 0, pageRows], options)
      : cluster.read('lock.list', ['*', 0, pageRows, after], options));
    return response.value;
  };
  return matchingPages(request, readPage);
}

function toItem([lock, token, mode, holders, waiters]: LockListRow): ListItem {
  const waiting = { text: formatCount(waiters), tone: waiters > 0 ? 'warn' : 'plain' } as const;
  return {
    id: lock,
    cursor: lock,
    cells: [lock, modeLabel(mode), String(token), formatCount(holders), waiting],
    ranks: { waiters },
  };
}

function modeLabel(mode: number): string {
  return lockModeWord(mode) ?? 'not held';
}
