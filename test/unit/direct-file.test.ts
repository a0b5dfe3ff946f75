/** Writes past the cache of the system: never beside a read through it, and through it wherever they cannot go directly. */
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
import { createSegment, type Segment } from '../../node/storage/segment.js';
import { DirectFile } from '../../node/world/direct-file.js';
import { realFiles } from '../../node/world/real-files.js';
import type { Done, File } from '../../node/world/world.js';
import { realEnv } from '../../protocol/tcp.js';
import { call } from './files-compliance.js';

const SECTOR = Buffer.alloc(512, 'a');

describe('a direct file', () => {
  let calls: string[];
  /** Ends the direct write that is under way. */
  let end: Done;
  let file: DirectFile;
  const write = (data = SECTOR) => file.write(0, data, (error) => calls.push(`done ${error?.code ?? 'well'}`));
  const failure = (code: string) => Object.assign(new Error(code), { code });

  function way(name: string): File {
    const note = (what: string, done: Done<never>) => {
      calls.push(`${name} ${what}`);
      if (name === 'direct' && what === 'write') end = done as Done;
      else done(null, undefined as never);
    };
    return {
      size: (done) => note('size', done),
      read: (_offset, _length, done) => note('read', done),
      write: (_offset, _data, done) => note('write', done),
      sync: (done) => note('sync', done),
      close: (done) => note('close', done),
    };
  }

  beforeEach(() => {
    calls = [];
    file = new DirectFile(way('cached'), way('direct'));
  });

  it('is written directly, again and again', () => {
    for (let i = 0; i < 5; i++) {
      write();
      end(null);
    }
    expect(calls).to.deep.equal(Array.from({ length: 5 }, () => ['direct write', 'done well']).flat());
  });

  it('is read only once no direct write is under way, and written through the cache from then on', () => {
    write();
    file.read(0, 1, () => {});
    expect(calls).to.deep.equal(['direct write']);
    end(null);
    write();
    expect(calls).to.deep.equal(['direct write', 'cached read', 'done well', 'cached write', 'done well']);
  });

  it('goes through the cache when the disk wants larger sectors', () => {
    write();
    end(failure('EINVAL'));
    write();
    expect(calls).to.deep.equal(['direct write', 'cached write', 'done well', 'cached write', 'done well']);
  });

  it('tries nothing else when the disk has failed', () => {
    write();
    end(failure('EIO'));
    expect(calls).to.deep.equal(['direct write', 'done EIO']);
  });

  it('takes more than fits into its own memory through the cache', () => {
    write(Buffer.alloc(5 << 20));
    expect(calls).to.deep.equal(['cached write', 'done well']);
  });

  it('closes both descriptors', () => {
    file.close(() => calls.push('closed'));
    expect(calls).to.deep.equal(['direct close', 'cached close', 'closed']);
  });

  it('holds on a real disk what was written, in whole sectors or not, before and after a read', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'concord-direct-'));
    try {
      for (const second of [Buffer.alloc(1024, 'b'), Buffer.from('odd')]) {
        const path = join(folder, `${second.length}`);
        const real = await call<File>((done) =>
          realFiles.open(path, { exclusive: true, durable: true, direct: true }, done),
        );
        await call<void>((done) => real.write(0, SECTOR, done));
        await call<void>((done) => real.write(512, second, done));
        expect(await call<Buffer>((done) => real.read(500, 2000, done))).to.deep.equal(
          Buffer.concat([SECTOR.subarray(500), second]),
        );
        await call<void>((done) => real.write(512 + second.length, SECTOR, done));
        await call<void>((done) => real.close(done));
        expect(readFileSync(path)).to.deep.equal(Buffer.concat([SECTOR, second, SECTOR]));
      }
    } finally {
      rmSync(folder, { recursive: true });
    }
  });
});

// Only Linux has direct writes, and tells how a file is open.
if (process.platform === 'linux')
  describe('a new segment of the log on a real disk', () => {
    /** The flags of every descriptor that this process has of a file. */
    function flagsOf(path: string): number[] {
      const isOfFile = (fd: string) => {
        try {
          return readlinkSync(`/proc/self/fd/${fd}`) === path;
        } catch {
          // The descriptor of the listing itself is closed by now.
          return false;
        }
      };
      const info = (fd: string) => readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8');
      const descriptors = readdirSync('/proc/self/fd').filter(isOfFile);
      return descriptors.map((fd) => Number.parseInt(/^flags:\s+(\d+)/m.exec(info(fd))?.[1] ?? '', 8));
    }

    function takesDirectWrites(path: string): boolean {
      try {
        closeSync(openSync(path, constants.O_WRONLY | constants.O_DIRECT));
        return true;
      } catch {
        return false;
      }
    }

    it('is open for direct writes where the file system has them, and syncs every write either way', async () => {
      const folder = realpathSync(mkdtempSync(join(tmpdir(), 'concord-direct-')));
      try {
        const options = { files: realFiles, scheduler: realEnv().scheduler, folder, id: 1, size: 4096 };
        const { path, file } = (await call<Segment | null>((done) => createSegment(options, done))) as Segment;
        const flags = flagsOf(path);
        await call<void>((done) => file.close(done));
        const has = (flag: number) => flags.filter((all) => (all & flag) === flag).length;
        const direct = Number(takesDirectWrites(path));
        expect([has(constants.O_DIRECT), has(constants.O_DSYNC)]).to.deep.equal([direct, 1 + direct]);
      } finally {
        rmSync(folder, { recursive: true });
      }
    });
  });
