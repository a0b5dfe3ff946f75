/** A process that reads a state store to its end on behalf of a node, because it may die of a damaged one. Exit code 0: the store is undamaged. */
import { realFileSystem } from '../world/real-files.js';
import { createLmdbStores } from './lmdb-store.js';

/** Bytes of rows that are read at once. */
const READ_BATCH_BYTES = 1 << 20;

const [, , directory = '', onlySpace] = process.argv;

createLmdbStores(realFileSystem).open(directory, (error, store) => {
  if (store === null) throw error;
  for (const space of onlySpace === undefined ? store.spaces() : [Number(onlySpace)]) {
    const reader = store.read(space, null);
    while (reader.next(READ_BATCH_BYTES).length > 0);
    reader.close();
  }
  store.close(() => process.exit(0));
});
