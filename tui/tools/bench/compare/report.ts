/** Formats the results of `bench compare` as human-readable tables of 80 columns. */
import { formatTable } from '../../../format/table.js';
import type { ServerDurability } from '../drivers/servers.js';
import { countPutKeys } from '../load/workloads.js';
import { formatErrorCounts, roundForDisplay, type ServerComparison } from '../measurement/results.js';

const DURABILITY_LABELS: Readonly<Record<ServerDurability, string>> = {
  majority: 'on the disks of a majority',
  memory: 'in memory only',
};
/** If the load generator uses at least this share of a core, it may be the bottleneck. */
const BOTTLENECK_CORE_SHARE = 0.9;

/** Formats a table per set of comparable results, a table of servers, and any warnings. `results` must not be empty. */
export function formatComparison(results: readonly ServerComparison[]): string {
  const [{ size, seconds }] = results as [ServerComparison];
  const clients = Math.max(...results.map((result) => result.clients));
  const runs = Math.max(...results.map(({ per_second_of }) => per_second_of.length));
  return [
    `values of ${size} B over ${clients} connections, ${runs === 1 ? 'one run' : `median of ${runs} interleaved runs`} of ${roundForDisplay(seconds)} s`,
    'Compare only rows of the same table.',
    ...[...new Set(results.map(describeLoad))].flatMap((heading) => [
      '',
      heading,
      formatTable(results.filter((result) => describeLoad(result) === heading).map(toSpeedRow)),
    ]),
    '',
    formatTable([...new Map(results.map((result) => [result.server, toServerRow(result)])).values()]),
    ...results.flatMap(formatWarnings),
  ].join('\n');
}

function describeLoad({ workload, size, durable }: ServerComparison): string {
  const load = workload === 'put' ? `Puts over ${countPutKeys(size)} keys` : 'Enqueues into one queue';
  return `${load}, ${DURABILITY_LABELS[durable]}:`;
}

function toSpeedRow(result: ServerComparison): object {
  return {
    'in flight': result.in_flight,
    server: result.server,
    'a second': result.per_second,
    'p50 ms': roundForDisplay(result.p50_ms),
    'p99 ms': roundForDisplay(result.p99_ms),
    'load core': result.client_core_share,
    others: result.other_cores,
    errors: result.errors,
  };
}

function toServerRow({ server, version, command, nodes, durable }: ServerComparison): object {
  return { server, version, command, nodes, 'an answered write is': DURABILITY_LABELS[durable] };
}

function formatWarnings(result: ServerComparison): string[] {
  const { in_flight, server, errors, error_codes, elections, client_core_share } = result;
  const note = (text: string) => `! ${server}, ${in_flight} in flight: ${text}`;
  return [
    ...(errors > 0 ? [note(`${errors} commands failed: ${formatErrorCounts(error_codes)}`)] : []),
    ...(elections > 0 ? [note(`${elections} elections`)] : []),
    ...(client_core_share >= BOTTLENECK_CORE_SHARE ? [note('the load generator may be the bottleneck')] : []),
  ];
}
