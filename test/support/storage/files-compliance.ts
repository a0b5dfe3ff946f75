/**
 * The conformance suite for the `FileSystem` interface, which the real and the simulated file system must both pass.
 */
import { expect } from 'chai';
import type { Callback, File, FileError, FileSystem } from '../../../node/environment/environment.js';

/** Converts a callback-style call to a promise. */
export function toPromise<T>(start: (done: Callback<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => start((error, value) => (error ? reject(error) : resolve(value))));
}

/** Returns the error code with which `result` rejects, or 'none' if it resolves. */
export async function errorCodeOf(result: Promise<unknown>): Promise<string | undefined> {
  try {
    await result;
    return 'none';
  } catch (error) {
    return (error as FileError).code;
  }
}

/** Registers the conformance suite. `make` returns a fresh file system and an empty directory to work in. */
export function describeFilesCompliance(name: string, make: () => { files: FileSystem; directory: string }): void {
  describe(`file system conformance: ${name}`, () => {
    let files: FileSystem;
    let directory: string;
    const pathOf = (path: string) => `${directory}/${path}`;
    const open = (path: string, options = {}) => toPromise<File>((done) => files.open(pathOf(path), options, done));
    const create = async (path: string, text = '') => {
      const file = await open(path, { create: true });
      await write(file, 0, text);
      return file;
    };
    const write = (file: File, offset: number, text: string) =>
      toPromise<void>((done) => file.write(offset, Buffer.from(text), done));
    const read = (file: File, offset = 0, length = 1000) =>
      toPromise<Buffer>((done) => file.read(offset, length, done));
    const text = async (path: string) => {
      const file = await open(path);
      const bytes = await read(file);
      await toPromise<void>((done) => file.close(done));
      return bytes.toString();
    };
    const list = (path: string) => toPromise<string[]>((done) => files.list(path, done));

    beforeEach(() => {
      ({ files, directory } = make());
    });

    it('reads back written data at the offsets where it was written', async () => {
      const file = await create('a', 'hello world');
      await write(file, 6, 'W');
      expect((await read(file)).toString()).to.equal('hello World');
      expect((await read(file, 6, 3)).toString()).to.equal('Wor');
      await toPromise<void>((done) => file.sync(done));
      await toPromise<void>((done) => file.close(done));
      expect(await text('a')).to.equal('hello World');
    });

    it('reports the free disk space', async () => {
      expect(await toPromise<number>((done) => files.freeBytes(directory, done))).to.be.above(0);
    });

    it('returns a short read at the end of a file, and no bytes beyond it', async () => {
      const file = await create('a', 'hello');
      expect((await read(file, 3, 100)).toString()).to.equal('lo');
      expect((await read(file, 5, 100)).length).to.equal(0);
      expect((await read(file, 99, 1)).length).to.equal(0);
    });

    it('reads zeros from a gap that was never written', async () => {
      const file = await create('a', 'x');
      await write(file, 5, 'y');
      expect(await toPromise<number>((done) => file.size(done))).to.equal(6);
      expect((await read(file)).toString()).to.equal('x\0\0\0\0y');
    });

    it('writes and reads a 5 MiB buffer completely', async () => {
      const data = Buffer.alloc(5 << 20, 'concord!');
      const file = await create('a');
      await toPromise<void>((done) => file.write(3, data, done));
      expect((await read(file, 3, data.length)).equals(data)).to.equal(true);
    });

    it('supports writes, reads and syncs on a file that is opened as durable', async () => {
      const data = Buffer.alloc(5 << 20, 'concord!');
      const file = await open('a', { exclusive: true, durable: true });
      await toPromise<void>((done) => file.write(0, data, done));
      await write(file, 1, 'O');
      await toPromise<void>((done) => file.sync(done));
      expect((await read(file, 0, 8)).toString()).to.equal('cOncord!');
      expect(await toPromise<number>((done) => file.size(done))).to.equal(data.length);
      await toPromise<void>((done) => file.close(done));
      expect(await errorCodeOf(write(file, 0, 'x'))).to.equal('EBADF');
      expect((await read(await open('a', { durable: true }), 0, 3)).toString()).to.equal('cOn');
    });

    it('serves concurrent reads', async () => {
      const file = await create('a', '0123456789');
      const pieces = await Promise.all([5, 1, 9, 0].map((offset) => read(file, offset, 1)));
      expect(pieces.join('')).to.equal('5190');
    });

    it('keeps the contents of an existing file that is opened with `create`', async () => {
      await create('a', 'kept');
      await open('a', { create: true });
      expect(await text('a')).to.equal('kept');
    });

    it('fails with ENOENT for a missing file without `create`, and with EEXIST for an existing file with `exclusive`', async () => {
      expect(await errorCodeOf(open('a'))).to.equal('ENOENT');
      await create('a', 'x');
      expect(await errorCodeOf(open('a', { exclusive: true }))).to.equal('EEXIST');
      expect(await errorCodeOf(open('b', { exclusive: true }))).to.equal('none');
      expect(await errorCodeOf(open('missing/b', { create: true }))).to.equal('ENOENT');
    });

    it('creates a new file with size 0', async () => {
      const file = await open('a', { create: true, exclusive: true });
      expect(await toPromise<number>((done) => file.size(done))).to.equal(0);
    });

    it('lists the files and subdirectories of a directory in sorted order', async () => {
      for (const name of ['b', 'c', 'a']) await create(name);
      await toPromise<void>((done) => files.makeDirectory(pathOf('B/deep'), done));
      expect(await list(directory)).to.deep.equal(['B', 'a', 'b', 'c']);
      expect(await list(pathOf('B'))).to.deep.equal(['deep']);
      expect(await errorCodeOf(list(pathOf('missing')))).to.equal('ENOENT');
    });

    it('succeeds when creating a directory that already exists', async () => {
      await toPromise<void>((done) => files.makeDirectory(pathOf('x/y'), done));
      await toPromise<void>((done) => files.makeDirectory(pathOf('x/y'), done));
      expect(await list(pathOf('x'))).to.deep.equal(['y']);
    });

    it('replaces a file by rename, while open handles still read the old contents', async () => {
      const old = await create('a', 'old');
      await create('b', 'new');
      await toPromise<void>((done) => files.rename(pathOf('b'), pathOf('a'), done));
      expect(await list(directory)).to.deep.equal(['a']);
      expect(await text('a')).to.equal('new');
      expect((await read(old)).toString()).to.equal('old');
      expect(await errorCodeOf(toPromise<void>((done) => files.rename(pathOf('b'), pathOf('c'), done)))).to.equal(
        'ENOENT',
      );
    });

    it('renames a directory with all its contents', async () => {
      await toPromise<void>((done) => files.makeDirectory(pathOf('x/y'), done));
      await create('x/y/a', 'deep');
      await toPromise<void>((done) => files.syncDirectory(pathOf('x'), done));
      await toPromise<void>((done) => files.rename(pathOf('x'), pathOf('z'), done));
      await toPromise<void>((done) => files.syncDirectory(directory, done));
      expect(await list(directory)).to.deep.equal(['z']);
      expect(await errorCodeOf(list(pathOf('x')))).to.equal('ENOENT');
      expect(await text('z/y/a')).to.equal('deep');
      await toPromise<void>((done) => files.makeDirectory(pathOf('x'), done));
      expect([await list(pathOf('x')), await list(pathOf('z'))]).to.deep.equal([[], ['y']]);
    });

    it('removes a file, while open handles can still read it', async () => {
      const file = await create('a', 'still');
      await toPromise<void>((done) => files.remove(pathOf('a'), done));
      expect(await list(directory)).to.deep.equal([]);
      expect((await read(file)).toString()).to.equal('still');
      expect(await errorCodeOf(toPromise<void>((done) => files.remove(pathOf('a'), done)))).to.equal('ENOENT');
    });

    it('syncs a directory, and fails with ENOENT if it does not exist', async () => {
      await toPromise<void>((done) => files.syncDirectory(directory, done));
      expect(await errorCodeOf(toPromise<void>((done) => files.syncDirectory(pathOf('missing'), done)))).to.equal(
        'ENOENT',
      );
    });

    it('fails with EBADF when reading a closed file', async () => {
      const file = await create('a', 'x');
      await toPromise<void>((done) => file.close(done));
      expect(await errorCodeOf(read(file))).to.equal('EBADF');
    });

    it('never invokes a callback synchronously', async () => {
      let inside = true;
      const isAsynchronous = <T>(start: (done: Callback<T>) => void): Promise<boolean> =>
        new Promise((resolve) => start(() => resolve(!inside)));
      const calls = [
        isAsynchronous<string[]>((done) => files.list(directory, done)),
        isAsynchronous<string[]>((done) => files.list(pathOf('missing'), done)),
        isAsynchronous<File>((done) => files.open(pathOf('missing'), {}, done)),
        isAsynchronous<void>((done) => files.makeDirectory(pathOf('x'), done)),
      ];
      inside = false;
      expect(await Promise.all(calls)).to.deep.equal([true, true, true, true]);
    });
  });
}
