/** The data directory as setup and reset see it. It can be a mount point that also holds files of others. */
import { existsSync, lchownSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isDirectoryLocked } from '../../protocol/folder-lock.js';
import { fromCallback } from '../startup/join.js';
import { usageError } from '../startup/own-identity.js';
import { restoreMarkerPath } from '../startup/restore-marker.js';
import { type Identity, identityPath, readIdentity } from '../storage/identity.js';
import { realFileSystem } from '../world/real-files.js';
import type { FileOwner } from './files.js';

/** Directories with a node's state, including those that it has quarantined. */
const STATE_DIRECTORIES = /^(base|log|files|replaced)(\.(damaged|unused)-[\w-]+)*$/;
/** The other entries that a node creates. */
const OTHER_NODE_FILES =
  /^(identity\.json(\.tmp|\.deleted)?|node\.log(\.old)?|node\.\w+\.(lock|draft|lock\.draft)|room|second-cluster|\.backup-\w+)$/;
const LOST_AND_FOUND = 'lost+found';

export function readStoredIdentity(data: string): Promise<Identity | null> {
  return fromCallback<Identity | null>((done) => readIdentity(realFileSystem, data, done));
}

/** @throws ConcordError USAGE if a node is using the directory */
export async function checkStopped(data: string): Promise<void> {
  if (existsSync(data) && (await isDirectoryLocked(data, 'node')))
    throw usageError(`a node is running on ${data}: stop it, and run this again`);
}

/**
 * Checks a directory that has no identity. It can hold what a node leaves before it has any data.
 * @throws ConcordError USAGE if the node would take over files of others
 */
export function checkUnused(data: string): void {
  if (!existsSync(data)) return;
  const conflict = readdirSync(data, { withFileTypes: true }).find((entry) => {
    const { name } = entry;
    if (STATE_DIRECTORIES.test(name)) return !entry.isDirectory() || readdirSync(join(data, name)).length > 0;
    return name !== LOST_AND_FOUND && !OTHER_NODE_FILES.test(name);
  })?.name;
  if (conflict !== undefined)
    throw usageError(`${data} already contains ${conflict}: name a new or empty directory with --data`);
}

/** Gives the directory and the node's files in it to `owner`. */
export function chownData(data: string, { uid, gid }: FileOwner): void {
  const chownAll = (path: string, isDirectory: boolean) => {
    lchownSync(path, uid, gid);
    if (!isDirectory) return;
    for (const entry of readdirSync(path, { withFileTypes: true }))
      chownAll(join(path, entry.name), entry.isDirectory());
  };
  // The dot follows a symbolic link to the directory itself.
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
  return names.every((name) => isClaimed && (STATE_DIRECTORIES.test(name) || OTHER_NODE_FILES.test(name)));
}

/** Deletes the node's files, and no others, from a directory that setup has claimed or that `isNodeDirectory` accepts. */
export function clearData(data: string): void {
  if (!existsSync(data) || !isNodeDirectory(data, true)) return;
  // Without its identity, a half-deleted directory can no longer start as a member. The renamed file goes last, so that
  // the next reset still recognizes the directory.
  const deleted = deletedIdentityPath(data);
  if (existsSync(identityPath(data))) renameSync(identityPath(data), deleted);
  const others = listNodeEntries(data)
    .map(({ name }) => join(data, name))
    .filter((path) => path !== join(deleted));
  for (const path of [...others, deleted]) rmSync(path, { recursive: true, force: true });
}

function deletedIdentityPath(data: string): string {
  return `${identityPath(data)}.deleted`;
}

/** Also true for an identity that is corrupt or of another release, but not for another program's identity.json. */
function isIdentityFile(path: string): boolean {
  return existsSync(path) && /"incarnation":.*"founders":/s.test(readFileSync(path, 'latin1'));
}

function listNodeEntries(data: string) {
  return readdirSync(data, { withFileTypes: true }).filter(
    ({ name }) => STATE_DIRECTORIES.test(name) || OTHER_NODE_FILES.test(name),
  );
}
