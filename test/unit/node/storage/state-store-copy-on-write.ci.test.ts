/**
 * Tests the real state store on a copy-on-write file system, where overwriting its root page or lock file needs space.
 */
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { realFileSystem } from '../../../../node/environment/real-file-system.js';
import type { StateStore } from '../../../../node/environment/state-store.js';
import { createLmdbStores } from '../../../../node/storage/lmdb-store.js';
import { describeIf, LINUX } from '../../../support/conditional-tests.js';
import { toPromise } from '../../../support/storage/files-compliance.js';
import { packRows } from '../../../support/storage/store-contract.js';
import { until } from '../../../support/until.js';

const KEY_SPACE = 1;
const ROW_KEY = Buffer.from('key');

/**
 * LMDB writes its root page through a descriptor of its own, opened with O_DSYNC. This function replaces that
 * descriptor with one of /dev/full, so that every such write fails with ENOSPC until the database is reopened.
 */
function failRootPageWrites(directory: string): void {
  const isRootDescriptor = (fd: string) => {
    const path = `/proc/self/fd/${fd}`;
    if (!fs.existsSync(path) || fs.readlinkSync(path) !== join(directory, 'data.mdb')) return false;
    const [, flags = ''] = /flags:\s+(\d+)/.exec(fs.readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8')) ?? [];
    return (Number.parseInt(flags, 8) & fs.constants.O_DSYNC) !== 0;
  };
  const found = fs.readdirSync('/proc/self/fd').filter(isRootDescriptor);
  expect(found, 'descriptors for the root page').to.have.lengthOf(1);
  const target = Number(found[0]);
  fs.closeSync(target);
  // The kernel assigns the lowest free descriptor number first.
  const opened = [fs.openSync('/dev/full', 'w')];
  while ((opened.at(-1) ?? 0) < target) opened.push(fs.openSync('/dev/full', 'w'));
  expect(opened.pop()).to.equal(target);
  for (const fd of opened) fs.closeSync(fd);
}

function blockThread(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

describeIf(LINUX, 'a state store on a copy-on-write file system', () => {
  let directory: string;
  let store: StateStore;

  const open = async () =>
    (await toPromise<StateStore | null>((done) =>
      createLmdbStores(realFileSystem, () => true).open(directory, done),
    )) as StateStore;
  const close = () => new Promise<void>((resolve) => store.close(resolve));
  const read = () => store.get(KEY_SPACE, ROW_KEY)?.toString();
  const commit = (value: string) => {
    const write = store.begin();
    write.add(KEY_SPACE, packRows([[ROW_KEY, value]]));
    return toPromise<void>((done) => write.commit(null, done));
  };

  beforeEach(async () => {
    directory = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'concord-panic-')));
    store = await open();
    await commit('first');
  });

  afterEach(async () => {
    await close();
    fs.rmSync(directory, { recursive: true });
  });

  it('maps no lock file on the disk, because a write to that mapping could raise SIGBUS', () => {
    expect(fs.readFileSync('/proc/self/maps', 'utf8')).not.to.include(join(directory, 'lock.mdb'));
  });

  it('reports a commit only once its rows are readable, even if the next commit has no space for the root page', async () => {
    // The state store's writer thread runs both commits while this thread is blocked.
    const second = commit('second').then(read);
    blockThread(200);
    failRootPageWrites(directory);
    const third = commit('third');
    blockThread(200);
    expect(await second).to.be.oneOf(['second', 'third']);
    await third;
    expect(read()).to.equal('third');
  });

  it('retries a commit automatically each time there is no space for the root page', async () => {
    for (const value of ['second', 'third']) {
      failRootPageWrites(directory);
      await commit(value);
      expect([read(), store.isDiskFull]).to.deep.equal([value, false]);
    }
    await close();
    store = await open();
    expect(read()).to.equal('third');
  });

  it('keeps returning the committed rows while a commit waits for space for the root page', async () => {
    failRootPageWrites(directory);
    const committed = commit('second');
    const seen = new Set<string | undefined>();
    const reads = setInterval(() => seen.add(read()), 1);
    await committed.finally(() => clearInterval(reads));
    seen.delete('second');
    expect([...seen]).to.deep.equal(['first']);
  });

  it('keeps an open reader working if there is no space for the root page, and commits once the reader is closed', async () => {
    const reader = store.read(KEY_SPACE, null);
    failRootPageWrites(directory);
    const committed = commit('second');
    await until('the store reports a full disk', () => store.isDiskFull);
    expect([read(), store.isDiskFull]).to.deep.equal(['first', true]);
    expect(reader.next(100).map(({ value }) => value.toString())).to.deep.equal(['first']);
    reader.close();
    await committed;
    expect(read()).to.equal('second');
  });
});
