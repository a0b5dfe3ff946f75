/** Formats the results of the cache comparison as the tables of the benchmark page. */
import { median } from '../../../tui/tools/bench/measurement/results.js';
import { formatMarkdownTable } from '../../support/report.js';
import { formatMeasurement, formatRatio } from '../comparisons.js';
import type { CacheResult } from './measurement.js';

/** The results of each run of one load, by system. */
export type LoadResults = Readonly<Record<string, readonly CacheResult[]>>;
type Column = readonly [title: string, formatCell: (results: LoadResults) => string];

const medianOf = (results: LoadResults, system: string, key: keyof CacheResult) =>
  median((results[system] ?? []).map((result) => result[key]));
const formatIfKnown = (value: number, format: (value: number) => string) =>
  Number.isFinite(value) ? format(value) : '-';

/** The ratios compare the first system with each other system. */
export function formatTables(
  systems: readonly string[],
  loads: ReadonlyMap<string, LoadResults>,
  rate: number,
): string[] {
  const [first = '', ...others] = systems;
  const columnsOf = (keys: readonly (keyof CacheResult)[], format = formatMeasurement) =>
    systems.map(
      (system): Column => [
        system,
        (results) => keys.map((key) => formatIfKnown(medianOf(results, system, key), format)).join(' / '),
      ],
    );
  const ratios = others.map(
    (other): Column => [
      `${first} ÷ ${other}`,
      (results) => formatIfKnown(medianOf(results, first, 'cpu_ms') / medianOf(results, other, 'cpu_ms'), formatRatio),
    ],
  );
  const formatTable = (figure: string, columns: readonly Column[]) =>
    formatMarkdownTable(
      [`${rate.toLocaleString('en-US')} requests/s: ${figure}`, ...columns.map(([title]) => title)],
      Array.from(loads, ([load, results]) => [load, ...columns.map(([_, formatCell]) => formatCell(results))]),
    );
  const isOverloaded = [...loads.values()].some((results) =>
    systems.some((system) => medianOf(results, system, 'skippedPercent') > 0),
  );
  return [
    formatTable('server CPU, ms per request', [...columnsOf(['cpu_ms']), ...ratios]),
    formatTable(
      'log entries per request',
      columnsOf(['entries'], (entries) => entries.toFixed(2)),
    ),
    formatTable('p50 / p99 in ms', columnsOf(['p50_ms', 'p99_ms'])),
    ...(isOverloaded ? [formatTable('% skipped because of overload', columnsOf(['skippedPercent']))] : []),
  ];
}
