/** Tests injected disk faults: a full disk, slow syncs and flipped bits. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Callback, File } from '../../../../node/environment/environment.js';
import { realFileSystem } from '../../../../node/environment/real-file-system.js';
import { FaultyFiles, flipBit } from '../../../../node/faults/faulty-files.js';
import { createRealEnvironment } from '../../../../node/process/startup/real-environment.js';
import { SimulatedDisk } from '../../../simulation/environment/disk.js';
import { describeFilesCompliance, errorCodeOf, toPromise } from '../../../support/storage/files-compliance.js';
import { VirtualTime } from '../../../support/virtual-time.js';

const tempDirectories: string[] = [];
after(() => {
  for (const tempDirectory of tempDirectories) rmSync(tempDirectory, { recursive: true, force: true });
});

describeFilesCompliance('fault-injecting file system', () => {
  const directory = mkdtempSync(join(tmpdir(), 'concord-faulty-'));
  tempDirectories.push(directory);
  return { files: new FaultyFiles(realFileSystem, createRealEnvironment().scheduler), directory };
});

describe('disk fault injection', () => {
  let time: VirtualTime;
  let files: FaultyFiles;

  beforeEach(() => {
    time = new VirtualTime();
    files = new FaultyFiles(new SimulatedDisk(time).mount(), time);
  });

  /**
   * Starts a call and advances time by `ms`. Returns the error code, 'none' on success, or 'no response' if still
   * pending.
   */
  function outcomeWithin<T>(ms: number, start: (done: Callback<T>) => void): string {
    let outcome = 'no response';
    start((error) => {
      outcome = error?.code ?? 'none';
    });
    time.advance(ms);
    return outcome;
  }
  function openFile(path: string, durable = false): File {
    let file: File | null = null;
    files.open(path, { create: true, durable }, (_, openedFile) => {
      file = openedFile;
    });
    time.advance(0);
    if (file === null) throw new Error(`no ${path}`);
    return file;
  }
  const write = (file: File, offset: number, text: string) =>
    outcomeWithin<void>(0, (done) => file.write(offset, Buffer.from(text), done));

  it('fails writes that grow a file with ENOSPC while the disk is full, and allows overwrites', () => {
    const file = openFile('/a');
    expect(write(file, 0, 'hello')).to.equal('none');
    files.isFull = true;
    expect(write(file, 3, 'ab')).to.equal('none');
    expect(write(file, 3, 'abc')).to.equal('ENOSPC');
    expect(write(openFile('/b'), 0, 'x')).to.equal('ENOSPC');
    expect(outcomeWithin<void>(0, (done) => file.sync(done))).to.equal('none');
    files.isFull = false;
    expect(write(file, 3, 'abc')).to.equal('none');
  });

  it('delays file syncs, directory syncs and durable writes by `sync_ms`', () => {
    const file = openFile('/a');
    const durable = openFile('/b', true);
    files.sync_ms = 10;
    const syncs = [
      (done: Callback) => file.sync(done),
      (done: Callback) => files.syncDirectory('/', done),
      (done: Callback) => durable.write(0, Buffer.from('x'), done),
    ];
    for (const sync of syncs) {
      let done = 0;
      sync((error) => {
        expect(error).to.equal(null);
        done++;
      });
      time.advance(9);
      expect(done).to.equal(0);
      time.advance(1);
      expect(done).to.equal(1);
    }
    expect(write(file, 0, 'x')).to.equal('none');
    files.sync_ms = 0;
    expect(outcomeWithin<void>(0, (done) => file.sync(done))).to.equal('none');
  });

  it('reports the error of a delayed sync that fails', () => {
    files.sync_ms = 10;
    expect(outcomeWithin<void>(10, (done) => files.syncDirectory('/missing', done))).to.equal('ENOENT');
  });
});

describe('bit flipping in a file', () => {
  let tempDirectory: string;

  beforeEach(() => {
    tempDirectory = mkdtempSync(join(tmpdir(), 'concord-flip-'));
    tempDirectories.push(tempDirectory);
  });

  it('flips one bit, and restores it on a second flip', async () => {
    const path = join(tempDirectory, 'a');
    const file = await toPromise<File>((done) => realFileSystem.open(path, { create: true }, done));
    await toPromise<void>((done) => file.write(0, Buffer.from('abc'), done));
    const flip = () => toPromise((done) => flipBit(realFileSystem, path, 1, 3, done));
    expect(await flip()).to.deep.equal({ before: 98, after: 106 });
    expect((await toPromise<Buffer>((done) => file.read(0, 9, done))).toString()).to.equal('ajc');
    expect(await flip()).to.deep.equal({ before: 106, after: 98 });
    await toPromise<void>((done) => file.close(done));
  });

  it('fails if the file is missing or the offset is past its end', async () => {
    expect(
      await errorCodeOf(toPromise((done) => flipBit(realFileSystem, join(tempDirectory, 'b'), 0, 0, done))),
    ).to.equal('ENOENT');
    const path = join(tempDirectory, 'a');
    const file = await toPromise<File>((done) => realFileSystem.open(path, { create: true }, done));
    await toPromise<void>((done) => file.close(done));
    let message = '';
    await toPromise((done) => flipBit(realFileSystem, path, 0, 0, done)).catch((error: Error) => {
      message = error.message;
    });
    expect(message).to.equal('the offset is past the end of the file');
  });
});
