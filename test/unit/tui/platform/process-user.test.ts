/** Tests the lookup of the process's user, which in a container can be a UID without a name. */
import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { homeDirectory } from '../../../../tui/platform/home-directory.js';
import { currentUid } from '../../../../tui/supervisor/user-directory.js';
import { itIf } from '../../../support/conditional-tests.js';

describe('user of the current process', () => {
  it('returns the UID and the home directory', () => {
    expect(currentUid()).to.equal(process.getuid?.());
    expect(homeDirectory()).to.match(/^\//);
  });

  // Only root can spawn a process as another user.
  itIf(
    { root: process.getuid?.() === 0 },
    'derives a data directory and a short socket path for a UID without a name',
    () => {
      const uid = 54_321;
      const program = fileURLToPath(new URL('../../../support/processes/user-paths.js', import.meta.url));
      const { HOME: _, ...env } = process.env;
      const options = { uid, gid: uid, env: { ...env, TMPDIR: tmpdir() }, cwd: '/', encoding: 'utf8' } as const;
      const { stdout, stderr } = spawnSync(process.execPath, [program], options);
      const directory = join(tmpdir(), `concord-${uid}`);
      rmSync(directory, { recursive: true, force: true });
      expect(stderr).to.equal('');
      expect(stdout).to.match(new RegExp(`^${directory}/\\w+\\.sock /.+/data/local\\n$`));
    },
  );
});
