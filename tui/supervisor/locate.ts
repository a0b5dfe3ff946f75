/** Locates a local cluster's configuration and data. */
import { existsSync, renameSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { ConcordError } from '../../protocol/errors.js';
import { createDirectory, syncDirectory } from '../../protocol/platform/durable-directory.js';
import { homeDirectory } from '../platform/home-directory.js';
import { CLUSTER_FILE } from './node-registry.js';
import { findLiveLockHolder } from './supervisor-lock.js';
import { toPersistentDirectory } from './user-directory.js';

const DEFAULT_CONFIG = 'configs/local.yaml';

/** Returns the absolute path of the given configuration file, or of the bundled one if `override` is null. */
export function resolveConfigFile(override: string | null): string {
  if (override !== null) return resolve(override);
  let directory = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(resolve(directory, DEFAULT_CONFIG)) && dirname(directory) !== directory)
    directory = dirname(directory);
  return resolve(directory, DEFAULT_CONFIG);
}

/** Returns `override` or the configured directory, redirected out of node_modules. @throws ConcordError BAD_CONFIG */
export async function resolveDataDirectory(file: string, override: string | null): Promise<string> {
  if (override !== null) return resolve(override);
  return toPersistentDirectory(await readConfiguredDirectory(file), {
    platform: process.platform,
    home: homeDirectory(),
    environment: process.env,
  });
}

/** @throws ConcordError BAD_CONFIG */
export async function readConfiguredDirectory(file: string): Promise<string> {
  // yaml and zod take 60 ms to load, which a command for a remote or temporary cluster must not pay.
  const { readConfig } = await import('./config.js');
  return readConfig(file).data;
}

/** Moves a cluster out of the npm package, because a reinstall would delete it. @throws ConcordError START_FAILED */
export async function moveClusterData(old: string, directory: string): Promise<void> {
  if (old === directory || !existsSync(join(old, CLUSTER_FILE))) return;
  const holder = await findLiveLockHolder(old);
  if (holder !== null) throw moveError(old, `is in use: stop process ${holder.pid}, then try again`);
  try {
    createDirectory(dirname(directory));
    renameSync(old, directory);
    syncDirectory(dirname(directory));
  } catch (error) {
    // Another CLI process has already moved the data.
    if (!existsSync(old)) return;
    const reason = error instanceof Error ? error.message : error;
    throw moveError(old, `could not be moved (${reason}): move it yourself, and pass the new directory with --data`);
  }
}

function moveError(old: string, problem: string): ConcordError {
  const message = `The cluster data in ${old} would be deleted when Concord is next installed, so it must be moved. The directory ${problem}.`;
  return new ConcordError('START_FAILED', message, { details: { folder: old } });
}
