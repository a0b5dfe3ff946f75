/** Tests the lookup of the process's user, which in a container can be a UID without a name. */
import { spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { currentUid, homeDirectory } from '../../../../tui/supervisor/user-directory.js';

describe('user of the current process', () => {
  it('returns the UID and the home directory', () => {
    expect(currentUid()).to.equal(process.getuid?.());
    expect(homeDirectory()).to.match(/^\//);
  });

  it('derives a data directory and a short socket path for a UID without a name', function () {
    const uid = 54_321;
    const program = fileURLToPath(new URL('../../../support/processes/user-paths.js', import.meta.url));
    const { HOME: _, ...env } = process.env;
    const options = { uid, gid: uid, env: { ...env, TMPDIR: tmpdir() }, cwd: '/', encoding: 'utf8' } as const;
    const { stdout, stderr, error } = spawnSync(process.execPath, [program], options);
    // Only root can spawn a process as another user.
    if (error !== undefined) this.skip();
    const directory = join(tmpdir(), `concord-${uid}`);
    rmSync(directory, { recursive: true, force: true });
    expect(stderr).to.equal('');
    expect(stdout).to.match(new RegExp(`^${directory}/\\w+\\.sock /.+/data/local\\n$`));
  });
});
