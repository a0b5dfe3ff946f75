/**
 * Tests the file system that buffers all changes until a sync. It must satisfy the `FileSystem` contract, and a killed
 * process must leave only synced data.
 */
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import type { File, FileSystem } from '../../../../node/environment/environment.js';
import { UNSYNCED_BYTES_MAX } from '../../../../node/faults/volatile-file.js';
import { createVolatileFiles } from '../../../../node/faults/volatile-files.js';
import { describeFilesCompliance, errorCodeOf, toPromise } from '../../../support/storage/files-compliance.js';

const tempDirectories: string[] = [];
after(() => {
  for (const tempDirectory of tempDirectories) rmSync(tempDirectory, { recursive: true, force: true });
});

function createTempDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'concord-held-'));
  tempDirectories.push(directory);
  mkdirSync(join(directory, 'data'));
  return directory;
}

describeFilesCompliance('held back', () => {
  const tempDirectory = createTempDirectory();
  return { files: createVolatileFiles(join(tempDirectory, 'aside')), directory: join(tempDirectory, 'data') };
});

describe('file system that buffers changes until a sync', () => {
  let home: string;
  let files: FileSystem;
  const pathOf = (path: string) => join(home, 'data', path);
  const open = (path: string, options = {}) => toPromise<File>((done) => files.open(pathOf(path), options, done));
  const write = (file: File, offset: number, text: string) =>
    toPromise<void>((done) => file.write(offset, Buffer.from(text), done));
  const sync = (file: File) => toPromise<void>((done) => file.sync(done));
  const read = async (file: File) => (await toPromise<Buffer>((done) => file.read(0, 1000, done))).toString();
  const syncDirectory = (path = '') => toPromise<void>((done) => files.syncDirectory(join(home, 'data', path), done));
  const rename = (from: string, to: string) => toPromise<void>((done) => files.rename(pathOf(from), pathOf(to), done));
  const remove = (path: string) => toPromise<void>((done) => files.remove(pathOf(path), done));
  const close = (file: File) => toPromise<void>((done) => file.close(done));
  const makeDirectory = (path: string) => toPromise<void>((done) => files.makeDirectory(pathOf(path), done));
  /** Reads the file from the real disk, as the next process would. */
  const readFromDisk = (path: string) => readFileSync(pathOf(path), 'utf8');
  const namesOnDisk = (path = '') => readdirSync(pathOf(path)).sort();

  beforeEach(() => {
    home = createTempDirectory();
    writeFileSync(pathOf('old'), 'was here');
    files = createVolatileFiles(join(home, 'aside'));
  });

  it('shows writes to readers immediately, but writes them to disk only on sync', async () => {
    const file = await open('old');
    const other = await open('old');
    await write(file, 4, 'HE');
    await write(other, 5, 'ello');
    expect([await read(file), await read(other)]).to.deep.equal(['was Hello', 'was Hello']);
    expect(await toPromise<number>((done) => other.size(done))).to.equal(9);
    expect(readFromDisk('old')).to.equal('was here');
    await sync(other);
    expect(readFromDisk('old')).to.equal('was Hello');
    expect(await read(file)).to.equal('was Hello');
  });

  it('writes through to disk if the file was opened as durable', async () => {
    const file = await open('old', { durable: true });
    const other = await open('old');
    await write(other, 0, 'WAS');
    expect(readFromDisk('old')).to.equal('was here');
    await write(file, 4, 'HERE');
    expect(readFromDisk('old')).to.equal('WAS HERE');
  });

  it('keeps writes buffered after a close, and flushes them when the reopened file is synced', async () => {
    const file = await open('old');
    await write(file, 0, 'WAS');
    await close(file);
    const reopened = await open('old');
    expect([await read(reopened), readFromDisk('old')]).to.deep.equal(['WAS here', 'was here']);
    await sync(reopened);
    expect(readFromDisk('old')).to.equal('WAS here');
  });

  it('returns consistent reads during a sync, and defers concurrent writes to the next sync', async () => {
    const file = await open('old');
    for (let i = 0; i < 50; i++) {
      await write(file, 0, 'A'.repeat(1000));
      const synced = sync(file);
      const written = write(file, 500, 'B'.repeat(500));
      const [, , text] = await Promise.all([synced, written, toPromise<Buffer>((done) => file.read(0, 1000, done))]);
      expect(text.toString()).to.match(/^A{500}(?:A{500}|B{500})$/);
      expect(readFromDisk('old').slice(0, 1000)).to.equal('A'.repeat(1000));
      await sync(file);
      expect(readFromDisk('old').slice(500, 1000)).to.equal('B'.repeat(500));
    }
  });

  it('creates a file on disk when its directory is synced, with only the synced contents', async () => {
    const file = await open('new', { exclusive: true });
    await write(file, 0, 'durable');
    await sync(file);
    await write(file, 0, 'changed');
    expect(namesOnDisk()).to.deep.equal(['old']);
    await syncDirectory();
    expect([namesOnDisk(), readFromDisk('new'), await read(file)]).to.deep.equal([
      ['new', 'old'],
      'durable',
      'changed',
    ]);
    await sync(file);
    expect(readFromDisk('new')).to.equal('changed');
  });

  it('applies a rename or removal on disk when the directory is synced', async () => {
    const file = await open('new', { exclusive: true });
    await write(file, 0, 'new');
    await sync(file);
    await rename('new', 'old');
    expect(await errorCodeOf(open('new'))).to.equal('ENOENT');
    expect(await read(await open('old'))).to.equal('new');
    expect(readFromDisk('old')).to.equal('was here');
    await syncDirectory();
    expect([namesOnDisk(), readFromDisk('old')]).to.deep.equal([['old'], 'new']);
    await remove('old');
    expect(await toPromise<string[]>((done) => files.list(pathOf(''), done))).to.deep.equal([]);
    expect(readFromDisk('old')).to.equal('new');
    await syncDirectory();
    expect(namesOnDisk()).to.deep.equal([]);
  });

  it('applies renames in the order of the calls', async () => {
    await rename('old', 'older');
    const fresh = await open('old', { exclusive: true });
    await write(fresh, 0, 'fresh');
    await sync(fresh);
    await rename('older', 'oldest');
    await syncDirectory();
    expect([namesOnDisk(), readFromDisk('old'), readFromDisk('oldest')]).to.deep.equal([
      ['old', 'oldest'],
      'fresh',
      'was here',
    ]);
  });

  it('moves a file to another directory when the target directory is synced', async () => {
    await makeDirectory('b');
    await syncDirectory();
    const file = await open('new', { exclusive: true });
    await rename('new', 'b/new');
    await syncDirectory('b');
    expect([namesOnDisk(), namesOnDisk('b')]).to.deep.equal([['b', 'old'], ['new']]);
    await syncDirectory();
    expect([namesOnDisk(), namesOnDisk('b')]).to.deep.equal([['b', 'old'], ['new']]);
    await write(file, 0, 'moved');
    await sync(file);
    expect(readFromDisk('b/new')).to.equal('moved');
  });

  it('applies a directory rename when the parent directory is synced', async () => {
    await makeDirectory('a');
    const file = await open('a/b', { exclusive: true });
    await write(file, 0, 'deep');
    await sync(file);
    await syncDirectory('a');
    await syncDirectory();
    await rename('a', 'aside');
    await makeDirectory('a');
    expect([namesOnDisk(), await errorCodeOf(rename('aside', 'a'))]).to.deep.equal([['a', 'old'], 'EEXIST']);
    await syncDirectory();
    expect([namesOnDisk(), readFromDisk('aside/b'), namesOnDisk('a')]).to.deep.equal([
      ['a', 'aside', 'old'],
      'deep',
      [],
    ]);
  });

  it('creates nested directories on disk only when their parent directories are synced', async () => {
    await makeDirectory('a/b');
    const file = await open('a/b/c', { create: true });
    await write(file, 0, 'deep');
    await sync(file);
    await syncDirectory('a/b');
    await syncDirectory('a');
    expect(namesOnDisk()).to.deep.equal(['old']);
    await syncDirectory();
    expect([namesOnDisk(), readFromDisk('a/b/c')]).to.deep.equal([['a', 'old'], 'deep']);
    expect(await read(await open('a/b/c'))).to.equal('deep');
  });

  it("removes the previous process's staged files at startup", async () => {
    await open('new', { exclusive: true });
    expect(readdirSync(join(home, 'aside'))).to.have.length(1);
    files = createVolatileFiles(join(home, 'aside'));
    expect(readdirSync(join(home, 'aside'))).to.deep.equal([]);
    expect(await toPromise<string[]>((done) => files.list(pathOf(''), done))).to.deep.equal(['old']);
  });

  it('fails with ENOBUFS when the buffered bytes reach the limit', async () => {
    const file = await open('old');
    const piece = Buffer.alloc(64 << 20);
    for (let held = 0; held + piece.length <= UNSYNCED_BYTES_MAX; held += piece.length)
      await toPromise<void>((done) => file.write(0, piece, done));
    expect(await errorCodeOf(write(file, 0, 'x'))).to.equal('ENOBUFS');
    await sync(file);
    expect(await errorCodeOf(write(file, 0, 'x'))).to.equal('none');
  });

  it('keeps only synced data when the process is killed', async () => {
    const program = fileURLToPath(new URL('../../../support/storage/held-writer.js', import.meta.url));
    const child = spawn(process.execPath, [program, home], { stdio: ['ignore', 'pipe', 'inherit'] });
    const output = await new Promise<string>((resolve) => child.stdout.once('data', (data) => resolve(String(data))));
    expect(output).to.equal('written\n');
    const exitSignal = new Promise((resolve) => child.once('close', (_, signal) => resolve(signal)));
    child.kill('SIGKILL');
    expect(await exitSignal).to.equal('SIGKILL');
    expect(namesOnDisk()).to.deep.equal(['named', 'old']);
    expect([readFromDisk('named'), readFromDisk('old')]).to.deep.equal(['synced', 'was here']);
  });
});
