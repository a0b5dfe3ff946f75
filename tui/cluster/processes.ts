/** Which program runs under a pid, and how to end one that a dead keeper left behind. A pid alone may be somebody else's by now. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pollUntil, tryOr } from '../control-flow.js';
import { parseProcStat } from '../proc-text.js';
import { SUPERVISOR_FILES } from './known-nodes.js';

const POLL_INTERVAL_MS = 10;

/**
 * The command line of a process, word by word. null when there is none, or only a zombie. Empty while it exits: then it has lost its
 * memory, but its files and ports may still be open.
 */
export function readCommandLine(pid: number): readonly string[] | null {
  if (process.platform !== 'linux') return readCommandLineFromPs(pid);
  try {
    const args = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    args.pop();
    if (args.length > 0) return args;
    const isZombie = 'ZX'.includes(parseProcStat(readFileSync(`/proc/${pid}/stat`, 'utf8')).state);
    // A zombie whose other threads have not ended yet still has its files.
    return isZombie && readdirSync(`/proc/${pid}/task`).length <= 1 ? null : [];
  } catch {
    return null;
  }
}

/** True when a process has these words, in this order and side by side, in its command line. */
export function isRunningWithArgs(pid: number, args: readonly string[]): boolean {
  const command = readCommandLine(pid);
  const expected = process.platform === 'linux' ? args : splitAtSpaces(args.join(' '));
  return command?.some((_, start) => expected.every((arg, i) => command[start + i] === arg)) ?? false;
}

/**
 * Ends a process, if it is still the one with these words: asks it to stop, wakes it in case it was paused, and kills it after
 * `grace_ms`. Resolves when it is gone.
 */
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

/** Resolves true once the process with these words is gone with all it had open, false after `limit_ms`. */
function waitForExit(pid: number, args: readonly string[], limit_ms: number): Promise<boolean> {
  return pollUntil(
    () => !isRunningWithArgs(pid, args) && readCommandLine(pid)?.length !== 0,
    limit_ms,
    POLL_INTERVAL_MS,
  );
}

/** Without /proc, the words of a command are told apart by spaces only, and so is what is looked for among them. */
function readCommandLineFromPs(pid: number): readonly string[] | null {
  try {
    // In other locales than those of UTF-8 the `ps` of macOS writes codes in place of letters.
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

/** A node by its process and its data folder. */
interface OrphanedNode {
  readonly pid: number;
  readonly data: string;
}

/** The process that the keeper noted in a node's folder; it may have ended long ago. */
export function findOrphan(data: string): OrphanedNode | null {
  const pid = tryOr(() => Number(readFileSync(join(data, SUPERVISOR_FILES.pid), 'utf8')), 0);
  return Number.isInteger(pid) && pid > 0 ? { pid, data } : null;
}

/** All of them in a folder of a cluster. */
export function listOrphans(directory: string): OrphanedNode[] {
  return readdirSync(directory).flatMap((node) => findOrphan(join(directory, node)) ?? []);
}

/** Ends a node; kills it after `grace_ms`. Resolves when it is gone: true if it had been running. */
export async function stopOrphanedNode({ pid, data }: OrphanedNode, grace_ms: number): Promise<boolean> {
  const args = ['--data', data];
  const wasRunning = isRunningWithArgs(pid, args);
  await stopProcess(pid, args, grace_ms);
  return wasRunning;
}
