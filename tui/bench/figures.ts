/** What a bench found, as numbers for programs: objects whose keys are always there, null or empty where something cannot be told. */
import { loadavg } from 'node:os';
import type { ServerDurability } from './compare/servers.js';
import type { LoadSample } from './measure.js';
import type { CpuTime } from './proc.js';
import { totalCpu_us } from './proc.js';

/** Processor time by process, us a command; which is also ms for a thousand commands. null where it cannot be told. */
export interface CpuByProcess {
  readonly client: number;
  readonly leader: number | null;
  /** Of each other node, by name. */
  readonly followers: Readonly<Record<string, number>>;
}

/** How noisy the machine was. */
export interface LoadAverages {
  /** Load average of the last minute, this bench included. */
  readonly load_before: number;
  readonly load_after: number;
}

/** Calls that failed. */
export interface ErrorCounts {
  readonly errors: number;
  readonly error_codes: Readonly<Record<string, number>>;
}

/** The results that a load on Concord and a load on another server have in common. */
interface ThroughputResult extends LoadAverages, ErrorCounts {
  readonly in_flight: number;
  /** Clients that took part: a depth has no more than it has commands. */
  readonly clients: number;
  /** Bytes of a message or value. */
  readonly size: number;
  /** Duration of the measurement. */
  readonly seconds: number;
  readonly per_second: number;
  readonly p50_ms: number;
  readonly p99_ms: number;
  /** Share of one core that the load process used. Near 1, the load process is the bottleneck. */
  readonly client_core_share: number;
  /** Cores that everything else on this machine used. */
  readonly other_cores: number | null;
  /** Only Concord reports elections. A comparison sums those of all runs. */
  readonly elections: number;
}

/** What a load came to at one depth. */
export interface LoadResult extends ThroughputResult {
  readonly bench: string;
  /** Locks that all share; 0: each command has its own. */
  readonly names: number;
  /** Queues that shared the enqueues. */
  readonly queues: number;
  /** What a sync took at least, by order of the bench; null for the disk as it is. */
  readonly slow_disk_ms: number | null;
  readonly interrupted: boolean;
  readonly commands: number;
  readonly p999_ms: number;
  readonly max_ms: number;
  /** From the release of a lock to the next holder; null where there is no such thing. */
  readonly hand_over_p50_ms: number | null;
  readonly hand_over_p99_ms: number | null;
  readonly leader: string | null;
  readonly cpu_us: CpuByProcess;
  readonly cpu_user_us: CpuByProcess;
  readonly cpu_system_us: CpuByProcess;
  readonly budget_us: CpuBudget;
  readonly syncs_per_s: Readonly<Record<string, number>>;
  readonly rss_anon_bytes: Readonly<Record<string, number>>;
}

/** Gaps without a leader. */
export interface FailoverResult extends LoadAverages, ErrorCounts {
  readonly bench: 'failover';
  readonly fault: 'kill' | 'pause';
  readonly trials: number;
  readonly interrupted: boolean;
  readonly median_ms: number | null;
  readonly min_ms: number | null;
  readonly max_ms: number | null;
  /** Of each trial, in their order. */
  readonly gaps_ms: readonly number[];
}

/** A cluster that nobody uses. */
export interface IdleResult extends LoadAverages {
  readonly bench: 'idle';
  /** Seconds before those that were measured. */
  readonly rest: number;
  readonly seconds: number;
  readonly interrupted: boolean;
  /** Of one core, all nodes together. null where it cannot be told. */
  readonly cpu_percent: number | null;
  readonly cpu_percent_of: Readonly<Record<string, number>>;
  readonly other_cores: number | null;
  readonly syncs_per_s: Readonly<Record<string, number>>;
  readonly rss_anon_bytes: Readonly<Record<string, number>>;
  readonly elections: number;
}

/** One way to use the cache, or work queues. */
export interface BenchStepResult extends LoadAverages {
  readonly bench: 'cache' | 'work';
  readonly what: string;
  readonly in_flight: number;
  /** Bytes of a value. */
  readonly size: number;
  readonly seconds: number;
  readonly commands: number;
  readonly per_second: number;
  /** null where a single one is too fast to be timed. */
  readonly p50_ms: number | null;
  readonly p99_ms: number | null;
  /** Processor time of one, of the nodes and the program together, us; null where it was not measured. */
  readonly cpu_us: number | null;
}

/** Files that were put or read. */
export interface FileBenchResult extends LoadAverages {
  readonly bench: 'file';
  readonly what: string;
  readonly files: number;
  /** Bytes of each. */
  readonly size: number;
  readonly in_flight: number;
  readonly seconds: number;
  readonly files_per_second: number;
  readonly mb_per_second: number;
  /** null for a single one. */
  readonly p50_ms: number | null;
  readonly rss_anon_bytes: Readonly<Record<string, number>>;
}

/** What one of several servers came to at one depth: medians of its runs. */
export interface ComparisonResult extends ThroughputResult {
  readonly bench: 'compare';
  readonly server: string;
  readonly version: string;
  /** What the load asks of it. */
  readonly command: string;
  readonly nodes: number;
  /** Where a write is when it is answered. */
  readonly durable: ServerDurability;
  /** The throughput of each run. */
  readonly per_second_of: readonly number[];
}

