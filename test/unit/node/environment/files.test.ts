/** Tests that the real and simulated file systems conform, and that the simulated disk loses only unsynced data. */
import fs, { mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Callback, File, FileSystem } from '../../../../node/environment/environment.js';
import { realFileSystem } from '../../../../node/environment/real-file-system.js';
import { createRealEnvironment } from '../../../../node/process/startup/real-environment.js';
import { SimulatedDisk } from '../../../simulation/environment/disk.js';
import { type CrashOutcome, SECTOR_BYTES } from '../../../simulation/environment/inode.js';
import { describeFilesCompliance, errorCodeOf, toPromise } from '../../../support/storage/files-compliance.js';
import { VirtualTime, xorshiftRandom } from '../../../support/virtual-time.js';

const tempDirectories: string[] = [];
after(() => {
  for (const tempDirectory of tempDirectories) rmSync(tempDirectory, { recursive: true, force: true });
});

describeFilesCompliance('real', () => {
  const directory = mkdtempSync(join(tmpdir(), 'concord-files-'));
  tempDirectories.push(directory);
  return { files: realFileSystem, directory };
});

describeFilesCompliance('simulated', () => ({
  files: new SimulatedDisk(createRealEnvironment().scheduler).mount(),
  directory: '',
}));

describe('real file opened as durable', () => {
  it('is opened with O_DSYNC on Linux, unlike a plain file', async () => {
    const tempDirectory = mkdtempSync(join(tmpdir(), 'concord-files-'));
    tempDirectories.push(tempDirectory);
    const openFlagsFor = async (name: string, durable: boolean) => {
      const path = join(tempDirectory, name);
      const file = await toPromise<File>((done) => realFileSystem.open(path, { create: true, durable }, done));
      const flagLists = openFlagsOf(path);
      await toPromise<void>((done) => file.close(done));
      return flagLists;
    };
    // The flag's value in Linux's fcntl.h. Other systems sync after each write instead, which this test cannot observe.
    const O_DSYNC = 0o10000;
    const expected = process.platform === 'linux' ? [[0], [O_DSYNC]] : [[], []];
    const flagLists = [await openFlagsFor('plain', false), await openFlagsFor('durable', true)];
    expect(flagLists.map((flags) => flags.map((flag) => flag & O_DSYNC))).to.deep.equal(expected);
  });
});

describe('real file system without free file descriptors', () => {
  const { open } = fs;
  afterEach(() => {
    Object.assign(fs, { open });
  });

  it('retries opening an existing file after EMFILE, but reports the error when creating a file', async () => {
    const tempDirectory = mkdtempSync(join(tmpdir(), 'concord-files-'));
    tempDirectories.push(tempDirectory);
    const path = join(tempDirectory, 'file');
    writeFileSync(path, 'there');
    let attempts = 0;
    Object.assign(fs, {
      open: (...args: Parameters<typeof open>) => {
        if (attempts++ % 2 === 1) return open(...args);
        const done = args.at(-1) as (error: Error) => void;
        return setImmediate(done, Object.assign(new Error('too many open files'), { code: 'EMFILE' }));
      },
    });
    const file = await toPromise<File>((done) => realFileSystem.open(path, {}, done));
    expect(String(await toPromise<Buffer>((done) => file.read(0, 10, done)))).to.equal('there');
    await toPromise<void>((done) => file.close(done));
    await toPromise<void>((done) => realFileSystem.syncDirectory(tempDirectory, done));
    const creating = toPromise<File>((done) =>
      realFileSystem.open(join(tempDirectory, 'new'), { exclusive: true }, done),
    );
    expect(await errorCodeOf(creating)).to.equal('EMFILE');
  });
});

/** Returns the open flags of each descriptor that this process has for `path`, or none if the system is not Linux. */
function openFlagsOf(path: string): number[] {
  if (process.platform !== 'linux') return [];
  const flags: number[] = [];
  for (const fd of readdirSync('/proc/self/fd')) {
    try {
      if (readlinkSync(`/proc/self/fd/${fd}`) !== path) continue;
      const [, octal = ''] = /^flags:\s+(\d+)$/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8')) ?? [];
      flags.push(Number.parseInt(octal, 8));
    } catch {
      // The descriptor is already closed, for example the one that listed this directory.
    }
  }
  return flags;
}

