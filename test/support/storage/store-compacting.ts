/**
 * A child process that compacts a state store while it commits numbered transactions, and prints each number that was
 * committed. Argument: the store's directory.
 */
import { realFileSystem } from '../../../node/environment/real-file-system.js';
import { createLmdbStores } from '../../../node/storage/lmdb-store.js';
import { toPromise } from './files-compliance.js';
import { commitRows, numberedRows, openStore } from './store-fixture.js';

const [, , directory = ''] = process.argv;
const store = await openStore(createLmdbStores(realFileSystem), directory);
let isCompacted = false;
const compaction = toPromise<void>((done) => store.compact(() => {}, done)).then(() => {
  isCompacted = true;
});
for (let number = 1, isLast = false; !isLast; number++) {
  isLast = isCompacted;
  await commitRows(store, numberedRows(number), `${number}`);
  process.stdout.write(`${number}\n`);
}
await compaction;
store.close(() => {});
