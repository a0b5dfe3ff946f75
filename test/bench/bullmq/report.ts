/** Formats the medians of the runs as the Markdown tables of the benchmark page. */
import { median } from '../../../tui/tools/bench/measurement/results.js';
import { formatMarkdownTable } from '../../support/report.js';
import { formatMeasurement, formatRatio } from '../comparisons.js';
import type { Latency } from './arrival-loads.js';
import type { FleetResult, FleetSettings } from './fleet.js';
import { SYSTEM_TITLES, type SystemId } from './systems.js';

export interface LoadResults<Result> {
  readonly title: string;
  readonly runs: Readonly<Partial<Record<SystemId, readonly Result[]>>>;
}

const RATIOS: readonly { readonly title: string; readonly of: SystemId; readonly to: SystemId }[] = [
  { title: '3 nodes ÷ synced', of: 'concord', to: 'bullmq-redis' },
  { title: '1 node ÷ synced', of: 'concord-single', to: 'bullmq-redis' },
  { title: '3 nodes ÷ no persistence', of: 'concord', to: 'bullmq-redis-memory' },
  { title: 'On Concord ÷ on PostgreSQL', of: 'bullmq-concord', to: 'bullmq-postgres' },
  { title: 'On Concord ÷ synced', of: 'bullmq-concord', to: 'bullmq-redis' },
  { title: 'On Concord ÷ majority', of: 'bullmq-concord', to: 'bullmq-redis-majority' },
  { title: 'On Concord ÷ asynchronous', of: 'bullmq-concord', to: 'bullmq-redis-replicated' },
];

export function formatThroughputTable(systems: readonly SystemId[], loads: readonly LoadResults<number>[]): string {
  const ratios = RATIOS.filter(({ of, to }) => systems.includes(of) && systems.includes(to));
  return formatMarkdownTable(
    ['Jobs per second', ...systems.map((system) => SYSTEM_TITLES[system]), ...ratios.map(({ title }) => title)],
    loads.map(({ title, runs }) => [
      title,
      ...systems.map((system) => (runs[system] ? formatMeasurement(median(runs[system])) : '-')),
      ...ratios.map(({ of, to }) => (runs[of] && runs[to] ? formatRatio(median(runs[of]) / median(runs[to])) : '-')),
    ]),
  );
}

export function formatLatencyTable(
  systems: readonly SystemId[],
  loads: readonly LoadResults<Latency>[],
  subject = 'Arrival to handler',
): string {
  const formatCell = (runs: readonly Latency[]) =>
    (['p50_ms', 'p99_ms'] as const).map((key) => formatMeasurement(median(runs.map((run) => run[key])))).join(' / ');
  return formatMarkdownTable(
    [`${subject}, p50 / p99 in ms`, ...systems.map((system) => SYSTEM_TITLES[system])],
    loads.map(({ title, runs }) => [title, ...systems.map((system) => formatCell(runs[system] ?? []))]),
  );
}

export function formatFleetTable(
  systems: readonly SystemId[],
  { instances, queues }: FleetSettings,
  runsByRate: ReadonlyMap<number, LoadResults<FleetResult>['runs']>,
): string {
  const rows = [...runsByRate].flatMap(([rate, runs]) => {
    const toRow = (title: string, key: keyof FleetResult) => [
      `${rate === 0 ? 'Idle' : `${rate} jobs/s`}: ${title}`,
      ...systems.map((system) => {
        const values = (runs[system] ?? []).flatMap((run) => run[key] ?? []);
        return values.length === 0 ? '-' : formatMeasurement(median(values));
      }),
    ];
    return [
      toRow(`log entries per ${rate === 0 ? 'second' : 'job'}`, 'entries'),
      toRow('server CPU, ms/s', 'cpu_ms_per_s'),
      ...(rate === 0 ? [] : [toRow('median ms from add to handler', 'p50_ms')]),
    ];
  });
  const title = `Fleet of ${instances} instances with ${queues} queues each`;
  return formatMarkdownTable([title, ...systems.map((system) => SYSTEM_TITLES[system])], rows);
}
