/** The user's home directory, and paths that name it with `~`. */
import { homedir } from 'node:os';
import { tryOr } from './control-flow.js';

/** The home directory. `os.homedir` fails in a container whose user has none; Docker uses `/` then. */
export function homeDirectory(): string {
  return tryOr(homedir, '/');
}

/** Expands `~` and a leading `~/`. Like a shell, it does not normalize the rest, whose `..` can follow a symlink. */
export function expandHome(path: string): string {
  if (path === '~') return homeDirectory();
  return path.startsWith('~/') ? homeDirectory().replace(/\/$/, '') + path.slice(1) : path;
}
