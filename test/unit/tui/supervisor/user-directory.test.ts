/** Tests where an installed Concord stores its data, and the migration of data out of the package directory. */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { ConcordError } from '../../../../protocol/errors.js';
import { moveClusterData } from '../../../../tui/supervisor/locate.js';
import { toPersistentDirectory } from '../../../../tui/supervisor/user-directory.js';

describe('data directory of an installed Concord', () => {
  const resolveDirectory = (configured: string, environment = {}, platform: NodeJS.Platform = 'linux') =>
    toPersistentDirectory(configured, { platform, home: '/home/ann', environment });
  const PACKAGE_DATA = '/srv/app/node_modules/concord/data/local';

  it("is in the user's data directory, following the platform's convention", () => {
    expect(resolveDirectory(PACKAGE_DATA)).to.equal('/home/ann/.local/share/concord/local');
    expect(resolveDirectory(PACKAGE_DATA, { XDG_DATA_HOME: '/data' })).to.equal('/data/concord/local');
    expect(resolveDirectory(PACKAGE_DATA, { XDG_DATA_HOME: 'relative' })).to.equal(
      '/home/ann/.local/share/concord/local',
    );
    expect(resolveDirectory(PACKAGE_DATA, {}, 'darwin')).to.equal(
      '/home/ann/Library/Application Support/concord/local',
    );
  });

  it('is the configured directory if that is outside node_modules', () => {
    expect(resolveDirectory('/home/ann/concord/data/local', { XDG_DATA_HOME: '/data' })).to.equal(
      '/home/ann/concord/data/local',
    );
  });

  describe('with existing data in the package directory', () => {
    let home = '';
    let oldDirectory = '';
    let directory = '';
    beforeEach(() => {
      home = mkdtempSync(join(tmpdir(), 'concord-move-'));
      oldDirectory = join(home, 'package');
      directory = join(home, 'share', 'concord', 'local');
      mkdirSync(join(oldDirectory, 'n1'), { recursive: true });
      writeFileSync(join(oldDirectory, 'cluster.json'), 'old');
    });
    afterEach(() => rmSync(home, { recursive: true }));

    it("moves the data to the user's data directory, and does nothing on a second call", async () => {
      await moveClusterData(oldDirectory, directory);
      await moveClusterData(oldDirectory, directory);
      expect(readFileSync(join(directory, 'cluster.json'), 'utf8')).to.equal('old');
      expect(existsSync(join(directory, 'n1'))).to.equal(true);
      expect(existsSync(oldDirectory)).to.equal(false);
    });

    it('fails to move the data, and names its old directory, if the destination already has data', async () => {
      mkdirSync(directory, { recursive: true });
      writeFileSync(join(directory, 'cluster.json'), 'new');
      let rejection: ConcordError | undefined;
      try {
        await moveClusterData(oldDirectory, directory);
      } catch (error) {
        rejection = error as ConcordError;
      }
      expect(rejection?.code).to.equal('START_FAILED');
      expect(rejection?.message).to.contain(oldDirectory).and.contain('--data');
      expect(readFileSync(join(oldDirectory, 'cluster.json'), 'utf8')).to.equal('old');
      expect(readFileSync(join(directory, 'cluster.json'), 'utf8')).to.equal('new');
    });
  });
});
