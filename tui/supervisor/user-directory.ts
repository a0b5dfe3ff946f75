/** Finds the current user's ID and data directory. An installed Concord keeps its data outside node_modules. */
import { basename, isAbsolute, join, sep } from 'node:path';

export interface UserEnvironment {
  readonly platform: NodeJS.Platform;
  readonly home: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** Redirects a path inside node_modules to the user's data directory, because npm deletes a package's contents. */
export function toPersistentDirectory(configured: string, user: UserEnvironment): string {
  return isInNodeModules(configured) ? join(userDataDirectory(user), 'concord', basename(configured)) : configured;
}

function isInNodeModules(directory: string): boolean {
  return directory.split(sep).includes('node_modules');
}

/** Follows the platform's convention. The XDG specification requires ignoring a relative path. */
function userDataDirectory({ platform, home, environment }: UserEnvironment): string {
  const xdgDataHome = environment['XDG_DATA_HOME'];
  if (xdgDataHome !== undefined && isAbsolute(xdgDataHome)) return xdgDataHome;
  return platform === 'darwin' ? join(home, 'Library', 'Application Support') : join(home, '.local', 'share');
}

/** The owner of the files that this process creates. `os.userInfo` fails in a container whose user has no name. */
export function currentUid(): number | undefined {
  return process.geteuid?.();
}
