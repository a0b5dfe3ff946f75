/** Tests direct I/O: direct writes never overlap a cached read, and fall back to the page cache when necessary. */
import {
  closeSync,
  constants,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { DirectFile } from '../../../../node/environment/direct-file.js';
import type { Callback, File } from '../../../../node/environment/environment.js';
import { realFileSystem } from '../../../../node/environment/real-file-system.js';
import { createSegment, type Segment } from '../../../../node/storage/segment.js';
import { realEnv } from '../../../../protocol/platform/real-env.js';
import { describeIf, LINUX } from '../../../support/conditional-tests.js';
import { toPromise } from '../../../support/storage/files-compliance.js';

const SECTOR_DATA = Buffer.alloc(512, 'a');

describe('direct I/O file', () => {
  let calls: string[];
  /** Completes the direct write that is in flight. */
  let completeDirectWrite: Callback;
  let file: DirectFile;
  const write = (data = SECTOR_DATA) => file.write(0, data, (error) => calls.push(`done ${error?.code ?? 'ok'}`));
  const systemError = (code: string) => Object.assign(new Error(code), { code });

  function fakeFile(name: string): File {
    const record = (operation: string, done: Callback<never>) => {
      calls.push(`${name} ${operation}`);
      if (name === 'direct' && operation === 'write') completeDirectWrite = done as Callback;
      else done(null, undefined as never);
    };
    return {
      size: (done) => record('size', done),
      read: (_offset, _length, done) => record('read', done),
      write: (_offset, _data, done) => record('write', done),
      sync: (done) => record('sync', done),
      close: (done) => record('close', done),
    };
  }

  beforeEach(() => {
    calls = [];
    file = new DirectFile(fakeFile('cached'), fakeFile('direct'));
  });

  it('uses direct I/O for consecutive sector-aligned writes', () => {
    for (let i = 0; i < 5; i++) {
      write();
      completeDirectWrite(null);
    }
    expect(calls).to.deep.equal(Array.from({ length: 5 }, () => ['direct write', 'done ok']).flat());
  });

  it('delays a read until the direct write completes, and uses the page cache for later writes', () => {
    write();
    file.read(0, 1, () => {});
    expect(calls).to.deep.equal(['direct write']);
    completeDirectWrite(null);
    write();
    expect(calls).to.deep.equal(['direct write', 'cached read', 'done ok', 'cached write', 'done ok']);
  });

  it('falls back to the page cache if a direct write fails with EINVAL because the disk has larger sectors', () => {
    write();
    completeDirectWrite(systemError('EINVAL'));
    write();
    expect(calls).to.deep.equal(['direct write', 'cached write', 'done ok', 'cached write', 'done ok']);
  });

  it('reports an EIO from a direct write without retrying through the page cache', () => {
    write();
    completeDirectWrite(systemError('EIO'));
    expect(calls).to.deep.equal(['direct write', 'done EIO']);
  });

  it('uses the page cache for a write that is larger than its aligned buffer', () => {
    write(Buffer.alloc(5 << 20));
    expect(calls).to.deep.equal(['cached write', 'done ok']);
  });

  it('closes both the direct and the cached file descriptor', () => {
    file.close(() => calls.push('closed'));
    expect(calls).to.deep.equal(['direct close', 'cached close', 'closed']);
  });

  it('stores aligned and unaligned writes correctly on a real disk, before and after a read', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-direct-'));
    try {
      for (const second of [Buffer.alloc(1024, 'b'), Buffer.from('odd')]) {
        const path = join(directory, `${second.length}`);
        const real = await toPromise<File>((done) =>
          realFileSystem.open(path, { exclusive: true, durable: true, direct: true }, done),
        );
        await toPromise<void>((done) => real.write(0, SECTOR_DATA, done));
        await toPromise<void>((done) => real.write(512, second, done));
        expect(await toPromise<Buffer>((done) => real.read(500, 2000, done))).to.deep.equal(
          Buffer.concat([SECTOR_DATA.subarray(500), second]),
        );
        await toPromise<void>((done) => real.write(512 + second.length, SECTOR_DATA, done));
        await toPromise<void>((done) => real.close(done));
        expect(readFileSync(path)).to.deep.equal(Buffer.concat([SECTOR_DATA, second, SECTOR_DATA]));
      }
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});

// Only Linux supports `O_DIRECT` and exposes the open flags of a descriptor.
describeIf(LINUX, 'new log segment on a real disk', () => {
  /** Returns the open flags of each descriptor that this process has for `path`. */
  function flagsOf(path: string): number[] {
    const isOfFile = (fd: string) => {
      try {
        return readlinkSync(`/proc/self/fd/${fd}`) === path;
      } catch {
        // The descriptor that was used to list the directory is already closed.
        return false;
      }
    };
    const info = (fd: string) => readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8');
    const descriptors = readdirSync('/proc/self/fd').filter(isOfFile);
    return descriptors.map((fd) => Number.parseInt(/^flags:\s+(\d+)/m.exec(info(fd))?.[1] ?? '', 8));
  }

  function supportsDirectWrites(path: string): boolean {
    try {
      closeSync(openSync(path, constants.O_WRONLY | constants.O_DIRECT));
      return true;
    } catch {
      return false;
    }
  }

  it('is opened with O_DIRECT if the file system supports it, and always with O_DSYNC', async () => {
    const directory = realpathSync(mkdtempSync(join(tmpdir(), 'concord-direct-')));
    try {
      const options = { files: realFileSystem, scheduler: realEnv().scheduler, directory, id: 1, size: 4096 };
      const { path, file } = (await toPromise<Segment | null>((done) => createSegment(options, done))) as Segment;
      const flags = flagsOf(path);
      await toPromise<void>((done) => file.close(done));
      const countWithFlag = (flag: number) => flags.filter((all) => (all & flag) === flag).length;
      const direct = Number(supportsDirectWrites(path));
      expect([countWithFlag(constants.O_DIRECT), countWithFlag(constants.O_DSYNC)]).to.deep.equal([direct, 1 + direct]);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
