/**
 * A child process that runs a state store on a disk of 32 MiB, and prints what it observed as JSON. Arguments: the
 * disk's mount point, and the name of a scenario.
 */
import fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { realFileSystem } from '../../../node/environment/real-file-system.js';
import { freeBytesOf } from '../../../node/storage/lmdb.js';
import { createLmdbStores } from '../../../node/storage/lmdb-store.js';
import { until } from '../until.js';
import { toPromise } from './files-compliance.js';
import { commitRows, KEY_SPACE, openStore, uniformRows } from './store-fixture.js';

const VALUE = Buffer.alloc(100_000, 1);

const [, , disk = '', scenario = ''] = process.argv;
const directory = `${disk}/base`;
const store = await openStore(createLmdbStores(realFileSystem), directory);
const fillDisk = (leftBytes: number) =>
  fs.writeFileSync(`${disk}/filler`, Buffer.alloc(Math.max(0, freeBytesOf(disk) - leftBytes)), { flag: 'a' });
const emptyDisk = () => fs.rmSync(`${disk}/filler`);
const compact = (onProgress = () => {}) =>
  toPromise<void>((done) => store.compact(onProgress, done)).then(
    () => null,
    ({ code, message }) => ({ code, message, hasLeftovers: fs.existsSync(`${directory}/compacting`) }),
  );

const SCENARIOS: Readonly<Record<string, () => Promise<object>>> = {
  async 'copy too large'() {
    fillDisk(8 << 20);
    const refusal = await compact();
    emptyDisk();
    return { refusal, retry: await compact() };
  },
  async 'disk fills during the copy'() {
    let isFilled = false;
    const failure = await compact(() => {
      // The writer thread may take some of the space at the same time.
      try {
        if (!isFilled) fillDisk(0);
      } catch {}
      isFilled = true;
    });
    emptyDisk();
    return { failure, retry: await compact() };
  },
  async 'commit on a full disk'() {
    fillDisk(0);
    const committed = commitRows(store, uniformRows(140, VALUE));
    await until('the store reports a full disk', () => store.isDiskFull);
    await sleep(3000);
    emptyDisk();
    await committed;
    return { isDiskFull: store.isDiskFull };
  },
};

await commitRows(store, uniformRows(130, VALUE));
const observed = await SCENARIOS[scenario]?.();
const reader = store.read(KEY_SPACE, null);
const rows = reader.next(Number.POSITIVE_INFINITY).filter(({ value }) => value.equals(VALUE)).length;
process.stdout.write(JSON.stringify({ ...observed, rows }));
store.close(() => {});
