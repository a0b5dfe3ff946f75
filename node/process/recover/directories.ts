/** Validates the data directories that an operator has passed to `concord-node recover`. */
import { statSync } from 'node:fs';
import { isDirectoryLocked } from '../../../protocol/platform/directory-lock.js';
import type { FileError } from '../../environment/environment.js';
import { type Identity, readIdentity } from '../../storage/identity.js';
import { fromCallback } from '../startup/join.js';
import { usageError } from '../startup/load-identity.js';
import { readOnlyFiles } from './read-only-files.js';
import { isDataLossError } from './survivor.js';

export interface DataDirectory {
  readonly directory: string;
  readonly identity: Identity;
}

/**
 * Returns the directories that belong to a cluster member, and calls `warn` for the others.
 * @throws ConcordError USAGE if one is not a data directory or is in use, or if they belong to different clusters
 */
export async function identifyDirectories(
  directories: readonly string[],
  warn: (text: string) => void,
): Promise<DataDirectory[]> {
  const members: DataDirectory[] = [];
  for (const directory of new Set(directories)) {
    if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true)
      throw usageError(`${directory} is not a directory`);
    await requireStopped(directory);
    let identity: Identity | null;
    try {
      identity = await fromCallback<Identity | null>((done) => readIdentity(readOnlyFiles, directory, done));
    } catch (error) {
      if (!isDataLossError(error)) throw error;
      warn(`${directory} is not used, because its cluster is unknown: ${(error as Error).message}`);
      continue;
    }
    if (identity === null)
      throw usageError(`${directory} is not the data directory of a node: it has no identity.json`);
    if (identity.bootstrapped) members.push({ directory, identity });
    else warn(`${directory} is not used: its node has never been a member of a cluster`);
  }
  if (new Set(members.map(({ identity }) => identity.cluster)).size > 1) {
    const list = members.map(({ directory, identity }) => `${directory} (${identity.cluster})`).join(', ');
    throw usageError(`the directories belong to different clusters: ${list}. Name those of one cluster`);
  }
  return members;
}

/** @throws ConcordError USAGE if a running node is using the directory */
export async function requireStopped(directory: string): Promise<void> {
  const isRunning = await isDirectoryLocked(directory, 'node').catch((error: FileError) => {
    // Connecting to the lock's socket needs write permission, which a read-only copy lacks.
    if (error.code === 'EACCES' || error.code === 'EROFS') return false;
    throw error;
  });
  if (isRunning) throw usageError(`${directory} is in use by a running node: stop that node first`);
}
