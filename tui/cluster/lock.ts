/**
 * Which keeper has a data folder. The lock itself is protocol/folder-lock.ts; who took it stands in `keeper.7.lock`, the newest of which
 * counts, in words by which its process is known where it runs.
 */
import { readdirSync, readFileSync, readlinkSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { isDirectoryLocked, lockDirectory } from '../../protocol/folder-lock.js';
import { isRunning } from './processes.js';

/** The name of the lock among those of a folder. */
const LOCK = 'cluster';

/** A keeper that owns a folder. */
export interface Holder {
  readonly pid: number;
  /** Path of the socket that it listens on, or will in a moment. */
  readonly socket: string;
  /** The folder as it was started with. */
  readonly folder: string;
  /** Where its pid and the addresses of its nodes mean something. */
  readonly place: string;
}

/** The words in its command line by which a process is known to be a keeper of the folder. */
export function keeperWords(folder: string): readonly [string, string] {
  return ['--keeper-of', folder];
}

/** The living keeper of a folder, or null. */
export async function holderOf(folder: string): Promise<Holder | null> {
  const holder = newestHolder(folder);
  if (holder === null || holder.pid === process.pid) return null;
  const lives =
    holder.place === ownPlace()
      ? isRunning(holder.pid, keeperWords(holder.folder))
      : await isDirectoryLocked(folder, LOCK);
  return lives ? holder : null;
}

/** The keeper of a folder that this process can work with, or null when there is none. @throws ConcordError START_FAILED */
export async function keeperOf(folder: string): Promise<Holder | null> {
  const holder = await holderOf(folder);
  if (holder === null || (holder.place === ownPlace() && holder.folder === folder)) return holder;
  const where = holder.place === ownPlace() ? `through another path, ${holder.folder}` : 'in another container';
  const advice =
    'Use that cluster or run "concord down" where it was started, or choose another data directory with --data.';
  throw new ConcordError('START_FAILED', `${folder} is in use by a cluster that was started ${where}. ${advice}`);
}

/** True when a keeper had this folder and is dead. */
export async function hasDeadKeeper(folder: string): Promise<boolean> {
  return newestNumber(folder) > 0 && (await holderOf(folder)) === null;
}

/** Takes the folder for this process, to its end. False when another keeper has it. */
export async function takeLock(folder: string, socket: string): Promise<boolean> {
  if (!(await lockDirectory(folder, LOCK)) || (await holderOf(folder)) !== null) return false;
  const holder: Holder = { pid: process.pid, socket, folder, place: ownPlace() };
  const newest = newestNumber(folder);
  const file = lockFile(folder, newest + 1);
  // Written over, it needs no room: on a full disk a cluster has to start, for somebody to take something out.
  if (newest > 0) renameSync(lockFile(folder, newest), file);
  const text = JSON.stringify(holder);
  writeFileSync(file, text, { flag: newest > 0 ? 'r+' : 'w' });
  truncateSync(file, Buffer.byteLength(text));
  for (const old of numbers(folder)) if (old <= newest) rmSync(lockFile(folder, old), { force: true });
  return true;
}

function newestHolder(folder: string): Holder | null {
  for (;;) {
    const number = newestNumber(folder);
    if (number === 0) return null;
    try {
      return parsed(readFileSync(lockFile(folder, number), 'utf8'), folder);
    } catch (error) {
      // Removed by the keeper that wrote the next number: look again.
      if (!(error instanceof Error && 'code' in error && error.code === 'ENOENT')) throw error;
    }
  }
}

/** null when it is not written to its end, or makes no sense. Version 0.1.0 wrote neither folder nor place. */
function parsed(text: string, of: string): Holder | null {
  try {
    const { pid, socket, folder = of, place = ownPlace() } = JSON.parse(text);
    const strings = [socket, folder, place].every((word) => typeof word === 'string');
    return Number.isInteger(pid) && pid > 0 && strings ? { pid, socket, folder, place } : null;
  } catch {
    return null;
  }
}

/** The namespaces of this process: those of a container, of which the others know neither pids nor ports. */
function ownPlace(): string {
  if (process.platform !== 'linux') return '';
  return ['pid', 'net'].map((kind) => readlinkSync(`/proc/self/ns/${kind}`)).join(' ');
}

function newestNumber(folder: string): number {
  return Math.max(0, ...numbers(folder));
}

function numbers(folder: string): number[] {
  const names = readdirSync(folder);
  return names.map((name) => Number(/^keeper\.(\d{1,9})\.lock$/.exec(name)?.[1] ?? 0)).filter((number) => number > 0);
}

function lockFile(folder: string, number: number): string {
  return join(folder, `keeper.${number}.lock`);
}
