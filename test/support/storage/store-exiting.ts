/**
 * A child process that exits in the middle of a long state store transaction. Arguments: the store's directory, and
 * `exit`, `throw` or `kill`.
 */

import { RowPacker } from '../../../node/environment/packed-rows.js';
import { realFileSystem } from '../../../node/environment/real-file-system.js';
import { createLmdbStores } from '../../../node/storage/lmdb-store.js';

const TRANSACTION_ROW_COUNT = 200_000;

/** Delay after which the writer thread is in the middle of its transaction. */
const EXIT_DELAY_MS = 50;

const [, , directory = '', exitMode] = process.argv;

createLmdbStores(realFileSystem).open(directory, (error, store) => {
  if (store === null) throw error;
  const write = store.begin();
  const rows = new RowPacker(TRANSACTION_ROW_COUNT * 80);
  const key = Buffer.alloc(4);
  for (let row = 0; row < TRANSACTION_ROW_COUNT; row++) {
    key.writeUInt32BE(row);
    rows.put(key, Buffer.alloc(64, row));
  }
  write.add(2, rows.take());
  // `store.drop` waits for the writer thread to start, so that its startup does not use up the exit delay.
  store.drop(9, () => {
    write.commit({ group: 'g', bytes: Buffer.from('new') }, () => process.stdout.write('committed\n'));
    setTimeout(() => {
      process.stdout.write('writing\n');
      if (exitMode === 'throw') throw new Error('simulated node failure');
      if (exitMode === 'kill') process.kill(process.pid, 'SIGKILL');
      process.exit(3);
    }, EXIT_DELAY_MS);
  });
});
