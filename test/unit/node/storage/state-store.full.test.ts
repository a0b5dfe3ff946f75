/** Tests that the state store on a real disk meets the state store contract, and reports corrupt or unusable files. */
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import type { File, FileSystem } from '../../../../node/environment/environment.js';
import { RowPacker } from '../../../../node/environment/packed-rows.js';
import { realFileSystem } from '../../../../node/environment/real-file-system.js';
import type { StateStore, StateStoreProvider } from '../../../../node/environment/state-store.js';
import { openLmdb } from '../../../../node/storage/lmdb.js';
import { createLmdbStores } from '../../../../node/storage/lmdb-store.js';
import { addChecksum, FORMAT_KEY, metadataKey, rowKey } from '../../../../node/storage/store-format.js';
import { itIf, LINUX } from '../../../support/conditional-tests.js';
import { readResidentBytes } from '../../../support/processes/process-table.js';
import { errorCodeOf, toPromise } from '../../../support/storage/files-compliance.js';
import { describeStoreContract, packRows, type StoreFixture } from '../../../support/storage/store-contract.js';

const tempDirectories: string[] = [];
after(() => {
  for (const directory of tempDirectories) rmSync(directory, { recursive: true, force: true });
});

/** Returns a path that does not exist yet, inside a temporary directory that is removed after the tests. */
function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'concord-base-'));
  tempDirectories.push(directory);
  return join(directory, 'some', 'base');
}

/** Ignores the type of the file system, because a store reports no unused space on a copy-on-write one, as on macOS. */
const realStoreProvider = createLmdbStores(realFileSystem, () => false);

/** Modifies a closed state store directly through LMDB, bypassing the store's checks. */
async function tamperWithStore(
  directory: string,
  change: (get: (key: Buffer) => Buffer, put: (key: Buffer, checksummed: Buffer) => void) => void,
) {
  const db = openLmdb(directory, { readOnly: false });
  change(
    (key) => db.get(key) ?? Buffer.alloc(0),
    (key, checksummed) => {
      db.putSync(key, checksummed);
    },
  );
  await db.close();
}

/** Returns a file's methods as a plain object, so that a test can override one of them. */
function methodsOf(file: File): File {
  return {
    size: (done) => file.size(done),
    read: (offset, length, done) => file.read(offset, length, done),
    write: (offset, data, done) => file.write(offset, data, done),
    sync: (done) => file.sync(done),
    close: (done) => file.close(done),
  };
}

describeStoreContract('real', () => createStoreFixture(realStoreProvider));
describeStoreContract('real, on a copy-on-write file system', () =>
  createStoreFixture(createLmdbStores(realFileSystem, () => true)),
);

function createStoreFixture(stores: StateStoreProvider): StoreFixture {
  const directory = newDirectory();
  return {
    stores,
    directory,
    call: toPromise,
    corruptRow: () =>
      tamperWithStore(directory, (get, put) => {
        const key = rowKey(1, Buffer.from('rotten'));
        const checksummed = get(key);
        checksummed[6] = (checksummed[6] ?? 0) ^ 1;
        put(key, checksummed);
      }),
    failCommit: (write) => write.add(1, packRows([['z', 'cut short']]).subarray(0, -1)),
  };
}

