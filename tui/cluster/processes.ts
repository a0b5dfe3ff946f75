/** Which program runs under a pid, and how to end one that a dead keeper left behind. A pid alone may be somebody else's by now. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pollUntil, tryOr } from '../control-flow.js';
import { parseProcStat } from '../proc-text.js';
import { KEEPER_FILES } from './known-nodes.js';

const POLL_MS = 10;

/**
 * The command line of a process, word by word. null when there is none, or only a zombie. Empty while it exits: then it has lost its
 * memory, but its files and ports may still be open.
 */
export function commandLine(pid: number): readonly string[] | null {
  if (process.platform !== 'linux') return listedCommand(pid);
  try {
    const words = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    words.pop();
    if (words.length > 0) return words;
    const isZombie = 'ZX'.includes(parseProcStat(readFileSync(`/proc/${pid}/stat`, 'utf8')).state);
    // A zombie whose other threads have not ended yet still has its files.
    return isZombie && readdirSync(`/proc/${pid}/task`).length <= 1 ? null : [];
  } catch {
    return null;
  }
}

/** True when a process has these words, in this order and side by side, in its command line. */
export function isRunning(pid: number, words: readonly string[]): boolean {
  const command = commandLine(pid);
  const wanted = process.platform === 'linux' ? words : listedWords(words.join(' '));
  return command?.some((_, at) => wanted.every((word, i) => command[at + i] === word)) ?? false;
}

/**
 * Ends a process, if it is still the one with these words: asks it to stop, wakes it in case it was paused, and kills it after
 * `grace_ms`. Resolves when it is gone.
 */
export async function endLeftover(pid: number, words: readonly string[], grace_ms: number): Promise<void> {
  // The process can exit between the check and the signal.
  const signal = (name: NodeJS.Signals) => tryOr(() => process.kill(pid, name), false);
  if (isRunning(pid, words)) {
    signal('SIGTERM');
    signal('SIGCONT');
  }
  if (await goneWithin(pid, words, grace_ms)) return;
  if (isRunning(pid, words)) signal('SIGKILL');
  await goneWithin(pid, words, grace_ms);
}

/** Resolves true once the process with these words is gone with all it had open, false after `limit_ms`. */
function goneWithin(pid: number, words: readonly string[], limit_ms: number): Promise<boolean> {
  return pollUntil(() => !isRunning(pid, words) && commandLine(pid)?.length !== 0, limit_ms, POLL_MS);
}

/** Without /proc, the words of a command are told apart by spaces only, and so is what is looked for among them. */
function listedCommand(pid: number): readonly string[] | null {
  try {
    // In other locales than those of UTF-8 the `ps` of macOS writes codes in place of letters.
    const env = { ...process.env, LC_ALL: 'en_US.UTF-8' };
    const listed = execFileSync('ps', ['-p', String(pid), '-o', 'stat=,command='], { encoding: 'utf8', env }).trim();
    const [state = 'Z', ...words] = listedWords(listed);
    if (state.startsWith('Z')) return null;
    return state.includes('E') ? [] : words;
  } catch {
    return null;
  }
}

function listedWords(text: string): string[] {
  return text.split(/\s+/);
}

/** A node by its process and its data folder. */
interface Leftover {
  readonly pid: number;
  readonly data: string;
}

/** The process that the keeper noted in a node's folder; it may have ended long ago. */
export function leftoverOf(data: string): Leftover | null {
  const pid = tryOr(() => Number(readFileSync(join(data, KEEPER_FILES.pid), 'utf8')), 0);
  return Number.isInteger(pid) && pid > 0 ? { pid, data } : null;
}

/** All of them in a folder of a cluster. */
export function leftoversIn(folder: string): Leftover[] {
  return readdirSync(folder).flatMap((node) => leftoverOf(join(folder, node)) ?? []);
}

/** Ends a node; kills it after `grace_ms`. Resolves when it is gone: true if it had been running. */
export async function endNode({ pid, data }: Leftover, grace_ms: number): Promise<boolean> {
  const words = ['--data', data];
  const ran = isRunning(pid, words);
  await endLeftover(pid, words, grace_ms);
  return ran;
}
