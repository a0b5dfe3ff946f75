/** Checks and clears the data directory for setup and reset. It can be a mount point that also holds other files. */

import { existsSync, lchownSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isDirectoryLocked } from '../../../protocol/platform/directory-lock.js';
import { syncDirectoryIfSupported } from '../../../protocol/platform/durable-directory.js';
import { realFileSystem } from '../../environment/real-file-system.js';
import { type Identity, identityPath, readIdentity } from '../../storage/identity.js';
import { classifyNodeFile } from '../../storage/node-files.js';
import { fromCallback } from '../startup/join.js';
import { usageError } from '../startup/load-identity.js';
import { restoreMarkerPath } from '../startup/restore-marker.js';
import type { FileOwner } from './config-files.js';

const LOST_AND_FOUND = 'lost+found';

export function readStoredIdentity(data: string): Promise<Identity | null> {
  return fromCallback<Identity | null>((done) => readIdentity(realFileSystem, data, done));
}

/** @throws ConcordError USAGE if a node is using the directory */
export async function checkNodeStopped(data: string): Promise<void> {
  if (existsSync(data) && (await isDirectoryLocked(data, 'node')))
    throw usageError(`a node is running on ${data}: stop it, and run this again`);
}

/**
 * Checks a directory that has no identity file. It can hold the files that a node creates before it has any data.
 * @throws ConcordError USAGE if the node would take over unrelated files
 */
export function checkDirectoryUnused(data: string): void {
  if (!existsSync(data)) return;
  const conflict = readdirSync(data, { withFileTypes: true }).find((entry) => {
    const { name } = entry;
    const kind = classifyNodeFile(name);
    if (kind === 'state') return !entry.isDirectory() || readdirSync(join(data, name)).length > 0;
    return name !== LOST_AND_FOUND && kind === null;
  })?.name;
  if (conflict !== undefined)
    throw usageError(`${data} already contains ${conflict}: name a new or empty directory with --data`);
}

export function chownNodeFiles(data: string, { uid, gid }: FileOwner): void {
  const chownAll = (path: string, isDirectory: boolean) => {
    lchownSync(path, uid, gid);
    if (!isDirectory) return;
    for (const entry of readdirSync(path, { withFileTypes: true }))
      chownAll(join(path, entry.name), entry.isDirectory());
  };
  // The trailing dot makes `lchownSync` follow a symbolic link to the directory itself.
  lchownSync(`${data}/.`, uid, gid);
  for (const entry of listNodeEntries(data)) chownAll(join(data, entry.name), entry.isDirectory());
}

/**
 * True if the directory is provably a node's, or has nothing to delete. Names such as `log` and `files` prove nothing,
 * unless setup found this directory empty (`isClaimed`) and it has no other entries.
 */
export function isNodeDirectory(data: string, isClaimed: boolean): boolean {
  if (!existsSync(data)) return true;
  if ([identityPath(data), deletedIdentityPath(data)].some(isIdentityFile)) return true;
  if (existsSync(restoreMarkerPath(data))) return true;
  const names = readdirSync(data).filter((name) => name !== LOST_AND_FOUND);
  return names.every((name) => isClaimed && classifyNodeFile(name) !== null);
}

/** Deletes only the node's files. Setup must have claimed the directory, or `isNodeDirectory` must accept it. */
export function deleteNodeFiles(data: string): void {
  if (!existsSync(data) || !isNodeDirectory(data, true)) return;
  // Rename the identity file first, so that a half-deleted directory cannot start as a member. Delete it last, so that
  // the next reset still recognizes the directory.
  const deleted = deletedIdentityPath(data);
  if (existsSync(identityPath(data))) renameSync(identityPath(data), deleted);
  syncDirectoryIfSupported(data);
  const others = listNodeEntries(data)
    .map(({ name }) => join(data, name))
    .filter((path) => path !== join(deleted));
  for (const path of [...others, deleted]) rmSync(path, { recursive: true, force: true });
}

/** Returns the total size of the files directly in a directory. Any that cannot be read count as empty. */
export function sumFileSizes(directory: string): number {
  const orZero = (measure: () => number) => {
    try {
      return measure();
    } catch {
      return 0;
    }
  };
  const sizeOf = (name: string) => orZero(() => statSync(join(directory, name)).size);
  return orZero(() => readdirSync(directory).reduce((total, name) => total + sizeOf(name), 0));
}

function deletedIdentityPath(data: string): string {
  return `${identityPath(data)}.deleted`;
}

/** True if the file is a node's identity file, even a corrupt one or one from another release. */
function isIdentityFile(path: string): boolean {
  return existsSync(path) && /"incarnation":.*"founders":/s.test(readFileSync(path, 'latin1'));
}

function listNodeEntries(data: string) {
  return readdirSync(data, { withFileTypes: true }).filter(({ name }) => classifyNodeFile(name) !== null);
}
