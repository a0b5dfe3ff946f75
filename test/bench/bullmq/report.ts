/** Formats the medians of the runs as the Markdown tables of the benchmark page. */
import { median } from '../../../tui/tools/bench/measurement/results.js';
import { formatMarkdownTable } from '../comparisons.js';
import type { Latency } from './arrival-loads.js';
import { type BySystem, SYSTEM_IDS, type SystemId } from './interleaving.js';

export interface LoadResults<Result> {
  readonly title: string;
  readonly runs: BySystem<readonly Result[]>;
}

const SYSTEM_TITLES: BySystem<string> = {
  threeNodes: 'Concord, 3 nodes',
  oneNode: 'Concord, 1 node',
  syncedRedis: 'BullMQ, synced',
  memoryRedis: 'BullMQ, no persistence',
};
const SYSTEM_COLUMNS = SYSTEM_IDS.map((system) => SYSTEM_TITLES[system]);

const RATIOS: readonly { readonly title: string; readonly of: SystemId; readonly to: SystemId }[] = [
  { title: '3 nodes ÷ synced', of: 'threeNodes', to: 'syncedRedis' },
  { title: '1 node ÷ synced', of: 'oneNode', to: 'syncedRedis' },
  { title: '3 nodes ÷ no persistence', of: 'threeNodes', to: 'memoryRedis' },
];

export function formatThroughputTable(loads: readonly LoadResults<number>[]): string {
  return formatMarkdownTable(
    ['Jobs per second', ...SYSTEM_COLUMNS, ...RATIOS.map(({ title }) => title)],
    loads.map(({ title, runs }) => [
      title,
      ...SYSTEM_IDS.map((system) => median(runs[system]).toLocaleString('en-US', { maximumSignificantDigits: 3 })),
      ...RATIOS.map(({ of, to }) => (median(runs[of]) / median(runs[to])).toFixed(2)),
    ]),
  );
}

export function formatLatencyTable(loads: readonly LoadResults<Latency>[]): string {
  const formatCell = (runs: readonly Latency[]) =>
    (['p50_ms', 'p99_ms'] as const).map((key) => median(runs.map((run) => run[key])).toFixed(1)).join(' / ');
  return formatMarkdownTable(
    ['Arrival to handler, p50 / p99 in ms', ...SYSTEM_COLUMNS],
    loads.map(({ title, runs }) => [title, ...SYSTEM_IDS.map((system) => formatCell(runs[system]))]),
  );
}
