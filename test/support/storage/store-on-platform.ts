/**
 * A child process that commits to a state store, compacts it and commits again. It prints a line after each step.
 * Arguments: the store's directory, and the platform that the store assumes.
 */
import { writeSync } from 'node:fs';
import { realFileSystem } from '../../../node/environment/real-file-system.js';
import { createLmdbStores } from '../../../node/storage/lmdb-store.js';
import { toPromise } from './files-compliance.js';
import { commitRows, numberedRows, openStore } from './store-fixture.js';

const [, , directory = '', platform] = process.argv;
const stores = createLmdbStores(realFileSystem, () => false, platform as NodeJS.Platform);
const store = await openStore(stores, directory);
writeSync(1, 'opened\n');
await commitRows(store, numberedRows(1), '1');
writeSync(1, 'committed\n');
await toPromise<void>((done) => store.compact(() => {}, done));
writeSync(1, 'compacted\n');
await commitRows(store, numberedRows(2), '2');
writeSync(1, 'committed\n');
store.close(() => {});
