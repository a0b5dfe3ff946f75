/** Tests the compaction of the real state store under writes and kills, and the store on a full disk. */
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { realFileSystem } from '../../../../node/environment/real-file-system.js';
import type { StateStore } from '../../../../node/environment/state-store.js';
import { openLmdb } from '../../../../node/storage/lmdb.js';
import { createLmdbStores } from '../../../../node/storage/lmdb-store.js';
import { rowKey } from '../../../../node/storage/store-format.js';
import { canRun, itIf, LINUX } from '../../../support/conditional-tests.js';
import { errorCodeOf, toPromise } from '../../../support/storage/files-compliance.js';
import {
  commitRows,
  KEY_COUNT,
  KEY_SPACE,
  numberedRows,
  openStore,
  uniformRows,
} from '../../../support/storage/store-fixture.js';

const INITIAL_ROWS = uniformRows(KEY_COUNT, Buffer.alloc(15_000));

const supportUrl = (name: string) => new URL(`../../../support/storage/${name}.js`, import.meta.url);
const close = (store: StateStore) => new Promise<void>((resolve) => store.close(resolve));
const compact = (store: StateStore) => toPromise<void>((done) => store.compact(() => {}, done));

/** Checks that the store has exactly the rows of the transactions up to the one in its metadata. Returns that number. */
function verifyRows(store: StateStore): number {
  const last = Number(store.allMetadata().get('g'));
  const expected = new Map(INITIAL_ROWS);
  for (let number = 1; number <= last; number++)
    for (const [key, value] of numberedRows(number))
      if (value === null) expected.delete(key);
      else expected.set(key, value);
  const reader = store.read(KEY_SPACE, null);
  const rows = reader.next(Number.POSITIVE_INFINITY);
  reader.close();
  const wrongKeys = rows.filter(({ key, value }) => !expected.get(`${key}`)?.equals(value)).map(({ key }) => `${key}`);
  expect([wrongKeys, rows.length]).to.deep.equal([[], expected.size]);
  return last;
}

