/**
 * Which keeper has a data folder. The lock itself is protocol/folder-lock.ts; who took it stands in `keeper.7.lock`, the newest of which
 * counts, in words by which its process is known where it runs.
 */
import { readdirSync, readFileSync, readlinkSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { isDirectoryLocked, lockDirectory } from '../../protocol/folder-lock.js';
import { isRunningWithArgs } from './processes.js';

/** The name of the lock among those of a folder. */
const LOCK_NAME = 'cluster';

/** A keeper that owns a folder. */
export interface SupervisorRecord {
  readonly pid: number;
  /** Path of the socket that it listens on, or will in a moment. */
  readonly socket: string;
  /** The folder as it was started with. */
  readonly folder: string;
  /** Where its pid and the addresses of its nodes mean something. */
  readonly place: string;
}

/** The words in its command line by which a process is known to be a keeper of the folder. */
export function supervisorArgs(directory: string): readonly [string, string] {
  return ['--keeper-of', directory];
}

/** The living keeper of a folder, or null. */
export async function findLiveLockHolder(directory: string): Promise<SupervisorRecord | null> {
  const holder = readNewestRecord(directory);
  if (holder === null || holder.pid === process.pid) return null;
  const isAlive =
    holder.place === readNamespaces()
      ? isRunningWithArgs(holder.pid, supervisorArgs(holder.folder))
      : await isDirectoryLocked(directory, LOCK_NAME);
  return isAlive ? holder : null;
}

/** The keeper of a folder that this process can work with, or null when there is none. @throws ConcordError START_FAILED */
export async function findUsableHolder(directory: string): Promise<SupervisorRecord | null> {
  const holder = await findLiveLockHolder(directory);
  if (holder === null || (holder.place === readNamespaces() && holder.folder === directory)) return holder;
  const where = holder.place === readNamespaces() ? `through another path, ${holder.folder}` : 'in another container';
  const advice =
    'Use that cluster or run "concord down" where it was started, or choose another data directory with --data.';
  throw new ConcordError('START_FAILED', `${directory} is in use by a cluster that was started ${where}. ${advice}`);
}

/** True when a keeper had this folder and is dead. */
export async function hasDeadSupervisor(directory: string): Promise<boolean> {
  return newestLockNumber(directory) > 0 && (await findLiveLockHolder(directory)) === null;
}

/** Takes the folder for this process, to its end. False when another keeper has it. */
export async function acquireSupervisorLock(folder: string, socket: string): Promise<boolean> {
  if (!(await lockDirectory(folder, LOCK_NAME)) || (await findLiveLockHolder(folder)) !== null) return false;
  const holder: SupervisorRecord = { pid: process.pid, socket, folder, place: readNamespaces() };
  const newest = newestLockNumber(folder);
  const file = lockFile(folder, newest + 1);
  // Written over, it needs no room: on a full disk a cluster has to start, for somebody to take something out.
  if (newest > 0) renameSync(lockFile(folder, newest), file);
  const text = JSON.stringify(holder);
  writeFileSync(file, text, { flag: newest > 0 ? 'r+' : 'w' });
  truncateSync(file, Buffer.byteLength(text));
  for (const old of listLockNumbers(folder)) if (old <= newest) rmSync(lockFile(folder, old), { force: true });
  return true;
}

function readNewestRecord(directory: string): SupervisorRecord | null {
  for (;;) {
    const number = newestLockNumber(directory);
    if (number === 0) return null;
    try {
      return parseRecord(readFileSync(lockFile(directory, number), 'utf8'), directory);
    } catch (error) {
      // Removed by the keeper that wrote the next number: look again.
      if (!(error instanceof Error && 'code' in error && error.code === 'ENOENT')) throw error;
    }
  }
}

/** null when it is not written to its end, or makes no sense. Version 0.1.0 wrote neither folder nor place. */
function parseRecord(text: string, defaultDirectory: string): SupervisorRecord | null {
  try {
    const { pid, socket, folder = defaultDirectory, place = readNamespaces() } = JSON.parse(text);
    const areStrings = [socket, folder, place].every((field) => typeof field === 'string');
    return Number.isInteger(pid) && pid > 0 && areStrings ? { pid, socket, folder, place } : null;
  } catch {
    return null;
  }
}

/** The namespaces of this process: those of a container, of which the others know neither pids nor ports. */
function readNamespaces(): string {
  if (process.platform !== 'linux') return '';
  return ['pid', 'net'].map((kind) => readlinkSync(`/proc/self/ns/${kind}`)).join(' ');
}

function newestLockNumber(directory: string): number {
  return Math.max(0, ...listLockNumbers(directory));
}

function listLockNumbers(directory: string): number[] {
  const names = readdirSync(directory);
  return names.map((name) => Number(/^keeper\.(\d{1,9})\.lock$/.exec(name)?.[1] ?? 0)).filter((number) => number > 0);
}

function lockFile(directory: string, number: number): string {
  return join(directory, `keeper.${number}.lock`);
}
