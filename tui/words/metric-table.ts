/** Metrics for people: a row for each metric, a column for each node, and one for limits. Exact numbers are in the JSON. */
import type { CallOptions, Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { METRIC_PREFIX, METRICS, type MetricPage, type MetricRow } from '../../protocol/metrics.js';
import { type CommandCall, type CommandOutcome, outcomeOf } from '../session/call.js';
import { NODE_RESPONSE_CODES, queryMembers } from '../session/survey.js';

/** One value of a metric on one node. */
export interface NodeMetricValue {
  readonly node: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

type MetricTableRow = Record<string, string | null>;

/** The metrics of the catalogue, in the order of their rows. Others follow. */
const METRIC_ORDER = Object.keys(METRICS);

/** A row for each metric, in the order of the catalogue. null: the node has no such value. */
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

/** A node can have the name of one of the other columns. */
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

/** Takes a name apart: `concord_disk_sync_seconds_count` is the `_count` of `disk_sync_seconds`. */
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

/** The title of a row, without the prefix that all names have: `commands_total{operation=queue.enqueue,outcome=done}`. */
function formatTitle(name: string, labels: Readonly<Record<string, string>>): string {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}=${value}`);
  return pairs.length === 0 ? name : `${name}{${pairs.join(',')}}`;
}

/** A number with three digits and its unit. A number without a unit, such as an index, is written in full. */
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

/** A row for each value of all nodes, or of the node that the command names. */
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

/** All rows of one node, which come in pages. @throws ConcordError */
async function fetchNodeMetrics(cluster: Cluster, pattern: string, options: CallOptions) {
  const rows: MetricRow[] = [];
  for (let from = 0; ; ) {
    const receipt = await cluster.admin('metrics', { pattern, from }, options);
    // A node of an earlier version answers with all rows at once.
    const page = Array.isArray(receipt.value) ? { rows: receipt.value, next: null } : (receipt.value as MetricPage);
    rows.push(...page.rows);
    if (page.next === null) return { receipt, rows };
    from = page.next;
  }
}

function toMetricValues(node: string, response: unknown): NodeMetricValue[] {
  // A node that does not answer has one row, by which people see that it is missing.
  if (response instanceof ConcordError && !NODE_RESPONSE_CODES.has(response.code))
    return [{ node, name: `${METRIC_PREFIX}up`, labels: {}, value: 0 }];
  if (response instanceof ConcordError) throw response;
  return (response as readonly MetricRow[]).map(([name, labels, value]) => ({ node, name, labels, value }));
}
