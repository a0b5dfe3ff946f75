/** Where an installed Concord keeps its data, and what becomes of data that stand in its package. */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { ConcordError } from '../../protocol/errors.js';
import { moveData } from '../../tui/cluster/locate.js';
import { toPersistentDirectory } from '../../tui/cluster/user-folder.js';

describe('data directory of an installed Concord', () => {
  const kept = (told: string, environment = {}, platform: NodeJS.Platform = 'linux') =>
    toPersistentDirectory(told, { platform, home: '/home/ann', environment });
  const PACKAGED = '/srv/app/node_modules/concord/data/local';

  it("is in the user's data directory, following the platform's convention", () => {
    expect(kept(PACKAGED)).to.equal('/home/ann/.local/share/concord/local');
    expect(kept(PACKAGED, { XDG_DATA_HOME: '/data' })).to.equal('/data/concord/local');
    expect(kept(PACKAGED, { XDG_DATA_HOME: 'relative' })).to.equal('/home/ann/.local/share/concord/local');
    expect(kept(PACKAGED, {}, 'darwin')).to.equal('/home/ann/Library/Application Support/concord/local');
  });

  it('is the configured directory if that is outside node_modules', () => {
    expect(kept('/home/ann/concord/data/local', { XDG_DATA_HOME: '/data' })).to.equal('/home/ann/concord/data/local');
  });

  describe('with existing data in the package directory', () => {
    let home = '';
    let old = '';
    let folder = '';
    beforeEach(() => {
      home = mkdtempSync(join(tmpdir(), 'concord-move-'));
      old = join(home, 'package');
      folder = join(home, 'share', 'concord', 'local');
      mkdirSync(join(old, 'n1'), { recursive: true });
      writeFileSync(join(old, 'cluster.json'), 'old');
    });
    afterEach(() => rmSync(home, { recursive: true }));

    it('moves the data once', async () => {
      await moveData(old, folder);
      await moveData(old, folder);
      expect(readFileSync(join(folder, 'cluster.json'), 'utf8')).to.equal('old');
      expect(existsSync(join(folder, 'n1'))).to.equal(true);
      expect(existsSync(old)).to.equal(false);
    });

    it('fails with the old location and changes nothing if the destination already has data', async () => {
      mkdirSync(folder, { recursive: true });
      writeFileSync(join(folder, 'cluster.json'), 'new');
      let refused: ConcordError | undefined;
      try {
        await moveData(old, folder);
      } catch (error) {
        refused = error as ConcordError;
      }
      expect(refused?.code).to.equal('START_FAILED');
      expect(refused?.message).to.contain(old).and.contain('--data');
      expect(readFileSync(join(old, 'cluster.json'), 'utf8')).to.equal('old');
      expect(readFileSync(join(folder, 'cluster.json'), 'utf8')).to.equal('new');
    });
  });
});
