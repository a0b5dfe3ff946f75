/** Makes the tests, and the processes that they start, independent of the settings of the user who runs them. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { chooseTempRoot } from './temp-root.js';

/** Other variables stay, because npm and version managers need them to find programs, registries and proxies. */
const REMOVED_VARIABLES = [
  // The user's own cluster, node and Redis server.
  /^(CONCORD|REDIS)_/,
  // Colours, languages and the modes of the terminal libraries.
  /^(FORCE_COLOR|NO_COLOR|COLORTERM|COLUMNS|LINES|TMUX|LANGUAGE|LC_.+|INK_.+|CI|CONTINUOUS_INTEGRATION|DEV|DEBUG)$/,
  // With extra certificates, each process that the tests start would spend 0.2 s on parsing them.
  /^NODE_(OPTIONS|ENV|DEBUG|NO_WARNINGS|PENDING_DEPRECATION|DISABLE_COLORS|TLS_REJECT_UNAUTHORIZED|EXTRA_CA_CERTS)$/,
  // How the user's shell was started.
  /^(SUDO_USER|JOURNAL_STREAM|SYSTEMD_EXEC_PID)$/,
];

export function isolateEnvironment(env: NodeJS.ProcessEnv): void {
  for (const name of Object.keys(env)) if (REMOVED_VARIABLES.some((pattern) => pattern.test(name))) delete env[name];
  const tempRoot = chooseTempRoot();
  // This directory does not exist, so the CLI finds neither the user's named clusters nor their local cluster.
  const userDirectory = join(tempRoot, `concord-user-${randomUUID()}`);
  Object.assign(env, {
    TMPDIR: tempRoot,
    XDG_CONFIG_HOME: userDirectory,
    XDG_DATA_HOME: userDirectory,
    // Nodes that a test starts by hand create this directory.
    XDG_STATE_HOME: `${userDirectory}-state`,
    TERM: 'xterm-256color',
    LANG: 'C.UTF-8',
    TZ: 'UTC',
  });
}
