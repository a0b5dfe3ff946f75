/** Formats the medians of a comparison of writes as tables of 80 columns. */
import { formatTable, type TableRow } from '../../../tui/format/table.js';
import {
  formatErrorCounts,
  type LoadResult,
  median,
  roundForDisplay,
} from '../../../tui/tools/bench/measurement/results.js';
import type { ComparedServer } from './servers.js';

const HEADINGS: Readonly<Record<ComparedServer['durable'], string>> = {
  majority: 'An acknowledged write is on the disks of a majority:',
  memory: 'An acknowledged write is in memory only:',
};
/** If the load generator uses at least this share of a core, it may be the bottleneck. */
const BOTTLENECK_CORE_SHARE = 0.9;

/** The runs of one server at one number of writes in flight. */
export interface ServerRuns extends Pick<ComparedServer, 'name' | 'durable'> {
  readonly in_flight: number;
  readonly runs: readonly LoadResult[];
}

/** Returns a table for each durability, because only such rows are comparable, and then any warnings. */
export function formatComparison(results: readonly ServerRuns[]): string[] {
  const tables = [...new Set(results.map(({ durable }) => durable))].map(
    (durable) =>
      `${HEADINGS[durable]}\n${formatTable(results.filter((result) => result.durable === durable).map(toRow))}`,
  );
  const warnings = results.flatMap(formatWarnings);
  return warnings.length === 0 ? tables : [...tables, warnings.join('\n')];
}

function toRow({ name, in_flight, runs }: ServerRuns): TableRow {
  const medianOf = (key: 'per_second' | 'p50_ms' | 'p99_ms' | 'client_core_share') =>
    roundForDisplay(median(runs.map((run) => run[key])));
  const others = runs.map(({ other_cores }) => other_cores).filter((cores) => cores !== null);
  return {
    'in flight': in_flight,
    server: name,
    'writes/s': medianOf('per_second'),
    'p50 ms': medianOf('p50_ms'),
    'p99 ms': medianOf('p99_ms'),
    'load core': medianOf('client_core_share'),
    others: others.length === 0 ? null : roundForDisplay(median(others)),
  };
}

function formatWarnings({ name, in_flight, runs }: ServerRuns): string[] {
  const notes = runs.flatMap(({ errors, error_codes, elections }) => [
    ...(errors > 0 ? [`${errors} commands failed: ${formatErrorCounts(error_codes)}`] : []),
    ...(elections > 0 ? [`${elections} elections`] : []),
  ]);
  if (median(runs.map((run) => run.client_core_share)) >= BOTTLENECK_CORE_SHARE)
    notes.push('the load generator may be the bottleneck');
  return notes.map((note) => `! ${name}, ${in_flight} in flight: ${note}`);
}
