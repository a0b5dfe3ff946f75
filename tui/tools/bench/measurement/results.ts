/** Benchmark results as in the JSON report. Every key is always present, and null or empty if it is unknown. */
import { loadavg } from 'node:os';
import type { LoadSample } from './measure.js';
import { type CpuTime, totalCpu_us } from './proc.js';

/** CPU time per command for each process, in µs. A value is null if it cannot be measured. */
interface CpuByProcess {
  readonly client: number;
  readonly leader: number | null;
  readonly followers: Readonly<Record<string, number>>;
}

export interface LoadAverages {
  /** The machine's one-minute load average, including this benchmark. */
  readonly load_before: number;
  readonly load_after: number;
}

export interface ErrorCounts {
  readonly errors: number;
  readonly error_codes: Readonly<Record<string, number>>;
}

/** The result of a load benchmark at one concurrency level (commands in flight). */
export interface LoadResult extends LoadAverages, ErrorCounts {
  readonly bench: string;
  readonly in_flight: number;
  /** Number of clients that took part, which is at most the number of commands in flight. */
  readonly clients: number;
  readonly size: number;
  readonly seconds: number;
  readonly per_second: number;
  readonly p50_ms: number;
  readonly p99_ms: number;
  /** Share of one core that the load process used. Near 1, the load process is the bottleneck. */
  readonly client_core_share: number;
  /** CPU use of all other processes on this machine, in cores. */
  readonly other_cores: number | null;
  readonly elections: number;
  /** Number of locks that the clients compete for; 0 if each command has its own lock. */
  readonly names: number;
  readonly queues: number;
  /** The minimum sync duration that `--slow-disk` injected; null if the disk was not slowed. */
  readonly slow_disk_ms: number | null;
  readonly interrupted: boolean;
  readonly commands: number;
  readonly p999_ms: number;
  readonly max_ms: number;
  /** Time from a lock's release until the next holder has it; null if the load has no contended locks. */
  readonly hand_over_p50_ms: number | null;
  readonly hand_over_p99_ms: number | null;
  readonly leader: string | null;
  readonly cpu_us: CpuByProcess;
  readonly syncs_per_s: Readonly<Record<string, number>>;
  readonly rss_anon_bytes: Readonly<Record<string, number>>;
}

export interface FailoverResult extends LoadAverages, ErrorCounts {
  readonly bench: 'failover';
  readonly fault: 'kill' | 'pause';
  readonly trials: number;
  readonly interrupted: boolean;
  readonly median_ms: number | null;
  readonly min_ms: number | null;
  readonly max_ms: number | null;
  /** The time without service in each trial, in trial order. */
  readonly gaps_ms: readonly number[];
}

/** The result of one measurement of `bench cache` or `bench work`. */
export interface BenchStepResult extends LoadAverages {
  readonly bench: 'cache' | 'work';
  readonly what: string;
  readonly in_flight: number;
  readonly size: number;
  readonly seconds: number;
  readonly commands: number;
  readonly per_second: number;
  /** Null if a single operation is too fast to time. */
  readonly p50_ms: number | null;
  readonly p99_ms: number | null;
  /** CPU time per operation, summed over the nodes and the client; null if it was not measured. */
  readonly cpu_us: number | null;
}

export interface FileBenchResult extends LoadAverages {
  readonly bench: 'file';
  readonly what: string;
  readonly files: number;
  readonly size: number;
  readonly in_flight: number;
  readonly seconds: number;
  readonly files_per_second: number;
  readonly mb_per_second: number;
  /** Median latency per file; null if only one file was transferred. */
  readonly p50_ms: number | null;
  readonly rss_anon_bytes: Readonly<Record<string, number>>;
}

export type BenchResult = LoadResult | FailoverResult | BenchStepResult | FileBenchResult;

export type LoadConditions = LoadAverages &
  Pick<LoadResult, 'bench' | 'in_flight' | 'clients' | 'size' | 'names' | 'queues' | 'slow_disk_ms'>;

export function summarizeLoad(conditions: LoadConditions, sample: LoadSample): LoadResult {
  const { load_before, load_after, ...parameters } = conditions;
  const { latencies, handOverLatencies, usage, leader, interrupted } = sample;
  const handOver = (q: number) => (handOverLatencies === null ? null : roundTo(handOverLatencies.quantile(q), 3));
  const { ms } = usage;
  const commands = latencies.count;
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
    cpu_us: splitCpuByProcess(sample, (time) => roundTo(totalCpu_us(time) / commands, 2)),
    client_core_share: roundTo(totalCpu_us(usage.clientCpu) / ms / 1000, 3),
    other_cores: usage.otherProcessesCpu_us === null ? null : roundTo(usage.otherProcessesCpu_us / ms / 1000, 2),
    syncs_per_s: toSortedRecord(usage.syncs, (count) => Math.round((count / ms) * 1000)),
    rss_anon_bytes: toSortedRecord(sample.finalRssAnonBytes, (bytes) => bytes),
    elections: sample.elections,
    ...countErrors(sample.failures),
    ...{ load_before, load_after },
  };
}

export function countErrors(failures: ReadonlyMap<string, number>): ErrorCounts {
  const errors = [...failures.values()].reduce((sum, count) => sum + count, 0);
  return { errors, error_codes: toSortedRecord(failures, (count) => count) };
}

export function toSortedRecord<T>(
  values: ReadonlyMap<string, T>,
  toNumber: (value: T) => number,
): Record<string, number> {
  const sorted = [...values].sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(sorted.map(([name, value]) => [name, toNumber(value)]));
}

/** Rounds to `digits` decimal places. Returns 0 for a value that is not finite. */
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

/** Samples the machine's load average now. The returned function adds a second sample. */
export function sampleLoadAverage(): () => LoadAverages {
  const load = () => roundTo(loadavg()[0] ?? 0, 2);
  const load_before = load();
  return () => ({ load_before, load_after: load() });
}

/** Formats counts of failed commands by error code, as in `2 TIMEOUT, 1 QUEUE_FULL`. */
export function formatErrorCounts(codes: Readonly<Record<string, number>>): string {
  return Object.entries(codes)
    .map(([code, count]) => `${count} ${code}`)
    .join(', ');
}

/** Rounds to three significant digits, a benchmark's precision. Values from 100 up are rounded to integers. */
export function roundForDisplay(value: number): number {
  return value >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}

/** `values` must not be empty. For an even count, returns the mean of the two middle values. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const upper = sorted[sorted.length >> 1] ?? 0;
  return sorted.length % 2 === 1 ? upper : (upper + (sorted[(sorted.length >> 1) - 1] ?? 0)) / 2;
}

export interface BenchReporter {
  onResult(result: BenchResult): void;
  onProgress(text: string): void;
}