describe('compaction of a state store on a real disk', () => {
  const stores = createLmdbStores(realFileSystem);
  let root: string;
  let directory: string;
  let store: StateStore;

  beforeEach(async () => {
    root = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'concord-compact-')));
    directory = join(root, 'base');
    store = await openStore(stores, directory);
    await commitRows(store, INITIAL_ROWS, '0');
    await close(store);
  });
  afterEach(async () => {
    await close(store);
    fs.rmSync(root, { recursive: true });
  });

  for (const isCopyOnWrite of [false, true])
    it(`keeps every concurrent write${isCopyOnWrite ? ' on a copy-on-write file system' : ''}`, async () => {
      store = await openStore(
        createLmdbStores(realFileSystem, () => isCopyOnWrite),
        directory,
      );
      let number = 0;
      for (let round = 0; round < 4; round++) {
        let isRunning = true;
        const compaction = compact(store).finally(() => {
          isRunning = false;
        });
        const write = async () => {
          while (isRunning) await commitRows(store, numberedRows(++number), `${number}`);
        };
        await Promise.all([compaction, write()]);
        verifyRows(store);
      }
      await close(store);
      store = await openStore(stores, directory);
      expect(verifyRows(store)).to.equal(number);
    });

  itIf(LINUX, 'releases the previous file once its last reader is closed', async () => {
    const isPreviousFileMapped = () =>
      fs.readFileSync('/proc/self/maps', 'utf8').includes(`${directory}/data.mdb (del`);
    store = await openStore(stores, directory);
    const { ino } = fs.statSync(join(directory, 'data.mdb'));
    const reader = store.read(KEY_SPACE, null);
    const compaction = compact(store);
    while (fs.statSync(join(directory, 'data.mdb')).ino === ino) await commitRows(store, []);
    await commitRows(store, []);
    expect(isPreviousFileMapped()).to.equal(true);
    reader.close();
    await compaction;
    expect(isPreviousFileMapped()).to.equal(false);
    expect(fs.statSync(join(directory, 'data.mdb')).mode & 0o777).to.equal(0o600);
  });

  it('fails with ROT if a row is corrupt', async () => {
    const db = openLmdb(directory, { readOnly: false });
    db.putSync(rowKey(KEY_SPACE, Buffer.from('7')), Buffer.from('no checksum'));
    await db.close();
    store = await openStore(stores, directory);
    expect(await errorCodeOf(compact(store))).to.equal('ROT');
  });

  it('loses no committed transaction and leaves no copy if the process is killed at any step', async function () {
    this.timeout(120_000);
    /** Returns false if the compaction ends before it reaches the point for the nth time. */
    const killAt = async (point: string, nth: number) => {
      const copy = join(root, 'copy');
      fs.cpSync(directory, copy, { recursive: true });
      const { signal, status, stdout, stderr } = spawnSync(
        process.execPath,
        [fileURLToPath(supportUrl('store-compacting')), copy],
        {
          env: { KILL_AT: `${point},${nth}`, NODE_OPTIONS: `--import ${supportUrl('kill-at-call')}` },
          encoding: 'utf8',
        },
      );
      store = await openStore(stores, copy);
      expect(verifyRows(store), stderr).to.be.at.least(Number(stdout.trim().split('\n').at(-1)));
      await close(store);
      expect(fs.readdirSync(copy)).not.to.include('compacting');
      fs.rmSync(copy, { recursive: true });
      if (status !== 0) expect(signal, stderr).to.equal('SIGKILL');
      return status !== 0;
    };
    // Each point is counted separately, because the number of calls before it varies between runs.
    const calls = ['mkdirSync', 'renameSync', 'fsyncSync'];
    for (const point of ['before statfsSync', ...calls.flatMap((call) => [`before ${call}`, `after ${call}`])]) {
      let kills = 0;
      while (await killAt(point, kills + 1)) kills++;
      expect(kills, point).to.be.above(0);
    }
  });
});

describe('a state store on a small disk', () => {
  const MOUNT = 'mount -t tmpfs -o size=32m tmpfs "$0"';
  const mounting = { 'user namespaces': canRun('unshare', '-rm', 'sh', '-c', MOUNT, tmpdir()) };

  function run(scenario: string) {
    const disk = fs.mkdtempSync(join(tmpdir(), 'concord-disk-'));
    const program = [process.execPath, fileURLToPath(supportUrl('store-on-small-disk')), disk, scenario];
    const args = ['-rm', 'sh', '-c', `${MOUNT} && exec "$@"`, disk, ...program];
    const { status, stdout, stderr } = spawnSync('unshare', args, { encoding: 'utf8', timeout: 60_000 });
    fs.rmdirSync(disk);
    expect(status, stderr).to.equal(0);
    return { ...JSON.parse(stdout), stderr };
  }

  itIf(mounting, 'refuses a compaction whose copy does not fit, and compacts once there is space', () => {
    const { refusal, ...rest } = run('copy too large');
    expect(refusal).to.include({ code: 'ENOSPC', hasLeftovers: false });
    expect(refusal.message).to.match(/^the copy needs 13\.\d MiB of free space, but the disk has 8\.0 MiB$/);
    expect(rest).to.deep.equal({ retry: null, rows: 130, stderr: '' });
  });

  itIf(mounting, 'removes the copy if the disk fills during a compaction', () => {
    const { failure, ...rest } = run('disk fills during the copy');
    expect(failure).to.include({ code: 'ENOSPC', hasLeftovers: false });
    expect(rest).to.include({ retry: null, rows: 130 });
  });

  itIf(mounting, "limits LMDB's error output while the disk is full, and commits once there is space", () => {
    const { stderr, ...rest } = run('commit on a full disk');
    expect(rest).to.deep.equal({ isDiskFull: false, rows: 140 });
    expect(stderr.match(/Write error/g)).to.have.length.within(1, 6);
  });
});