describe('simulated disk', () => {
  let time: VirtualTime;
  let disk: SimulatedDisk;
  let files: FileSystem;

  /** Runs a call to completion, and returns its value or its error code. */
  function runToCompletion<T>(start: (done: Callback<T>) => void): T | string | undefined {
    let outcome: T | string | undefined = 'no response';
    start((error, value) => {
      outcome = error ? error.code : value;
    });
    time.advance(0);
    return outcome;
  }
  function open(path: string, durable = false): File {
    const file = runToCompletion<File>((done) => files.open(path, { create: true, durable }, done));
    if (file === undefined || typeof file === 'string') throw new Error(`open ${path}: ${file}`);
    return file;
  }
  const write = (file: File, offset: number, data: string | Buffer) =>
    runToCompletion<void>((done) => file.write(offset, Buffer.from(data), done));
  const sync = (file: File) => runToCompletion<void>((done) => file.sync(done));
  const syncDirectory = (path: string) => runToCompletion<void>((done) => files.syncDirectory(path, done));
  const names = (path: string) => runToCompletion<string[]>((done) => files.list(path, done));

  /** Simulates a power failure, and mounts the disk again. */
  function crash(fate?: CrashOutcome, seed = 1): void {
    disk.crash(fate === undefined ? { random: xorshiftRandom(seed) } : { random: xorshiftRandom(seed), fate });
    files = disk.mount();
  }

  beforeEach(() => {
    time = new VirtualTime();
    disk = new SimulatedDisk(time);
    files = disk.mount();
  });

  it('keeps synced writes after a power failure, and can lose unsynced writes', () => {
    const file = open('/a');
    syncDirectory('/');
    write(file, 0, 'synced');
    sync(file);
    write(file, 0, 'SYN');
    write(file, 6, ' and more');
    crash('lost');
    expect(disk.contents('/a').toString()).to.equal('synced');
  });

  it('can keep unsynced writes after a power failure', () => {
    const file = open('/a');
    write(file, 0, 'lucky');
    crash('kept');
    expect(disk.contents('/a').toString()).to.equal('lucky');
  });

  it('keeps unsynced writes if only the process is killed', () => {
    write(open('/a'), 0, 'cached');
    disk.kill();
    expect(disk.contents('/a').toString()).to.equal('cached');
  });

  it('tears writes only at sector boundaries', () => {
    const file = open('/a');
    write(file, 0, Buffer.alloc(20 * SECTOR_BYTES, 'a'));
    sync(file);
    syncDirectory('/');
    const seen = new Set<string>();
    for (let seed = 1; seed <= 50; seed++) {
      write(open('/a'), 0, Buffer.alloc(20 * SECTOR_BYTES, 'a'));
      sync(open('/a'));
      write(open('/a'), 100, Buffer.alloc(19 * SECTOR_BYTES, 'b'));
      crash('torn', seed);
      const after = disk.contents('/a').toString();
      seen.add(after);
      expect(after.slice(0, 100) + after.slice(100 + 19 * SECTOR_BYTES)).to.match(/^a+$/);
      for (let at = 0; at < after.length; at += SECTOR_BYTES)
        expect(after.slice(Math.max(100, at), Math.min(at + SECTOR_BYTES, 100 + 19 * SECTOR_BYTES))).to.match(
          /^(a*|b*)$/,
        );
    }
    expect(seen.size).to.be.greaterThan(20);
  });

  it('produces the same crash result for the same random seed', () => {
    const run = () => {
      disk = new SimulatedDisk(time);
      files = disk.mount();
      for (const name of ['/a', '/b', '/c']) write(open(name), 0, Buffer.alloc(5000, name));
      crash(undefined, 7);
      const remaining = names('/') as string[];
      return remaining.map((name) => [name, disk.contents(`/${name}`).toString('hex')]);
    };
    expect(run()).to.deep.equal(run());
  });

  it('can lose a synced file if its directory was not synced', () => {
    const file = open('/a');
    write(file, 0, 'x');
    sync(file);
    crash('lost');
    expect(names('/')).to.deep.equal([]);
  });

  it("keeps a file's directory entry but not its data if only the directory was synced", () => {
    write(open('/a'), 0, 'x');
    syncDirectory('/');
    crash('lost');
    expect(disk.contents('/a').toString()).to.equal('');
  });

  it('rolls back an unsynced rename atomically', () => {
    for (const name of ['/a', '/b']) {
      const file = open(name);
      write(file, 0, name);
      sync(file);
    }
    syncDirectory('/');
    runToCompletion<void>((done) => files.rename('/b', '/a', done));
    expect(disk.contents('/a').toString()).to.equal('/b');
    crash('lost');
    expect(names('/')).to.deep.equal(['a', 'b']);
    expect(disk.contents('/a').toString()).to.equal('/a');
  });

  it('can lose a new directory and its contents until its parent is synced', () => {
    runToCompletion<void>((done) => files.makeDirectory('/x/y', done));
    open('/x/y/a');
    syncDirectory('/x/y');
    syncDirectory('/x');
    crash('lost');
    expect(names('/')).to.deep.equal([]);
  });

  it('syncs only the writes that completed before the sync started', () => {
    const file = open('/a');
    syncDirectory('/');
    file.write(0, Buffer.from('too late'), () => {});
    sync(file);
    crash('lost');
    expect(disk.contents('/a').toString()).to.equal('');
  });

  it('can lose data whose sync is still in progress at a power failure', () => {
    const file = open('/a');
    syncDirectory('/');
    write(file, 0, 'x');
    disk.faults.slow({ operation: 'sync', ms: 50 });
    let synced = false;
    file.sync(() => {
      synced = true;
    });
    time.advance(49);
    crash('lost');
    time.advance(50);
    expect(synced).to.equal(false);
    expect(disk.contents('/a').toString()).to.equal('');
  });

  it('keeps a durable write after a power failure only if the write has completed', () => {
    const file = open('/a', true);
    syncDirectory('/');
    write(file, 0, 'synced');
    disk.faults.slow({ operation: 'sync', ms: 50 });
    file.write(0, Buffer.from('SYN'), () => {});
    time.advance(49);
    crash('lost');
    expect(disk.contents('/a').toString()).to.equal('synced');
  });

  it('fails a durable write whose sync fails, and never persists its data', () => {
    const file = open('/a', true);
    syncDirectory('/');
    disk.faults.fail({ operation: 'sync', code: 'EIO' });
    expect(write(file, 0, 'x')).to.equal('EIO');
    expect(sync(file)).to.equal(undefined);
    crash('lost');
    expect(disk.contents('/a').toString()).to.equal('');
  });

  it('delays a call by the injected duration', () => {
    const file = open('/a');
    disk.faults.slow({ operation: 'sync', path: 'a', ms: 50 });
    let at = -1;
    file.sync(() => {
      at = time.now();
    });
    time.advance(100);
    expect(at).to.equal(50);
  });

  it('fails only the calls that match an injected fault, for the configured number of times', () => {
    const file = open('/a');
    disk.faults.fail({ operation: 'write', path: 'a', code: 'EIO', skip: 1, times: 2 });
    expect(['1', '2', '3', '4'].map((text) => write(file, 0, text))).to.deep.equal([
      undefined,
      'EIO',
      'EIO',
      undefined,
    ]);
    expect(write(open('/b'), 0, 'x')).to.equal(undefined);
  });

  it('never persists data whose sync failed, even after a later successful sync', () => {
    const file = open('/a');
    syncDirectory('/');
    write(file, 0, 'x');
    disk.faults.fail({ operation: 'sync', code: 'EIO' });
    expect(sync(file)).to.equal('EIO');
    expect(sync(file)).to.equal(undefined);
    crash('lost');
    expect(disk.contents('/a').toString()).to.equal('');
  });

  it('never lets data whose sync failed overwrite data that was synced later', () => {
    const file = open('/a');
    syncDirectory('/');
    write(file, 0, 'old');
    disk.faults.fail({ operation: 'sync', code: 'EIO' });
    expect(sync(file)).to.equal('EIO');
    write(file, 0, 'new');
    expect(sync(file)).to.equal(undefined);
    crash('kept');
    expect(disk.contents('/a').toString()).to.equal('new');
  });

  it("does not let a killed process's unfinished write overwrite data that was synced later", () => {
    const file = open('/a');
    syncDirectory('/');
    file.write(0, Buffer.from('old'), () => {});
    disk.kill();
    files = disk.mount();
    const reopened = open('/a');
    write(reopened, 0, 'new');
    expect(sync(reopened)).to.equal(undefined);
    crash('kept');
    expect(disk.contents('/a').toString()).to.equal('new');
  });

  it('fails with ENOSPC once the free space is used up, but allows overwrites', () => {
    const file = open('/a');
    write(file, 0, 'there');
    disk.faults.setFreeSpace(3);
    expect(write(file, 0, 'THERE')).to.equal(undefined);
    expect(write(file, 5, 'abcdef')).to.equal('ENOSPC');
    expect(disk.contents('/a').toString()).to.equal('THEREabc');
    runToCompletion<void>((done) => files.remove('/a', done));
    expect(write(open('/b'), 0, 'abcdef')).to.equal(undefined);
  });

  it('flips the specified bit of a file', () => {
    write(open('/a'), 0, 'aaa');
    disk.flipBit('/a', 8);
    expect(disk.contents('/a').toString()).to.equal('a`a');
  });

  it('misdirects one write to another offset', () => {
    const file = open('/a');
    write(file, 0, '0123456789');
    disk.faults.misdirect('/a', 4);
    write(file, 0, 'xy');
    write(file, 0, 'z');
    expect(disk.contents('/a').toString()).to.equal('z123xy6789');
  });

  it('never completes calls from a killed process', () => {
    const file = open('/a');
    disk.kill();
    expect(write(file, 0, 'ghost')).to.equal('no response');
    expect(disk.contents('/a').toString()).to.equal('');
  });

  it('throws if the buffer of a write is modified before the write completes', () => {
    const data = Buffer.from('mine');
    open('/a').write(0, data, () => {});
    data[0] = 0;
    expect(() => time.runAllDeferred()).to.throw(/buffer of a write to \/a was modified/);
  });

  it('throws if a file is closed while another call on it is in progress', () => {
    const file = open('/a');
    file.read(0, 1, () => {});
    expect(() => file.close(() => {})).to.throw(/\/a was closed while another call/);
  });

  it('counts the open files', () => {
    const file = open('/a');
    open('/b');
    expect(disk.openFiles).to.equal(2);
    runToCompletion<void>((done) => file.close(done));
    expect(disk.openFiles).to.equal(1);
  });
});
