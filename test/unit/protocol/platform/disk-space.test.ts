import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { toDiskSpace } from '../../../../protocol/platform/disk-space.js';

const VIRTIOFS = { type: 0x65735546, bsize: 1 << 20, bavail: 3, blocks: 10 };
const ZFS = { ...VIRTIOFS, type: 0x2fc12fc1, bsize: 1 << 17 };
const inUnitsOf = (bytes: number) => ({ free: 3 * bytes, size: 10 * bytes });

describe('the space of a file system', () => {
  const { PATH } = process.env;
  let directory: string;
  const installStat = (unit: number) =>
    writeFileSync(join(directory, 'stat'), `#!/bin/sh\n[ "$1 $2 $3" = '-f -c %S' ] && echo ${unit}\n`, { mode: 0o700 });

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-'));
    process.env['PATH'] = directory;
  });

  afterEach(() => {
    process.env['PATH'] = PATH;
    rmSync(directory, { recursive: true });
  });

  it('is counted in units of frsize if Node.js exposes it', () => {
    expect(toDiskSpace(directory, { ...VIRTIOFS, frsize: 512 }, 'linux')).to.deep.equal(inUnitsOf(512));
  });

  it('is counted in the unit that stat(1) first reports if Node.js lacks frsize', () => {
    for (const unit of [16_384, 1]) {
      installStat(unit);
      expect(toDiskSpace(directory, VIRTIOFS, 'linux')).to.deep.equal(inUnitsOf(16_384));
    }
  });

  it('needs no stat(1) on macOS, or if bsize is at most 4 KiB', () => {
    installStat(1);
    expect(toDiskSpace(directory, ZFS, 'darwin')).to.deep.equal(inUnitsOf(ZFS.bsize));
    expect(toDiskSpace(directory, { ...ZFS, bsize: 4096 }, 'linux')).to.deep.equal(inUnitsOf(4096));
  });

  it('is counted in units of 4 KiB on virtiofs if stat(1) is missing too', () => {
    expect(toDiskSpace(directory, VIRTIOFS, 'linux')).to.deep.equal(inUnitsOf(4096));
  });

  it('is counted in units of bsize on ZFS if stat(1) is missing too', () => {
    expect(toDiskSpace(directory, ZFS, 'linux')).to.deep.equal(inUnitsOf(ZFS.bsize));
  });
});
