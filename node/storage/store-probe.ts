/** A child process that reads a whole state store, because a corrupt one can crash its reader. Exits 0 if intact. */
import { scratchFileSystem } from '../environment/real-file-system.js';
import { createLmdbStores } from './lmdb-store.js';

const READ_BATCH_BYTES = 1 << 20;

const [, , directory = '', onlySpace] = process.argv;

createLmdbStores(scratchFileSystem).open(directory, (error, store) => {
  if (store === null) throw error;
  for (const space of onlySpace === undefined ? store.spaces() : [Number(onlySpace)]) {
    const reader = store.read(space, null);
    while (reader.next(READ_BATCH_BYTES).length > 0);
    reader.close();
  }
  store.close(() => process.exit(0));
});
