import { statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { expect } from 'chai';
import { toDiskSpace } from '../../../../protocol/platform/disk-space.js';

describe('the space of a file system', () => {
  it('is counted in units of frsize, not of the transfer size', () => {
    const virtiofs = { ...statfsSync(tmpdir()), bavail: 10, blocks: 30, frsize: 4096, bsize: 1 << 20 };
    expect(toDiskSpace(virtiofs)).to.deep.equal({ free: 40_960, size: 122_880 });
  });

  it('is positive for a real directory', () => {
    expect(toDiskSpace(statfsSync(tmpdir())).size).to.be.above(0);
  });
});
