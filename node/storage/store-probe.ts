/** A process that reads a state store to its end on behalf of a node, because it may die of a damaged one. Exit code 0: the store is undamaged. */
import { realFiles } from '../world/real-files.js';
import { lmdbStores } from './lmdb-store.js';

/** Bytes of rows that are read at once. */
const SLICE_BYTES = 1 << 20;

const [, , folder = '', only] = process.argv;

lmdbStores(realFiles).open(folder, (error, store) => {
  if (store === null) throw error;
  for (const space of only === undefined ? store.spaces() : [Number(only)]) {
    const rows = store.read(space, null);
    while (rows.next(SLICE_BYTES).length > 0);
    rows.close();
  }
  store.close(() => process.exit(0));
});
