/** Helpers for tests of a real state store that are shared with their child processes. */
import type { StateStore, StateStoreProvider } from '../../../node/environment/state-store.js';
import { toPromise } from './files-compliance.js';
import { packRows } from './store-contract.js';

export const KEY_SPACE = 1;
/** The keys of `numberedRows` are below this number. */
export const KEY_COUNT = 400;

export type RowChange = readonly [key: string, value: Buffer | null];

export async function openStore(stores: StateStoreProvider, directory: string): Promise<StateStore> {
  return (await toPromise<StateStore | null>((done) => stores.open(directory, done))) as StateStore;
}

/** Commits the rows, with `label` as the checkpoint metadata of the Raft group `g`. */
export function commitRows(store: StateStore, rows: readonly RowChange[], label = ''): Promise<void> {
  const write = store.begin();
  write.add(KEY_SPACE, packRows(rows));
  return toPromise<void>((done) => write.commit({ group: 'g', bytes: Buffer.from(label) }, done));
}

/** Returns the changes of a transaction: writes of small and large values and deletions, all over the key range. */
export function numberedRows(number: number): RowChange[] {
  return Array.from({ length: 20 }, (_, i) => [
    `${(number * 7 + i * 20) % KEY_COUNT}`,
    i % 3 === 0 ? null : Buffer.alloc(i % 3 === 1 ? 100 : 70_000, number),
  ]);
}

/** Returns rows with the keys 0 to `count` - 1. */
export function uniformRows(count: number, value: Buffer | null): RowChange[] {
  return Array.from({ length: count }, (_, i) => [`${i}`, value]);
}