/** Any of them. */
export type BenchResult =
  | LoadResult
  | FailoverResult
  | IdleResult
  | BenchStepResult
  | FileBenchResult
  | ComparisonResult;

/** How a sample was taken. */
export type LoadConditions = LoadAverages &
  Pick<LoadResult, 'bench' | 'in_flight' | 'clients' | 'size' | 'names' | 'queues' | 'slow_disk_ms'>;

/** The figures of a sample. */
export function summarizeLoad(conditions: LoadConditions, sample: LoadSample): LoadResult {
  const { load_before, load_after, ...parameters } = conditions;
  const { latencies, handOvers, usage, leader, interrupted } = sample;
  const handOver = (q: number) => (handOvers === null ? null : roundTo(handOvers.quantile(q), 3));
  const { ms } = usage;
  const commands = latencies.count;
  const cpu = (part: (time: CpuTime) => number) =>
    splitCpuByProcess(sample, (time) => roundTo(part(time) / commands, 2));
  return {
    ...parameters,
    seconds: roundTo(ms / 1000, 3),
    interrupted,
    commands,
    per_second: Math.round((commands / ms) * 1000),
    p50_ms: roundTo(latencies.quantile(0.5), 3),
    p99_ms: roundTo(latencies.quantile(0.99), 3),
    p999_ms: roundTo(latencies.quantile(0.999), 3),
    max_ms: roundTo(latencies.max_ms, 3),
    hand_over_p50_ms: handOver(0.5),
    hand_over_p99_ms: handOver(0.99),
    leader: leader === '' ? null : leader,
    cpu_us: cpu(totalCpu_us),
    cpu_user_us: cpu(({ user_us }) => user_us),
    cpu_system_us: cpu(({ system_us }) => system_us),
    budget_us: CPU_BUDGET_US,
    client_core_share: roundTo(totalCpu_us(usage.clientCpu) / ms / 1000, 3),
    other_cores: usage.others_us === null ? null : roundTo(usage.others_us / ms / 1000, 2),
    syncs_per_s: toSortedRecord(usage.syncs, (count) => Math.round((count / ms) * 1000)),
    rss_anon_bytes: toSortedRecord(sample.finalRssAnonBytes, (bytes) => bytes),
    elections: sample.elections,
    ...countErrors(sample.failures),
    ...{ load_before, load_after },
  };
}

/** Failed calls, counted. */
export function countErrors(failures: ReadonlyMap<string, number>): ErrorCounts {
  const errors = [...failures.values()].reduce((sum, count) => sum + count, 0);
  return { errors, error_codes: toSortedRecord(failures, (count) => count) };
}

/** Values by name, sorted. */
export function toSortedRecord<T>(
  values: ReadonlyMap<string, T>,
  toNumber: (value: T) => number,
): Record<string, number> {
  const sorted = [...values].sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(sorted.map(([name, value]) => [name, toNumber(value)]));
}

/** To so many decimals. */
export function roundTo(value: number, digits: number): number {
  return Number.isFinite(value) ? Math.round(value * 10 ** digits) / 10 ** digits : 0;
}

function splitCpuByProcess({ usage, leader }: LoadSample, toNumber: (time: CpuTime) => number): CpuByProcess {
  const leaderTime = usage.cpuByNode.get(leader);
  const others = new Map([...usage.cpuByNode].filter(([node]) => node !== leader));
  return {
    client: toNumber(usage.clientCpu),
    leader: leaderTime === undefined ? null : toNumber(leaderTime),
    followers: toSortedRecord(others, toNumber),
  };
}

/** Processor time, us a command. */
interface CpuBudget {
  readonly client: number;
  readonly leader: number;
  readonly follower: number;
}

/**
 * 70,000 commands a second are meant to fit two cores with the load on them: 28 us for each, over four processes. The leader gets
 * most, for it alone reads commands, replies, and feeds the others; 2 us stay for everybody else.
 */
export const CPU_BUDGET_US: CpuBudget = { client: 6, leader: 10, follower: 5 };

/** Samples the machine's load average now. The returned function adds a second sample. */
export function sampleLoadAverage(): () => LoadAverages {
  const load = () => roundTo(loadavg()[0] ?? 0, 2);
  const load_before = load();
  return () => ({ load_before, load_after: load() });
}

/** Failed commands by code: `2 TIMEOUT, 1 QUEUE_FULL`. */
export function formatErrorCounts(codes: Readonly<Record<string, number>>): string {
  return Object.entries(codes)
    .map(([code, count]) => `${count} ${code}`)
    .join(', ');
}

/** Three digits are as many as a bench can tell. */
export function roundForDisplay(value: number): number {
  return value >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}

/** Of at least one value. Of an even number of them, the mean of the two in the middle. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const upper = sorted[sorted.length >> 1] ?? 0;
  return sorted.length % 2 === 1 ? upper : (upper + (sorted[(sorted.length >> 1) - 1] ?? 0)) / 2;
}

/** Hears of figures as they are found, and of what is being done. */
export interface BenchReporter {
  onResult(result: BenchResult): void;
  onProgress(text: string): void;
}
