/** Fetches metrics and formats them as a table with a column per node and one for limits. Values are rounded. */
import type { CallOptions, Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { METRIC_PREFIX, METRICS, type MetricPage, type MetricRow } from '../../../../protocol/schema/metrics.js';
import { type CommandCall, type CommandOutcome, outcomeOf } from '../../../connection/command-call.js';
import { NODE_SENT_ERROR_CODES, queryMembers } from '../../../health/cluster-status.js';

export interface NodeMetricValue {
  readonly node: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

type MetricTableRow = Record<string, string | null>;

/** Registered metrics in display order. Unregistered metrics are listed after them. */
const METRIC_ORDER = Object.keys(METRICS);

/** Returns one row per metric, in registry order. A cell is null if the node has no such value. */
export function buildMetricTable(values: readonly NodeMetricValue[]): MetricTableRow[] {
  const nodes = [...new Set(values.map(({ node }) => node))];
  const hasLimits = values.some(({ name }) => name.endsWith('_limit'));
  const rowsByMetric = new Map<string, Map<string, MetricTableRow>>(METRIC_ORDER.map((metric) => [metric, new Map()]));
  for (const { node, name, labels, value } of values) {
    const { metric, suffix, text } = parseMetric(name, value);
    const isLimit = suffix === '_limit';
    const title = formatTitle(isLimit ? metric : `${metric}${suffix}`, labels);
    const rows = rowsByMetric.get(metric) ?? new Map<string, MetricTableRow>();
    const row = rows.get(title) ?? createEmptyRow(title, nodes, hasLimits);
    row[isLimit ? 'limit' : columnNameOf(node)] = text;
    rowsByMetric.set(metric, rows.set(title, row));
  }
  return [...rowsByMetric.values()].flatMap((rows) => [...rows.values()]);
}

/** Prefixes a node ID that collides with the `metric` or `limit` column. */
function columnNameOf(node: string): string {
  return node === 'metric' || node === 'limit' ? `node ${node}` : node;
}

function createEmptyRow(metric: string, nodes: readonly string[], hasLimits: boolean): MetricTableRow {
  return {
    metric,
    ...Object.fromEntries(nodes.map((id) => [columnNameOf(id), null])),
    ...(hasLimits ? { limit: null } : {}),
  };
}

/** Splits a name such as `concord_disk_sync_seconds_count` into metric and suffix, and formats the value. */
function parseMetric(name: string, value: number): { metric: string; suffix: string; text: string } {
  const unprefixed = name.startsWith(METRIC_PREFIX) ? name.slice(METRIC_PREFIX.length) : name;
  const [suffix = ''] = /_(?:sum|count|bucket|limit)$/.exec(unprefixed) ?? [];
  const metric = unprefixed.slice(0, unprefixed.length - suffix.length);
  const isCount = suffix === '_count' || suffix === '_bucket';
  return { metric, suffix, text: formatMetricValue(value, isCount ? 'values' : unitOf(metric)) };
}

function unitOf(metric: string): string {
  return Object.entries(METRICS).find(([name]) => name === metric)?.[1].unit ?? '';
}

/** Formats a metric name with its labels: `commands_total{operation=queue.enqueue,outcome=done}`. */
function formatTitle(name: string, labels: Readonly<Record<string, string>>): string {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}=${value}`);
  return pairs.length === 0 ? name : `${name}{${pairs.join(',')}}`;
}

/** Rounds to three significant digits and adds the unit. A unitless value, such as a log index, is not rounded. */
function formatMetricValue(value: number, unit: string): string {
  if (value === 0 || unit === '') return String(value);
  if (unit === 'seconds') return formatSeconds(value);
  const unitSuffix = unit === 'bytes' ? 'B' : '';
  for (const [threshold, divisor, prefix] of SI_PREFIXES)
    if (value >= threshold) return `${roundToThreeDigits(value / divisor)}${prefix}${unitSuffix}`;
  return `${value}${unitSuffix}`;
}

const SI_PREFIXES = [
  [1e9, 1e9, 'G'],
  [1e6, 1e6, 'M'],
  [1e4, 1e3, 'k'],
] as const;

function formatSeconds(seconds: number): string {
  if (seconds < 0.001) return `${roundToThreeDigits(seconds * 1e6)}us`;
  if (seconds < 1) return `${roundToThreeDigits(seconds * 1000)}ms`;
  return seconds < 1000 ? `${roundToThreeDigits(seconds)}s` : `${Math.round(seconds)}s`;
}

function roundToThreeDigits(value: number): number {
  return value < 1000 ? Number(value.toPrecision(3)) : Math.round(value);
}

export async function fetchMetrics(pattern: string, call: CommandCall): Promise<CommandOutcome<NodeMetricValue[]>> {
  if (call.namedNode !== undefined) {
    const { receipt, rows } = await fetchNodeMetrics(await call.cluster(), pattern, call.callOptions(call.namedNode));
    return outcomeOf(receipt, toMetricValues(receipt.node, rows));
  }
  const responses = await queryMembers(
    call,
    async (cluster, options) => (await fetchNodeMetrics(cluster, pattern, options)).rows,
  );
  return { result: responses.flatMap(({ id, response }) => toMetricValues(id, response)) };
}

async function fetchNodeMetrics(cluster: Cluster, pattern: string, options: CallOptions) {
  const rows: MetricRow[] = [];
  for (let from = 0; ;) {
    const receipt = await cluster.admin('metrics', { pattern, from }, options);
    const page = receipt.value as MetricPage;
    rows.push(...page.rows);
    if (page.next === null) return { receipt, rows };
    from = page.next;
  }
}

function toMetricValues(node: string, response: unknown): NodeMetricValue[] {
  // An unresponsive node gets the single row `concord_up 0`, so that its absence is visible.
  if (response instanceof ConcordError && !NODE_SENT_ERROR_CODES.has(response.code))
    return [{ node, name: `${METRIC_PREFIX}up`, labels: {}, value: 0 }];
  if (response instanceof ConcordError) throw response;
  return (response as readonly MetricRow[]).map(([name, labels, value]) => ({ node, name, labels, value }));
}
