/** Finds the collection and the tabs of each list of the browser. */

import { pluralize } from '../../format/format.js';
import { createChildCollection } from './child-collection.js';
import { type Collection, type ListAddress, type ListTab, ROOT_COLLECTIONS } from './collection.js';
import { ELECTION_COLLECTION } from './election-collection.js';
import { FILE_COLLECTION } from './file-collection.js';
import { createJobCollection } from './job-collection.js';
import { KEY_COLLECTION } from './key-collection.js';
import { LOCK_COLLECTION } from './lock-collection.js';
import { QUEUE_COLLECTION } from './queue-collection.js';
import { SCHEDULE_COLLECTION } from './schedule-collection.js';
import { WATCHER_COLLECTION } from './watcher-collection.js';
import { WORKER_COLLECTION } from './worker-collection.js';

const COLLECTIONS = {
  queues: QUEUE_COLLECTION,
  locks: LOCK_COLLECTION,
  keys: KEY_COLLECTION,
  files: FILE_COLLECTION,
  schedules: SCHEDULE_COLLECTION,
  workers: WORKER_COLLECTION,
  elections: ELECTION_COLLECTION,
  watchers: WATCHER_COLLECTION,
};

const ROOT_TABS = ROOT_COLLECTIONS.map((collection): ListTab => ({ label: collection, address: { collection } }));

export function collectionAt(address: ListAddress): Collection {
  if (address.collection === 'children') return createChildCollection(address.queue, address.parentId);
  return address.collection === 'jobs'
    ? createJobCollection(address.queue, address.state)
    : COLLECTIONS[address.collection];
}

/** Returns the tabs that are displayed above a list, and the index of the list's own tab. */
export function tabsAt(address: ListAddress): { readonly tabs: readonly ListTab[]; readonly current: number } {
  const { tabs = ROOT_TABS } = collectionAt(address);
  const nameOf = (other: ListAddress) => (other.collection === 'jobs' ? other.state : other.collection);
  return { tabs, current: tabs.findIndex((tab) => nameOf(tab.address) === nameOf(address)) };
}

/** Names an item in a message, as in `job 7 of queue mail`. */
export function describeItem(address: ListAddress, id: string): string {
  const name = `${collectionAt(address).noun} ${id}`;
  return address.collection === 'jobs' ? `${name} of queue ${address.queue}` : name;
}

/** Names one item, or counts several, as in `5 jobs of queue mail`. */
export function describeItems(address: ListAddress, items: readonly { readonly id: string }[]): string {
  const [first] = items;
  if (first !== undefined && items.length === 1) return describeItem(address, first.id);
  const count = pluralize(items.length, collectionAt(address).noun);
  return address.collection === 'jobs' ? `${count} of queue ${address.queue}` : count;
}
