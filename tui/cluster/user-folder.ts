/** The current user, and the directory outside npm's reach in which an installed Concord stores that user's data. */
import { homedir } from 'node:os';
import { basename, isAbsolute, join, sep } from 'node:path';
import { tryOr } from '../control-flow.js';

/** What tells a user's data folder. */
export interface User {
  readonly platform: NodeJS.Platform;
  readonly home: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** The folder that `told` stands for: itself, but outside of packages, for npm deletes those with all that is in them. */
export function keptFolder(told: string, user: User): string {
  return isPackaged(told) ? join(userDataFolder(user), 'concord', basename(told)) : told;
}

/** True when npm put the folder there, or what it stands in. */
function isPackaged(folder: string): boolean {
  return folder.split(sep).includes('node_modules');
}

/** By the customs of the system. XDG has relative paths ignored. */
function userDataFolder({ platform, home, environment }: User): string {
  const named = environment['XDG_DATA_HOME'];
  if (named !== undefined && isAbsolute(named)) return named;
  return platform === 'darwin' ? join(home, 'Library', 'Application Support') : join(home, '.local', 'share');
}

/** The owner of the files that this process creates. `os.userInfo` fails in a container whose user has no name. */
export function ownUid(): number | undefined {
  return process.geteuid?.();
}

/** The home directory. `os.homedir` fails in a container whose user has none; Docker uses `/` then. */
export function ownHome(): string {
  return tryOr(homedir, '/');
}
