/** Inspects processes on Linux and macOS. Linux uses /proc, which is cheaper to poll and needs no `ps` in a container. */
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { readProcFile } from '../../../tui/platform/procfs.js';

export interface ProcessInfo {
  readonly pid: number;
  readonly parent: number;
  /** The kernel's state letter, such as R, S or T (stopped). */
  readonly state: string;
  readonly isSessionLeader: boolean;
  readonly hasTerminal: boolean;
  /** The arguments, separated by spaces. */
  readonly command: string;
}

const isAlive = ({ state }: ProcessInfo) => state !== 'Z' && state !== 'X';

/** Lists the processes that have not exited, and whose command line contains `text`. */
export function findProcesses(text: string, platform = process.platform): ProcessInfo[] {
  const processes =
    platform === 'linux'
      ? readdirSync('/proc')
          .filter((name) => /^\d+$/.test(name))
          .flatMap((pid) => readFromProc(Number(pid)))
      : readFromPs('-A');
  return processes.filter((info) => isAlive(info) && info.command.includes(text));
}

/** Returns undefined if the process has exited, even if its parent has not reaped it yet. */
export function inspectProcess(pid: number, platform = process.platform): ProcessInfo | undefined {
  return (platform === 'linux' ? readFromProc(pid) : readFromPs('-p', `${pid}`)).find(isAlive);
}

/** Returns the kernel's state letter for a process, such as R, S or T (stopped). @throws Error if it has exited */
export function kernelState(pid: number): string {
  const info = inspectProcess(pid);
  if (info === undefined) throw new Error(`process ${pid} has exited`);
  return info.state;
}

/** Returns the resident memory of a process in bytes, or NaN if it has exited. Only Linux excludes mapped files. */
export function readResidentBytes(pid: number, platform = process.platform): number {
  const match =
    platform === 'linux'
      ? /^RssAnon:\s+(\d+) kB/m.exec(readProcFile(`${pid}/status`))
      : /(\d+)/.exec(runPs(['-p', `${pid}`], ['rss']));
  return Number(match?.[1]) * 1024;
}

function readFromProc(pid: number): ProcessInfo[] {
  const stat = readProcFile(`${pid}/stat`);
  if (stat === '') return [];
  const [state = '', parent, , session, terminal] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const args = Buffer.from(readProcFile(`${pid}/cmdline`), 'latin1').toString();
  const command = args.replaceAll('\0', ' ').trimEnd();
  const isSessionLeader = Number(session) === pid;
  return [{ pid, parent: Number(parent), state, isSessionLeader, hasTerminal: terminal !== '0', command }];
}

function readFromPs(...selection: string[]): ProcessInfo[] {
  const output = runPs(selection, ['pid', 'ppid', 'stat', 'tty', 'args']);
  const rows = output.matchAll(/^ *(\d+) +(\d+) +(\S)(\S*) +(\S+) +(.*)$/gm);
  return Array.from(rows, ([, pid, parent, state = '', flags = '', terminal = '', command = '']) => ({
    pid: Number(pid),
    parent: Number(parent),
    state,
    isSessionLeader: flags.includes('s'),
    hasTerminal: !terminal.startsWith('?'),
    command: command.trimEnd(),
  }));
}

/** Ignores the exit code, which is 1 if no process matches. */
function runPs(selection: readonly string[], columns: readonly string[]): string {
  const args = [...selection, '-ww', ...columns.flatMap((column) => ['-o', `${column}=`])];
  // In a locale other than UTF-8, `ps` on macOS prints escape codes for non-ASCII characters.
  const env = { ...process.env, LC_ALL: 'en_US.UTF-8' };
  const { error, stdout } = spawnSync('ps', args, { env, encoding: 'utf8', maxBuffer: 2 ** 28 });
  if (error !== undefined) throw error;
  return stdout;
}
