/** Resolves the path settings of a node to absolute paths. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { findStrayPathText, quoteForPasting } from '../../../protocol/config/setting-text.js';
import { LOG_TO_STDOUT, type SettingName } from '../../../protocol/config/settings.js';

const STANDARD_OUTPUT_NAMES: ReadonlySet<string> = new Set([LOG_TO_STDOUT, '-', '/dev/stdout']);

/** Settings that release 0.2.0 resolved against the working directory, even if they came from a file. */
const LEGACY_PATH_SETTINGS: ReadonlySet<SettingName> = new Set(['data', 'cert', 'key', 'ca', 'from']);

/** A data directory that contains any of these entries holds a node's data. */
const NODE_DATA_ENTRIES = ['identity.json', 'log'];

export type ResolvedPath = { readonly path: string; readonly warning?: string } | { readonly error: string };

/** Makes a path absolute. `file` is the configuration file that contains it; undefined for a flag or variable. */
export function resolvePath(name: SettingName, path: string, file: string | undefined): ResolvedPath {
  if (name === 'log_file' && STANDARD_OUTPUT_NAMES.has(path)) return { path: LOG_TO_STDOUT };
  // The path `-` means standard input.
  if (name === 'from' && path === '-') return { path };
  const fromCwd = resolve(path);
  const strayTextProblem = findStrayPathText(path);
  if (strayTextProblem !== null) {
    if (!LEGACY_PATH_SETTINGS.has(name) || !isInUse(name, fromCwd)) return { error: strayTextProblem };
    // Release 0.2.0 took the path literally. Correcting only the setting would start an empty node.
    return {
      path: fromCwd,
      warning: `${name}: using ${JSON.stringify(fromCwd)}: ${strayTextProblem}, and move the files there`,
    };
  }
  // A pipe, as in `--config <(...)`, has no directory.
  if (file === undefined || isPipe(file)) return { path: fromCwd };
  const fromFile = resolve(dirname(file), path);
  if (fromFile === fromCwd || !LEGACY_PATH_SETTINGS.has(name) || !isInUse(name, fromCwd)) return { path: fromFile };
  const [cwdSetting, fileSetting] = [fromCwd, fromFile].map((candidate) => `${name}: ${quoteForPasting(candidate)}`);
  if (!isInUse(name, fromFile)) {
    const reason = `${path} was found in the working directory, but a relative path is resolved against the configuration file`;
    return {
      path: fromCwd,
      warning: `${file}: ${name}: ${reason}; to start from any directory, write \`${cwdSetting}\``,
    };
  }
  if (realpathSync(fromFile) === realpathSync(fromCwd)) return { path: fromFile };
  const reason = `${path} exists both in the working directory, where release 0.2.0 looked, and next to the file`;
  return { error: `${reason}; write \`${cwdSetting}\` or \`${fileSetting}\`` };
}

function isInUse(name: SettingName, path: string): boolean {
  return name === 'data' ? NODE_DATA_ENTRIES.some((entry) => existsSync(join(path, entry))) : existsSync(path);
}

function isPipe(file: string): boolean {
  return /^\/(dev\/(stdin$|fd\/)|proc\/self\/fd\/)/.test(file) || !statSync(file).isFile();
}
