/** Tests the lookup of the process's user, which in a container can be a UID without a name. */
import { spawnSync } from 'node:child_process';
import { chownSync, copyFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { homeDirectory } from '../../../../tui/platform/home-directory.js';
import { resolveConfigFile } from '../../../../tui/supervisor/locate.js';
import { currentUid } from '../../../../tui/supervisor/user-directory.js';
import { itIf } from '../../../support/conditional-tests.js';

const NAMELESS_UID = 54_321;

/** Only root can, and not even root in a user namespace that lacks the UID. */
const canSwitchUser = () => spawnSync('/bin/sh', ['-c', ':'], { uid: NAMELESS_UID, cwd: '/' }).status === 0;

describe('user of the current process', () => {
  it('returns the UID and the home directory', () => {
    expect(currentUid()).to.equal(process.getuid?.());
    expect(homeDirectory()).to.match(/^\//);
  });

  itIf({ root: canSwitchUser() }, 'derives a data directory and a short socket path for a UID without a name', () => {
    // The other user may have no access to TMPDIR.
    const directory = mkdtempSync('/tmp/concord-uid-');
    try {
      const configFile = join(directory, 'configs/local.yaml');
      mkdirSync(join(directory, 'configs'));
      copyFileSync(resolveConfigFile(null), configFile);
      for (const path of [directory, configFile]) chownSync(path, NAMELESS_UID, -1);
      const program = fileURLToPath(new URL('../../../support/processes/user-paths.js', import.meta.url));
      const options = { env: { ...process.env, HOME: undefined, TMPDIR: directory }, encoding: 'utf8' } as const;
      const { stdout, stderr } = spawnSync(process.execPath, [program, `${NAMELESS_UID}`, configFile], options);
      expect(stderr).to.equal('');
      expect(stdout).to.match(
        new RegExp(`^${directory}/concord-${NAMELESS_UID}/\\w+\\.sock ${directory}/data/local\\n$`),
      );
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
