/** Identifies processes by command line, because pids are reused, and stops the orphans of a dead supervisor. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pollUntil, tryOr } from '../platform/control-flow.js';
import { parseProcStat } from '../platform/procfs.js';
import { SUPERVISOR_FILES } from './node-registry.js';

const POLL_INTERVAL_MS = 10;

/**
 * Returns the arguments of a process, or null if it does not exist or is a zombie. The list is empty while the process
 * exits: its memory is gone by then, but its files and ports may still be open.
 */
export function readCommandLine(pid: number): readonly string[] | null {
  if (process.platform !== 'linux') return readCommandLineFromPs(pid);
  try {
    const args = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    args.pop();
    if (args.length > 0) return args;
    const isZombie = 'ZX'.includes(parseProcStat(readFileSync(`/proc/${pid}/stat`, 'utf8')).state);
    // A zombie keeps its files open until its other threads have exited.
    return isZombie && readdirSync(`/proc/${pid}/task`).length <= 1 ? null : [];
  } catch {
    return null;
  }
}

/** True if the command line of the process contains `args` as consecutive arguments. */
export function isRunningWithArgs(pid: number, args: readonly string[]): boolean {
  const command = readCommandLine(pid);
  const expected = process.platform === 'linux' ? args : splitAtSpaces(args.join(' '));
  return command?.some((_, start) => expected.every((arg, i) => command[start + i] === arg)) ?? false;
}

/** True if a signal such as SIGSTOP has suspended the process. */
export function isSuspended(pid: number): boolean {
  const readState = () =>
    process.platform === 'linux'
      ? parseProcStat(readFileSync(`/proc/${pid}/stat`, 'utf8')).state
      : execFileSync('ps', ['-p', String(pid), '-o', 'stat='], { encoding: 'utf8' }).trim();
  return tryOr(readState, '').startsWith('T');
}

/** Sends SIGTERM and SIGCONT, then SIGKILL after `grace_ms`, if the pid still has `args`. Waits for the exit. */
export async function stopProcess(pid: number, args: readonly string[], grace_ms: number): Promise<void> {
  // The process can exit between the check and the signal.
  const signal = (name: NodeJS.Signals) => tryOr(() => process.kill(pid, name), false);
  if (isRunningWithArgs(pid, args)) {
    signal('SIGTERM');
    signal('SIGCONT');
  }
  if (await waitForExit(pid, args, grace_ms)) return;
  if (isRunningWithArgs(pid, args)) signal('SIGKILL');
  await waitForExit(pid, args, grace_ms);
}

/** Resolves to true once the process has exited and closed its files, or to false after `limit_ms`. */
function waitForExit(pid: number, args: readonly string[], limit_ms: number): Promise<boolean> {
  return pollUntil(
    () => !isRunningWithArgs(pid, args) && readCommandLine(pid)?.length !== 0,
    limit_ms,
    POLL_INTERVAL_MS,
  );
}

/** For systems without /proc. `ps` loses argument boundaries, so the result is split at every space. */
function readCommandLineFromPs(pid: number): readonly string[] | null {
  try {
    // In a locale other than UTF-8, `ps` on macOS prints escape codes for non-ASCII characters.
    const env = { ...process.env, LC_ALL: 'en_US.UTF-8' };
    const output = execFileSync('ps', ['-p', String(pid), '-o', 'stat=,command='], { encoding: 'utf8', env }).trim();
    const [state = 'Z', ...args] = splitAtSpaces(output);
    if (state.startsWith('Z')) return null;
    return state.includes('E') ? [] : args;
  } catch {
    return null;
  }
}

function splitAtSpaces(text: string): string[] {
  return text.split(/\s+/);
}

/** A node process that a dead supervisor may have left running, with the node's data directory. */
interface OrphanedNode {
  readonly pid: number;
  readonly dataDirectory: string;
}

/** Reads the pid file in a node's data directory. The process may have exited long ago. */
export function findOrphan(dataDirectory: string): OrphanedNode | null {
  const pid = tryOr(() => Number(readFileSync(join(dataDirectory, SUPERVISOR_FILES.pid), 'utf8')), 0);
  return Number.isInteger(pid) && pid > 0 ? { pid, dataDirectory } : null;
}

export function listOrphans(directory: string): OrphanedNode[] {
  return readdirSync(directory).flatMap((node) => findOrphan(join(directory, node)) ?? []);
}

/** Stops a node, and kills it after `grace_ms`. Resolves after its exit, to true if it was running. */
export async function stopOrphanedNode({ pid, dataDirectory }: OrphanedNode, grace_ms: number): Promise<boolean> {
  const args = ['--data', dataDirectory];
  const wasRunning = isRunningWithArgs(pid, args);
  await stopProcess(pid, args, grace_ms);
  return wasRunning;
}
