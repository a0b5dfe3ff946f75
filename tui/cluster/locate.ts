/** Where a cluster's configuration and data are, found without the cost of a YAML parser at every start of a terminal. */
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { createDirectory, syncDirectory } from '../../protocol/durable-folder.js';
import { ConcordError } from '../../protocol/errors.js';
import { tryOr } from '../control-flow.js';
import { CLUSTER_FILE } from './known-nodes.js';
import { findLiveLockHolder } from './lock.js';
import { homeDirectory, toPersistentDirectory } from './user-folder.js';

/** The configuration that is used when none is named. */
const DEFAULT_CONFIG = 'configs/local.yaml';

/** Absolute path of the configuration `named` (relative to the current folder), or of the one that comes with Concord. */
export function resolveConfigFile(override: string | null): string {
  if (override !== null) return resolve(override);
  let directory = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(resolve(directory, DEFAULT_CONFIG)) && dirname(directory) !== directory)
    directory = dirname(directory);
  return resolve(directory, DEFAULT_CONFIG);
}

/** The data folder of a cluster: `named`, else where it keeps what its configuration says. @throws ConcordError BAD_CONFIG */
export async function resolveDataDirectory(file: string, override: string | null): Promise<string> {
  if (override !== null) return resolve(override);
  return toPersistentDirectory(await readConfiguredDirectory(file), {
    platform: process.platform,
    home: homeDirectory(),
    environment: process.env,
  });
}

/** The data folder as the configuration says it. @throws ConcordError BAD_CONFIG */
export async function readConfiguredDirectory(file: string): Promise<string> {
  const plain = scanDataDirectory(file);
  if (plain !== null) return plain;
  // yaml and zod take 60 ms to load: only for a file whose data folder cannot be read off.
  const { readConfig } = await import('./config.js');
  return readConfig(file).data;
}

/**
 * The folder, when exactly one line of the file starts with `data:` and holds nothing but a plain path (with a slash: no
 * other YAML value looks like that) and a comment.
 * In any valid configuration that line is the option: YAML lets nothing else of a mapping start in the first column.
 */
function scanDataDirectory(file: string): string | null {
  const text = tryOr(() => readFileSync(file, 'utf8'), '');
  const lines = text.match(/^["']?data["']?\s*:.*$/gm) ?? [];
  const path = /^data: +([A-Za-z0-9_.-]*\/[A-Za-z0-9_./-]*)\s*(?: #.*)?$/.exec(lines[0] ?? '')?.[1];
  return lines.length === 1 && path !== undefined ? resolve(dirname(file), path) : null;
}

/**
 * Moves the cluster in `old`, if there is one, to `folder`: the next installation deletes data inside the package.
 * @throws ConcordError START_FAILED with the location of the data
 */
export async function moveData(old: string, directory: string): Promise<void> {
  if (old === directory || !existsSync(join(old, CLUSTER_FILE))) return;
  const holder = await findLiveLockHolder(old);
  if (holder !== null) throw moveError(old, `is in use: stop process ${holder.pid}, then try again`);
  try {
    createDirectory(dirname(directory));
    renameSync(old, directory);
    syncDirectory(dirname(directory));
  } catch (error) {
    // Another terminal was faster.
    if (!existsSync(old)) return;
    const reason = error instanceof Error ? error.message : error;
    throw moveError(old, `could not be moved (${reason}): move it yourself, and pass the new directory with --data`);
  }
}

function moveError(old: string, problem: string): ConcordError {
  const message = `The cluster data in ${old} would be deleted when Concord is next installed, so it must be moved. The directory ${problem}.`;
  return new ConcordError('START_FAILED', message, { details: { folder: old } });
}
