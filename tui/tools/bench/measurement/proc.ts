/** Reads the CPU time and memory use of processes on this machine from the kernel. */
import type { NodeState } from '../../../../protocol/schema/node-state.js';
import { parseProcStat, readProcFile } from '../../../platform/procfs.js';

/** The unit of CPU times in /proc, which is 1/100 s on every Linux system. */
const PROC_CPU_TICK_US = 10_000;

/** The CPU time of all threads of a process since its start. */
export interface CpuTime {
  readonly user_us: number;
  readonly system_us: number;
}

export function readOwnCpu(): CpuTime {
  const { user, system } = process.cpuUsage();
  return { user_us: user, system_us: system };
}

export function readProcessCpu(pid: number): CpuTime | null {
  const stat = readProcFile(`${pid}/stat`);
  return stat === '' ? null : parseProcessStatCpu(stat);
}

/** Returns the total CPU time of the given processes and this one, in µs; null if any is unavailable. */
export function readCombinedCpu(pids: Iterable<number>): number | null {
  const times = [readOwnCpu(), ...Array.from(pids, readProcessCpu)];
  return times.includes(null) ? null : times.reduce((sum, time) => sum + totalCpu_us(time ?? undefined), 0);
}

export function parseProcessStatCpu(stat: string): CpuTime {
  const { userTicks, systemTicks } = parseProcStat(stat);
  return { user_us: userTicks * PROC_CPU_TICK_US, system_us: systemTicks * PROC_CPU_TICK_US };
}

/** Returns the anonymous resident memory (heap, buffers, stacks) of a process in bytes; null if unavailable. */
export function readRssAnon(pid: number): number | null {
  const [, kilobytes] = /^RssAnon:\s+(\d+) kB$/m.exec(readProcFile(`${pid}/status`)) ?? [];
  return kilobytes === undefined ? null : Number(kilobytes) * 1024;
}

export function readMachineCpu_us(): number | null {
  const stat = readProcFile('stat');
  return stat === '' ? null : parseMachineCpu(stat);
}

/** Parses the contents of /proc/stat, and returns the CPU time of all processes in µs. */
export function parseMachineCpu(stat: string): number {
  const [user, nice, system] = stat
    .replace(/^cpu +/, '')
    .split(' ', 3)
    .map(Number);
  return ((user ?? 0) + (nice ?? 0) + (system ?? 0)) * PROC_CPU_TICK_US;
}

/** True if a node has a loopback address. The pid of a remote node would refer to an unrelated local process. */
export function isLocalNode({ address }: Pick<NodeState, 'address'>): boolean {
  return /^(127\.[\d.]+|\[::1\]|localhost):/.test(address);
}

export function totalCpu_us(time: CpuTime | undefined): number {
  return time === undefined ? 0 : time.user_us + time.system_us;
}

/** Calls `read` with each node's pid, and returns the non-null results by node name. */
export function readPerNodeProcess<T>(
  pids: ReadonlyMap<string, number>,
  read: (pid: number) => T | null,
): Map<string, T> {
  const values = new Map<string, T>();
  for (const [node, pid] of pids) {
    const value = read(pid);
    if (value !== null) values.set(node, value);
  }
  return values;
}
