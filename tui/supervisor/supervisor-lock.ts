/** Identifies the supervisor that has locked a data directory, from the highest-numbered `keeper.N.lock` file. */
import { readFileSync, readlinkSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { ConcordError } from '../../protocol/errors.js';
import {
  isDirectoryLocked,
  listLockNumbers,
  lockDirectory,
  lockFilePath,
  newestLockNumber,
} from '../../protocol/platform/directory-lock.js';
import { isRunningWithArgs } from './processes.js';

const DIRECTORY_LOCK_NAME = 'cluster';
const RECORD_NAME = 'keeper';

export interface SupervisorRecord {
  readonly pid: number;
  /** Path of the socket on which the supervisor listens, or is about to. */
  readonly socket: string;
  /** The path of the data directory with which the supervisor was started. */
  readonly folder: string;
  /** The Linux namespaces in which the supervisor's pid and its nodes' addresses are valid. */
  readonly place: string;
}

/** Returns the command-line arguments that identify a process as the supervisor of a directory. */
export function supervisorArgs(directory: string): readonly [string, string] {
  return ['--keeper-of', directory];
}

export async function findLiveLockHolder(directory: string): Promise<SupervisorRecord | null> {
  const holder = readNewestRecord(directory);
  if (holder === null) return null;
  const isAlive =
    holder.place === readNamespaces() ? isRunningHere(holder) : await isDirectoryLocked(directory, DIRECTORY_LOCK_NAME);
  return isAlive ? holder : null;
}

/** True if the supervisor is another running process in this process's namespaces. */
function isRunningHere({ pid, place, folder }: SupervisorRecord): boolean {
  return place === readNamespaces() && pid !== process.pid && isRunningWithArgs(pid, supervisorArgs(folder));
}

/** Finds the live supervisor. @throws ConcordError START_FAILED if it runs in another container or via another path */
export async function findUsableHolder(directory: string): Promise<SupervisorRecord | null> {
  const holder = await findLiveLockHolder(directory);
  if (holder === null || (holder.place === readNamespaces() && holder.folder === directory)) return holder;
  const where = holder.place === readNamespaces() ? `through another path, ${holder.folder}` : 'in another container';
  const advice =
    'Use that cluster or run `concord down` in the shell where it was started, or choose another data directory with --data.';
  throw new ConcordError('START_FAILED', `${directory} is in use by a cluster that was started ${where}. ${advice}`);
}

export async function hasDeadSupervisor(directory: string): Promise<boolean> {
  if (newestLockNumber(directory, RECORD_NAME) === 0 || (await findLiveLockHolder(directory)) !== null) return false;
  // A starting supervisor holds the directory lock before its record is complete.
  return !(await isDirectoryLocked(directory, DIRECTORY_LOCK_NAME));
}

/** Locks the directory until this process exits. Resolves to false if another supervisor holds the lock. */
export async function acquireSupervisorLock(directory: string, socket: string): Promise<boolean> {
  if (!(await lockDirectory(directory, DIRECTORY_LOCK_NAME))) return false;
  // The directory lock is now this process's own, so it no longer shows that a supervisor in another container is alive.
  const previous = readNewestRecord(directory);
  if (previous !== null && isRunningHere(previous)) return false;
  const holder: SupervisorRecord = { pid: process.pid, socket, folder: directory, place: readNamespaces() };
  const newest = newestLockNumber(directory, RECORD_NAME);
  const file = lockFilePath(directory, RECORD_NAME, newest + 1);
  // Overwriting the old file needs no free space. A cluster must start on a full disk so that data can be deleted.
  if (newest > 0) renameSync(lockFilePath(directory, RECORD_NAME, newest), file);
  const text = JSON.stringify(holder);
  writeFileSync(file, text, { flag: newest > 0 ? 'r+' : 'w' });
  truncateSync(file, Buffer.byteLength(text));
  for (const old of listLockNumbers(directory, RECORD_NAME))
    if (old <= newest) rmSync(lockFilePath(directory, RECORD_NAME, old), { force: true });
  return true;
}

function readNewestRecord(directory: string): SupervisorRecord | null {
  for (;;) {
    const number = newestLockNumber(directory, RECORD_NAME);
    if (number === 0) return null;
    try {
      return parseRecord(readFileSync(lockFilePath(directory, RECORD_NAME, number), 'utf8'), directory);
    } catch (error) {
      // The supervisor that wrote the next lock file has removed this one, so retry.
      if (!(error instanceof Error && 'code' in error && error.code === 'ENOENT')) throw error;
    }
  }
}

/** Returns null if the file is incomplete or invalid. Release 0.1.0 wrote only `pid` and `socket`. */
function parseRecord(text: string, defaultDirectory: string): SupervisorRecord | null {
  try {
    const { pid, socket, folder = defaultDirectory, place = readNamespaces() } = JSON.parse(text);
    const areStrings = [socket, folder, place].every((field) => typeof field === 'string');
    return Number.isInteger(pid) && pid > 0 && areStrings ? { pid, socket, folder, place } : null;
  } catch {
    return null;
  }
}

/** Identifies this process's pid and network namespaces. Pids and ports mean nothing in another container. */
function readNamespaces(): string {
  if (process.platform !== 'linux') return '';
  return ['pid', 'net'].map((kind) => readlinkSync(`/proc/self/ns/${kind}`)).join(' ');
}