describe('a state store on a real disk', () => {
  let directory: string;
  const open = () => toPromise<StateStore | null>((done) => realStoreProvider.open(directory, done));
  const close = (store: StateStore | null) =>
    new Promise<void>((resolve) => (store ? store.close(resolve) : resolve()));

  beforeEach(async () => {
    directory = newDirectory();
    const store = await open();
    const write = store?.begin();
    write?.add(1, packRows([['a', '1']]));
    await toPromise<void>((done) => write?.commit({ group: 'g', bytes: Buffer.from('head') }, done));
    await close(store);
  });

  it('rejects an unknown format version, and reports the found and the supported version', async () => {
    await tamperWithStore(directory, (_, put) => put(FORMAT_KEY, addChecksum(FORMAT_KEY, Buffer.from([0, 0, 0, 9]))));
    const error = await open().then(close, (failed) => failed);
    expect(error).to.include({ code: 'FORMAT', path: `${directory}/data.mdb` });
    expect(error.message).to.match(/format 9, but this version reads format 1\. Run the version of Concord/);
  });

  describe('after rows are deleted', () => {
    const ROWS = 200;
    const VALUE = Buffer.alloc(20_000, 1);
    let store: StateStore;
    const writeAll = (value: Buffer | null, count = ROWS) => {
      const write = store.begin();
      write.add(2, packRows(Array.from({ length: count }, (_, i) => [`key ${i}`, value])));
      return toPromise<void>((done) => write.commit(null, done));
    };

    beforeEach(async () => {
      store = (await open()) as StateStore;
      await writeAll(VALUE);
    });
    afterEach(() => close(store));

    it('reports their space as unused, also after a restart, and reuses it in the very next write', async () => {
      expect(store.usage().unusedBytes).to.be.below(100_000);
      await writeAll(null);
      const { fileBytes, unusedBytes } = store.usage();
      expect(unusedBytes).to.be.within(ROWS * VALUE.length, fileBytes);
      await close(store);
      store = (await open()) as StateStore;
      expect(store.usage().unusedBytes).to.be.closeTo(unusedBytes, 20_000);
      await writeAll(VALUE, ROWS - 10);
      expect(store.usage().fileBytes).to.equal(fileBytes);
    });

    it('does not report their space as unused while an older reader is open', async () => {
      const reader = store.read(2, null);
      await writeAll(null);
      expect(store.usage().unusedBytes).to.be.below(100_000);
      reader.close();
      expect(store.usage().unusedBytes).to.be.at.least(ROWS * VALUE.length);
    });
  });

  it('rejects corrupt checkpoint metadata', async () => {
    await tamperWithStore(directory, (get, put) => {
      const checksummed = get(metadataKey('g'));
      put(metadataKey('g'), Buffer.concat([checksummed, Buffer.from('!')]));
    });
    expect(await errorCodeOf(open())).to.equal('ROT');
  });

  it('rejects a row that was copied to a different key', async () => {
    await tamperWithStore(directory, (get, put) => put(rowKey(2, Buffer.from('a')), get(rowKey(1, Buffer.from('a')))));
    const store = await open();
    expect(() => store?.get(2, Buffer.from('a'))).to.throw(/fails its checksum/);
    await close(store);
  });

  it('rejects a file that is not a valid database', async () => {
    const path = join(directory, 'data.mdb');
    const validBytes = readFileSync(path);
    const changed = (change: (bytes: Buffer) => unknown) => {
      const bytes = Buffer.from(validBytes);
      change(bytes);
      return bytes;
    };
    const cases: [code: string, bytes: Buffer][] = [
      ['ROT', Buffer.alloc(64 << 10, 'no database ')],
      ['ROT', Buffer.alloc(64 << 10)],
      ['ROT', validBytes.subarray(0, 100)],
      ['ROT', Buffer.from(validBytes.subarray(0, 5_000)).fill(0, 4_096)],
      ['ROT', changed((bytes) => bytes.writeUInt32LE(0x12345, 48))],
      ['ROT', changed((bytes) => bytes.writeUInt32LE(1, 4_096 + 24))],
      ['FORMAT', changed((bytes) => bytes.writeUInt32LE(3, 28))],
    ];
    for (const [code, bytes] of cases) {
      writeFileSync(path, bytes);
      const error = await open().then(close, (failed) => failed);
      expect(error).to.include({ code, path });
    }
    writeFileSync(path, validBytes);
    await close(await open());
  });

  it('reports the cause, such as a full disk, if it cannot be opened', async () => {
    const full: FileSystem = {
      ...realFileSystem,
      open: (path, options, done) =>
        realFileSystem.open(path, options, (error, file) => {
          const write: File['write'] = (_offset, _data, written) =>
            setImmediate(() => written(Object.assign(new Error('no space left'), { code: 'ENOSPC' })));
          done(error, error ? file : { ...methodsOf(file), write });
        }),
    };
    directory = newDirectory();
    expect(
      await errorCodeOf(toPromise<StateStore | null>((done) => createLmdbStores(full).open(directory, done))),
    ).to.equal('ENOSPC');
    await close(await open());
  });

  it('can be opened again after a failed attempt', async () => {
    await tamperWithStore(directory, (_, put) => put(FORMAT_KEY, Buffer.from('nonsense')));
    expect(await errorCodeOf(open())).to.equal('ROT');
    await tamperWithStore(directory, (_, put) => put(FORMAT_KEY, addChecksum(FORMAT_KEY, Buffer.from([0, 0, 0, 1]))));
    const store = await open();
    expect(store?.get(1, Buffer.from('a'))?.toString()).to.equal('1');
    await close(store);
  });

  it('returns copies of large values, which later writes do not change', async () => {
    const store = (await open()) as StateStore;
    const commit = (value: Buffer | null) => {
      const write = store.begin();
      write.add(1, packRows([['large', value]]));
      return toPromise<void>((done) => write.commit(null, done));
    };
    await commit(Buffer.alloc(70_000, 1));
    const got = store.get(1, Buffer.from('large'));
    const reader = store.read(1, Buffer.from('a'));
    const [read] = reader.next(1);
    reader.close();
    for (let i = 2; i < 6; i++) {
      await commit(null);
      await commit(Buffer.alloc(70_000, i));
    }
    const last = store.get(1, Buffer.from('large'));
    await close(store);
    expect([got, read?.value, last].map((value) => [value?.length, value?.[0], value?.[69_999]])).to.deep.equal([
      [70_000, 1, 1],
      [70_000, 1, 1],
      [70_000, 5, 5],
    ]);
  });

  // On other systems, the resident memory includes the store's mapped file.
  itIf(LINUX, 'frees the memory of rows after writing them', async () => {
    const store = (await open()) as StateStore;
    // All rows share one value, because the test's own garbage would also be measured.
    const value = Buffer.alloc(128 << 10, 1);
    const commit = () => {
      const write = store.begin();
      for (let i = 0; i < 128; i++) write.add(1, packRows([[`${i}`, value]]));
      return toPromise<void>((done) => write.commit(null, done));
    };
    await commit();
    await commit();
    // Packing rows leaves garbage on this thread. Collect it, so that it does not count as the store's memory.
    setFlagsFromString('--expose-gc');
    const collectGarbage = runInNewContext('gc') as () => void;
    collectGarbage();
    const before = readResidentBytes(process.pid);
    const growth: number[] = [];
    for (let i = 0; i < 15; i++) {
      await commit();
      collectGarbage();
      growth.push(readResidentBytes(process.pid) - before);
    }
    await close(store);
    expect(growth.sort((a, b) => a - b)[7], 'median growth, with 16 MB per commit').to.be.at.most(24 << 20);
  });

  it('reuses the memory of written rows for the next write without corrupting the new rows', async () => {
    const store = (await open()) as StateStore;
    const first = store.begin();
    expect(first.takeRecycledBuffer?.()).to.equal(undefined);
    first.add(1, packRows([['old', Buffer.alloc(20_000, 'o')]]));
    await toPromise<void>((done) => first.commit(null, done));
    const second = store.begin();
    const memory = second.takeRecycledBuffer?.();
    expect(memory?.includes('ooo')).to.equal(true);
    const packer = new RowPacker(1 << 16, memory);
    packer.put(Buffer.from('new'), Buffer.from('n'));
    const packed = packer.take();
    expect(packed.buffer).to.equal(memory?.buffer);
    second.add(2, packed);
    await toPromise<void>((done) => second.commit(null, done));
    expect(['new', 'old'].map((key) => store.get(2, Buffer.from(key))?.toString())).to.deep.equal(['n', undefined]);
    await close(store);
  });

  it('fails with ENOTDIR if its directory cannot be created', async () => {
    writeFileSync(join(directory, '..', 'file'), '');
    const failed = toPromise<StateStore | null>((done) =>
      realStoreProvider.open(join(directory, '..', 'file', 'base'), done),
    );
    expect(await errorCodeOf(failed)).to.equal('ENOTDIR');
  });

  // LMDB waits forever for its write lock if the thread that holds the lock is terminated.
  for (const [exitMode, expectedStatus] of [
    ['exit', 3],
    ['throw', 1],
    ['kill', 'SIGKILL'],
  ])
    it(`lets a process exit in the middle of a transaction, and discards the transaction (${exitMode})`, async () => {
      const script = fileURLToPath(new URL('../../../support/storage/store-exiting.js', import.meta.url));
      const child = spawn(process.execPath, [script, directory, `${exitMode}`], {
        stdio: ['ignore', 'pipe', 'ignore'],
      });
      let output = '';
      child.stdout.on('data', (text) => {
        output += text;
      });
      const status = await new Promise((resolve) => child.once('exit', (code, signal) => resolve(code ?? signal)));
      expect([output, status]).to.deep.equal(['writing\n', expectedStatus]);
      const store = await open();
      expect([...(store?.allMetadata() ?? [])].map(([group, bytes]) => `${group}=${bytes}`)).to.deep.equal(['g=head']);
      expect(store?.spaces()).to.deep.equal([1]);
      await close(store);
    });
});
