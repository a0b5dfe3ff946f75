/** Formats benchmark results as human-readable tables of 80 columns. */
import { ownValue } from '../../../protocol/util/records.js';
import { formatSize } from '../../format/format.js';
import { formatTable, type TableRow } from '../../format/table.js';
import {
  type BenchResult,
  type BenchStepResult,
  type FailoverResult,
  type FileBenchResult,
  formatErrorCounts,
  type LoadResult,
  roundForDisplay,
} from './measurement/results.js';

const MEGABYTE = 2 ** 20;

/** Maps the `what` values of the JSON report, which must stay stable, to row labels for the text report. */
const STEP_LABELS: ReadonlyMap<string, string> = new Map([
  ['hits of a node', 'node cache hits'],
  ['hits in the program', 'near cache hits'],
  ['misses, another node owns it', 'misses, key on another node'],
  ['enqueues, beside them', 'enqueues, for comparison'],
  ['taken and acknowledged', 'consume and ack'],
  ['the same, events kept', 'with events retained'],
  ['the same, results kept', 'with results retained'],
  ['the same, with limits', 'with queue limits'],
  ['to a worker that waits', 'produce to idle worker'],
  ['enqueues, beside it', 'enqueues, for comparison'],
]);

/** Formats the results of one kind of benchmark. */
export function formatBenchReport(results: readonly BenchResult[]): string {
  const [first] = results;
  switch (first?.bench) {
    case undefined:
      return '';
    case 'failover':
      return formatFailover(results as readonly FailoverResult[]);
    case 'cache':
    case 'work':
      return formatSteps(results as readonly BenchStepResult[]);
    case 'file':
      return formatFiles(results as readonly FileBenchResult[]);
    default:
      return formatLoad(results as readonly LoadResult[]);
  }
}

function formatLoad(results: readonly LoadResult[]): string {
  return [
    ...formatHeader(results),
    formatTable(results.map(toSpeedRow)),
    '',
    'CPU time per command (us), CPU use (cores) and memory',
    formatTable(results.map(toCostRow)),
    ...formatWarnings(results),
  ].join('\n');
}

function formatHeader(results: readonly LoadResult[]): string[] {
  const [first] = results as [LoadResult];
  const clients = Math.max(...results.map((result) => result.clients));
  const seconds = roundForDisplay(Math.max(...results.map((result) => result.seconds)));
  const disk =
    first.slow_disk_ms === null ? [] : [`simulated slow disk: every sync takes at least ${first.slow_disk_ms} ms`];
  return [`${describeLoad(first)}, ${clients === 1 ? 'one client' : `${clients} clients`}, ${seconds} s each`, ...disk];
}

function describeLoad({ bench, size, names, queues }: LoadResult): string {
  if (bench === 'lock')
    return `lock acquire and release cycles, ${names === 0 ? 'no contention' : `${names} shared locks`}`;
  const into = queues === 1 ? '' : ` into ${queues} queues`;
  return `${bench === 'read' ? 'linearizable size reads, messages' : 'durable enqueues'} of ${size} B${into}`;
}

function toSpeedRow(result: LoadResult): TableRow {
  const { hand_over_p50_ms } = result;
  return {
    'in flight': result.in_flight,
    [result.bench === 'lock' ? 'cycles/s' : 'commands/s']: result.per_second,
    'p50 ms': roundForDisplay(result.p50_ms),
    'p99 ms': roundForDisplay(result.p99_ms),
    'p99.9 ms': roundForDisplay(result.p999_ms),
    ...(hand_over_p50_ms === null ? {} : { 'handed over p50 ms': roundForDisplay(hand_over_p50_ms) }),
    'syncs/s': result.leader === null ? null : (ownValue(result.syncs_per_s, result.leader) ?? null),
    elections: result.elections,
    errors: result.errors,
  };
}

function toCostRow(result: LoadResult): TableRow {
  const { cpu_us, rss_anon_bytes } = result;
  return {
    'in flight': result.in_flight,
    client: roundForDisplay(cpu_us.client),
    leader: cpu_us.leader === null ? null : roundForDisplay(cpu_us.leader),
    followers: Object.values(cpu_us.followers).map(roundForDisplay),
    'load core': result.client_core_share,
    others: result.other_cores,
    'load avg': [result.load_before, result.load_after].map(roundForDisplay),
    'RssAnon MB': Object.values(rss_anon_bytes).map((bytes) => Math.round(bytes / MEGABYTE)),
  };
}

function formatWarnings(results: readonly LoadResult[]): string[] {
  const notes: string[] = [];
  for (const { in_flight, errors, error_codes, elections, interrupted } of results) {
    const note = (text: string) => notes.push(`! ${in_flight} in flight: ${text}`);
    if (errors > 0) note(`${errors} commands failed: ${formatErrorCounts(error_codes)}`);
    if (elections > 0) note(`${elections} elections`);
    if (interrupted) note('the measurement was interrupted');
  }
  return notes;
}

function formatFailover(results: readonly FailoverResult[]): string {
  const row = (result: FailoverResult): TableRow => ({
    leader: result.fault === 'kill' ? 'killed' : 'paused',
    trials: result.trials,
    'median ms': result.median_ms,
    'min ms': result.min_ms,
    'max ms': result.max_ms,
    errors: result.errors,
    'load avg': [result.load_before, result.load_after].map(roundForDisplay),
  });
  const notes = results.flatMap(({ fault, errors, error_codes, interrupted }) => [
    ...(errors > 0 ? [`! ${fault}: ${errors} commands failed: ${formatErrorCounts(error_codes)}`] : []),
    ...(interrupted ? [`! ${fault}: the measurement was interrupted`] : []),
  ]);
  const header = 'time from the fault to the next acknowledged command, default settings';
  return [header, formatTable(results.map(row)), ...notes].join('\n');
}

function formatSteps(results: readonly BenchStepResult[]): string {
  const hasCpu = results.some(({ cpu_us }) => cpu_us !== null);
  const row = (result: BenchStepResult): TableRow => ({
    '': STEP_LABELS.get(result.what) ?? result.what,
    'in flight': result.in_flight,
    'a second': result.per_second,
    'p50 ms': result.p50_ms,
    'p99 ms': result.p99_ms,
    ...(hasCpu ? { 'CPU us': result.cpu_us } : {}),
    'load avg': [result.load_before, result.load_after].map(roundForDisplay),
  });
  return [
    `${results[0]?.bench === 'work' ? 'messages' : 'values'} of ${results[0]?.size ?? 0} B, ${roundForDisplay(results[0]?.seconds ?? 0)} s each`,
    formatTable(results.map(row)),
  ].join('\n');
}

function formatFiles(results: readonly FileBenchResult[]): string {
  const row = (result: FileBenchResult): TableRow => ({
    files: result.files,
    of: formatSize(result.size),
    '': result.what,
    seconds: roundForDisplay(result.seconds),
    'MB/s': roundForDisplay(result.mb_per_second),
    'files/s': roundForDisplay(result.files_per_second),
    'p50 ms': result.p50_ms,
    'RssAnon MB': Object.values(result.rss_anon_bytes).map((bytes) => Math.round(bytes / MEGABYTE)),
    'load avg': [result.load_before, result.load_after].map(roundForDisplay),
  });
  return formatTable(results.map(row));
}
