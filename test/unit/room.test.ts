/** Room for more, as seen by whoever has to write. */
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { hasRoom } from '../../node/storage/lmdb.js';

describe('a folder', () => {
  const { writeFileSync } = fs;
  let folder: string;

  beforeEach(() => {
    folder = fs.mkdtempSync(join(tmpdir(), 'room-'));
  });

  afterEach(() => {
    Object.assign(fs, { writeFileSync });
    fs.rmSync(folder, { recursive: true });
  });

  it('has room while files can be written, and keeps nothing of the trial', () => {
    expect(hasRoom(folder)).to.equal(true);
    expect(fs.readdirSync(folder)).to.deep.equal([]);
  });

  it('has none for a user whose quota is used up, however much the disk has', () => {
    Object.assign(fs, {
      writeFileSync: (path: string) => {
        writeFileSync(path, 'a part');
        throw Object.assign(new Error('quota exceeded'), { code: 'EDQUOT' });
      },
    });
    expect(hasRoom(folder)).to.equal(false);
    expect(fs.readdirSync(folder)).to.deep.equal([]);
  });
});
