/** Tests the check for whether this process can still write to a directory. */
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { hasFreeSpace } from '../../../../node/storage/lmdb.js';

describe('free space check of a directory', () => {
  const { writeFileSync } = fs;
  let directory: string;

  beforeEach(() => {
    directory = fs.mkdtempSync(join(tmpdir(), 'room-'));
  });

  afterEach(() => {
    Object.assign(fs, { writeFileSync });
    fs.rmSync(directory, { recursive: true });
  });

  it('returns true if a file can be written, and removes its probe file', () => {
    expect(hasFreeSpace(directory)).to.equal(true);
    expect(fs.readdirSync(directory)).to.deep.equal([]);
  });

  it("returns false if the user's quota is exceeded, even if the disk has free space", () => {
    Object.assign(fs, {
      writeFileSync: (path: string) => {
        writeFileSync(path, 'a part');
        throw Object.assign(new Error('quota exceeded'), { code: 'EDQUOT' });
      },
    });
    expect(hasFreeSpace(directory)).to.equal(false);
    expect(fs.readdirSync(directory)).to.deep.equal([]);
  });
});
