/** What the kernel of this machine tells of processes: processor time and memory, this process's and others'. */
import type { NodeState } from '../../protocol/node-state.js';
import { parseProcStat, readProcFile } from '../proc-text.js';

/** What the kernel counts processor time in for programs: hundredths of a second on every Linux. */
const TICK_US = 10_000;

/** Processor time of a process since its start, all of its threads. */
export interface CpuTime {
  readonly user_us: number;
  readonly system_us: number;
}

/** Processor time of this process. */
export function readOwnCpu(): CpuTime {
  const { user, system } = process.cpuUsage();
  return { user_us: user, system_us: system };
}

/** Processor time of a process; null where that cannot be told. */
export function readProcessCpu(pid: number): CpuTime | null {
  const stat = readProcFile(`${pid}/stat`);
  return stat === '' ? null : parseProcessStatCpu(stat);
}

/** Processor time of these processes and this one together, us; null where that cannot be told. */
export function readCombinedCpu(pids: Iterable<number>): number | null {
  const times = [readOwnCpu(), ...Array.from(pids, readProcessCpu)];
  return times.includes(null) ? null : times.reduce((sum, time) => sum + totalCpu_us(time ?? undefined), 0);
}

/** Processor time in a line of /proc/<pid>/stat. */
export function parseProcessStatCpu(stat: string): CpuTime {
  const { userTicks, systemTicks } = parseProcStat(stat);
  return { user_us: userTicks * TICK_US, system_us: systemTicks * TICK_US };
}

/** Memory of a process that is in no file: heap, buffers, stacks; null where that cannot be told. */
export function readRssAnon(pid: number): number | null {
  const [, kilobytes] = /^RssAnon:\s+(\d+) kB$/m.exec(readProcFile(`${pid}/status`)) ?? [];
  return kilobytes === undefined ? null : Number(kilobytes) * 1024;
}

/** Processor time of all processes of this machine together, us; null where that cannot be told. */
export function readMachineCpu_us(): number | null {
  const stat = readProcFile('stat');
  return stat === '' ? null : parseMachineCpu(stat);
}

/** Processor time of all processes in the text of /proc/stat, us. */
export function parseMachineCpu(stat: string): number {
  const [user, nice, system] = stat
    .replace(/^cpu +/, '')
    .split(' ', 3)
    .map(Number);
  return ((user ?? 0) + (nice ?? 0) + (system ?? 0)) * TICK_US;
}

/** True when a node says that it runs on this machine: elsewhere its pid would be somebody else's here. */
export function isLocalNode({ address }: Pick<NodeState, 'address'>): boolean {
  return /^(127\.[\d.]+|\[::1\]|localhost):/.test(address);
}

/** User and system time. */
export function totalCpu_us(time: CpuTime | undefined): number {
  return time === undefined ? 0 : time.user_us + time.system_us;
}

/** Reads a value of each node's process. Nodes for which `read` returns null are left out. */
export function readProcesses<T>(pids: ReadonlyMap<string, number>, read: (pid: number) => T | null): Map<string, T> {
  const values = new Map<string, T>();
  for (const [node, pid] of pids) {
    const value = read(pid);
    if (value !== null) values.set(node, value);
  }
  return values;
}
