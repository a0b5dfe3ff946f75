/**
 * Finds and signals all processes that a program has started: its descendants, and processes with the program's marker
 * in their environment, because an orphan is no longer a descendant.
 *
 * The process group cannot identify them, because `with-lock` and the rest of its pipeline share it. A Linux subreaper
 * could adopt orphans, but Node.js lacks that system call. A cgroup would work, but few users can create one.
 */
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { tryOr } from '../../platform/control-flow.js';
import { parseProcStat, readProcFile } from '../../platform/procfs.js';

const POLL_INTERVAL_MS = 50;
/** Time to find and kill the processes before the lock can expire. */
export const KILL_MARGIN_MS = 200;

/** Identifies a process even after its pid has been reused. */
export interface ProcessIdentity {
  readonly pid: number;
  /** When the process started, in the system's own notation; '' if it is unavailable. */
  readonly start: string;
}

export interface ListedProcess extends ProcessIdentity {
  readonly parent: number;
  readonly hasEnvMarker: boolean;
}

/** Selects known and marked processes and their descendants, parents first so that a shell cannot start more. */
export function selectProcessTree(
  known: readonly ProcessIdentity[],
  listed: readonly ListedProcess[],
): ListedProcess[] {
  const starts = new Map(known.map(({ pid, start }) => [pid, start]));
  const seeds = listed.filter(({ pid, start, hasEnvMarker }) => hasEnvMarker || starts.get(pid) === start);
  const found = new Set(seeds);
  const addChildren = (set: Set<ListedProcess>) => {
    for (const { pid } of set) for (const other of listed) if (other.parent === pid) set.add(other);
    return set;
  };
  const pids = new Set([...addChildren(found)].map(({ pid }) => pid));
  return [...addChildren(new Set([...found].filter(({ parent }) => !pids.has(parent))))];
}

/** `pid` must be a child of this process whose exit has not been handled, so that the pid cannot have been reused. */
export function identifyProcess(pid: number): ProcessIdentity {
  if (process.platform === 'linux') return { pid, start: parseProcStat(readProcFile(`${pid}/stat`)).start };
  return { pid, start: runPs('-o', 'lstart=', '-p', `${pid}`).trim() };
}

export class ProcessTree {
  readonly #marker: string;
  #root: ProcessIdentity | null;
  /** The processes found by the last scan, so that an orphan stays tracked even if it clears its environment. */
  #knownProcesses: readonly ProcessIdentity[];
  #termination: Promise<void> | null = null;
  #killAt = Number.POSITIVE_INFINITY;

  /** `marker` is a string that occurs only in the environment of this program and its descendants. */
  constructor(root: ProcessIdentity | null, marker: string) {
    this.#root = root;
    this.#knownProcesses = root === null ? [] : [root];
    this.#marker = marker;
  }

  signal(name: NodeJS.Signals): void {
    for (const pid of this.#scanPids()) sendSignal(pid, name);
  }

  /** Must be called when the program itself has exited, because its pid can then be reused. */
  onRootExit(): void {
    this.#root = null;
  }

  /** Sends SIGTERM to all processes, and SIGKILL at the earliest time that a call sets. Resolves when none is left. */
  terminate(killAfter_ms: number): Promise<void> {
    this.#killAt = Math.min(this.#killAt, performance.now() + killAfter_ms);
    this.#termination ??= this.#terminate();
    return this.#termination;
  }

  async #terminate(): Promise<void> {
    const signalled = new Set<number>();
    for (let remaining = this.#scanPids(); remaining.length > 0; remaining = this.#scanPids()) {
      if (performance.now() >= this.#killAt) {
        // Stop if none of the remaining processes can be signalled, because they belong to another user.
        if (!remaining.map((pid) => sendSignal(pid, 'SIGKILL')).includes(true)) return;
      } else {
        for (const pid of remaining.filter((candidate) => !signalled.has(candidate))) {
          signalled.add(pid);
          sendSignal(pid, 'SIGTERM');
          // A stopped process handles SIGTERM only after it is resumed.
          sendSignal(pid, 'SIGCONT');
        }
      }
      await sleep(Math.min(POLL_INTERVAL_MS, Math.max(1, this.#killAt - performance.now())));
    }
  }

  #scanPids(): number[] {
    const listed = process.platform === 'linux' ? listFromProc(this.#marker) : listFromPs(this.#marker);
    const root = this.#root;
    // Without a process list, only the program itself can be signalled.
    if (listed.length === 0) return root !== null && sendSignal(root.pid, 0) ? [root.pid] : [];
    this.#knownProcesses = selectProcessTree(this.#knownProcesses, listed);
    return this.#knownProcesses.map(({ pid }) => pid);
  }
}

/** Returns false if the process does not exist or belongs to another user. */
function sendSignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  return tryOr(() => process.kill(pid, signal), false);
}

function listFromProc(marker: string): ListedProcess[] {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return pids.flatMap((pid) => {
    const { state, parent, start } = parseProcStat(readProcFile(`${pid}/stat`));
    if ('ZX'.includes(state)) return [];
    return [{ pid: Number(pid), parent, start, hasEnvMarker: readProcFile(`${pid}/environ`).includes(marker) }];
  });
}

/** For macOS and the BSDs, where `ps` prints the environment after the command. */
function listFromPs(marker: string): ListedProcess[] {
  return parsePs(runPs('-A', '-E', '-ww', '-o', 'pid=,ppid=,state=,lstart=,command='), marker);
}

/** Parses the columns pid, ppid, state, lstart and command. */
export function parsePs(text: string, marker: string): ListedProcess[] {
  return text.split('\n').flatMap((line) => {
    const [, pid, parent, state, start = ''] = /^\s*(\d+)\s+(\d+)\s+(\S)\S*\s+(.*?\d:\d\d:\d\d \d{4})/.exec(line) ?? [];
    if (pid === undefined || state === 'Z') return [];
    return [{ pid: Number(pid), parent: Number(parent), start, hasEnvMarker: line.includes(marker) }];
  });
}

/** Returns the output of `ps`, or '' if it fails. */
function runPs(...args: string[]): string {
  // The notation of the start time must not depend on the locale or the time zone.
  const env = { ...process.env, LC_ALL: 'C', TZ: 'UTC' };
  const options = { env, encoding: 'latin1', maxBuffer: 2 ** 28 } as const;
  return tryOr(() => execFileSync('ps', args, { ...options, stdio: ['ignore', 'pipe', 'ignore'] }), '');
}
