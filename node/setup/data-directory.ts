/** The data directory as setup and reset see it. It can be a mount point that also holds files of others. */
import { existsSync, lchownSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { isFolderLocked } from '../../protocol/folder-lock.js';
import { called } from '../startup/join.js';
import { type Identity, identityPath, readIdentity } from '../storage/identity.js';
import { realFiles } from '../world/real-files.js';
import type { Owner } from './files.js';

/** Directories with a node's state, including those that it has quarantined. */
const STATE = /^(base|log|files|replaced)(\.(damaged|unused)-[\w-]+)*$/;
/** The other entries that a node creates. */
const OTHER =
  /^(identity\.json(\.tmp)?|node\.log(\.old)?|node\.\w+\.(lock|draft|lock\.draft)|room|second-cluster|\.backup-\w+)$/;

export function readStoredIdentity(data: string): Promise<Identity | null> {
  return called<Identity | null>((done) => readIdentity(realFiles, data, done));
}

/** @throws ConcordError USAGE if a node is using the directory */
export async function checkStopped(data: string): Promise<void> {
  if (existsSync(data) && (await isFolderLocked(data, 'node')))
    throw new ConcordError('USAGE', `a node is running on ${data}: stop it, and run this again`);
}

/**
 * Checks a directory that has no identity. `uid` is its future owner, or undefined if that user does not exist yet.
 * @throws ConcordError USAGE if the node would take over files of others
 */
export function checkUnused(data: string, uid: number | undefined): void {
  if (!existsSync(data)) return;
  const names = readdirSync(data).filter((name) => name !== 'lost+found' && !OTHER.test(name));
  const conflict = statSync(data).uid === uid ? names.find((name) => STATE.test(name)) : names[0];
  if (conflict !== undefined)
    throw new ConcordError('USAGE', `${data} already contains ${conflict}: name a new or empty directory with --data`);
}

/** Gives the directory and the node's files in it to `owner`. */
export function chownData(data: string, { uid, gid }: Owner): void {
  const chownAll = (path: string, isDirectory: boolean) => {
    lchownSync(path, uid, gid);
    if (!isDirectory) return;
    for (const entry of readdirSync(path, { withFileTypes: true }))
      chownAll(join(path, entry.name), entry.isDirectory());
  };
  // The dot follows a symbolic link to the directory itself.
  lchownSync(`${data}/.`, uid, gid);
  for (const entry of ownEntries(data)) chownAll(join(data, entry.name), entry.isDirectory());
}

/** Deletes the node's files, and no others. */
export function clearData(data: string): void {
  if (!existsSync(data)) return;
  // Without its identity, a half-deleted directory can no longer start as a member.
  rmSync(identityPath(data), { force: true });
  for (const { name } of ownEntries(data)) rmSync(join(data, name), { recursive: true, force: true });
}

function ownEntries(data: string) {
  return readdirSync(data, { withFileTypes: true }).filter(({ name }) => STATE.test(name) || OTHER.test(name));
}
