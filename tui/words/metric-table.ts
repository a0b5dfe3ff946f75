/** Metrics for people: a row for each metric, a column for each node, and one for limits. Exact numbers are in the JSON. */
import type { CallOptions, Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { METRIC_PREFIX, METRICS, type MetricPage, type MetricRow } from '../../protocol/metrics.js';
import { type CommandCall, type CommandOutcome, outcomeOf } from '../session/call.js';
import { NODE_RESPONSE_CODES, queryMembers } from '../session/survey.js';

/** One value of a metric on one node. */
export interface MetricOfNode {
  readonly node: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

type Row = Record<string, string | null>;

/** The metrics of the catalogue, in the order of their rows. Others follow. */
const PLACES = Object.keys(METRICS);

/** A row for each metric, in the order of the catalogue. null: the node has no such value. */
export function metricTable(values: readonly MetricOfNode[]): Row[] {
  const nodes = [...new Set(values.map(({ node }) => node))];
  const hasLimits = values.some(({ name }) => name.endsWith('_limit'));
  const rowsByMetric = new Map<string, Map<string, Row>>(PLACES.map((metric) => [metric, new Map()]));
  for (const { node, name, labels, value } of values) {
    const { metric, ending, text } = read(name, value);
    const isLimit = ending === '_limit';
    const title = titleOf(isLimit ? metric : `${metric}${ending}`, labels);
    const rows = rowsByMetric.get(metric) ?? new Map<string, Row>();
    const row = rows.get(title) ?? emptyRow(title, nodes, hasLimits);
    row[isLimit ? 'limit' : columnOf(node)] = text;
    rowsByMetric.set(metric, rows.set(title, row));
  }
  return [...rowsByMetric.values()].flatMap((rows) => [...rows.values()]);
}

/** A node can have the name of one of the other columns. */
function columnOf(node: string): string {
  return node === 'metric' || node === 'limit' ? `node ${node}` : node;
}

function emptyRow(metric: string, nodes: readonly string[], hasLimits: boolean): Row {
  return {
    metric,
    ...Object.fromEntries(nodes.map((id) => [columnOf(id), null])),
    ...(hasLimits ? { limit: null } : {}),
  };
}

/** Takes a name apart: `concord_disk_sync_seconds_count` is the `_count` of `disk_sync_seconds`. */
function read(name: string, value: number): { metric: string; ending: string; text: string } {
  const short = name.startsWith(METRIC_PREFIX) ? name.slice(METRIC_PREFIX.length) : name;
  const [ending = ''] = /_(?:sum|count|bucket|limit)$/.exec(short) ?? [];
  const metric = short.slice(0, short.length - ending.length);
  const isCount = ending === '_count' || ending === '_bucket';
  return { metric, ending, text: textOf(value, isCount ? 'values' : unitOf(metric)) };
}

function unitOf(metric: string): string {
  return Object.entries(METRICS).find(([name]) => name === metric)?.[1].unit ?? '';
}

/** The title of a row, without the prefix that all names have: `commands_total{operation=queue.enqueue,outcome=done}`. */
function titleOf(name: string, labels: Readonly<Record<string, string>>): string {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}=${value}`);
  return pairs.length === 0 ? name : `${name}{${pairs.join(',')}}`;
}

/** A number with three digits and its unit. A number without a unit, such as an index, is written in full. */
function textOf(value: number, unit: string): string {
  if (value === 0 || unit === '') return String(value);
  if (unit === 'seconds') return secondsText(value);
  const suffix = unit === 'bytes' ? 'B' : '';
  for (const [least, size, letter] of SIZES) if (value >= least) return `${digits(value / size)}${letter}${suffix}`;
  return `${value}${suffix}`;
}

const SIZES = [
  [1e9, 1e9, 'G'],
  [1e6, 1e6, 'M'],
  [1e4, 1e3, 'k'],
] as const;

function secondsText(seconds: number): string {
  if (seconds < 0.001) return `${digits(seconds * 1e6)}us`;
  if (seconds < 1) return `${digits(seconds * 1000)}ms`;
  return seconds < 1000 ? `${digits(seconds)}s` : `${Math.round(seconds)}s`;
}

function digits(value: number): number {
  return value < 1000 ? Number(value.toPrecision(3)) : Math.round(value);
}

/** A row for each value of all nodes, or of the node that the command names. */
export async function metricsOf(pattern: string, call: CommandCall): Promise<CommandOutcome<MetricOfNode[]>> {
  if (call.namedNode !== undefined) {
    const { receipt, rows } = await allOf(await call.cluster(), pattern, call.callOptions(call.namedNode));
    return outcomeOf(receipt, rowsOf(receipt.node, rows));
  }
  const asked = await queryMembers(call, async (cluster, options) => (await allOf(cluster, pattern, options)).rows);
  return { result: asked.flatMap(({ id, response }) => rowsOf(id, response)) };
}

/** All rows of one node, which come in pages. @throws ConcordError */
async function allOf(cluster: Cluster, pattern: string, options: CallOptions) {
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

function rowsOf(node: string, answer: unknown): MetricOfNode[] {
  // A node that does not answer has one row, by which people see that it is missing.
  if (answer instanceof ConcordError && !NODE_RESPONSE_CODES.has(answer.code))
    return [{ node, name: `${METRIC_PREFIX}up`, labels: {}, value: 0 }];
  if (answer instanceof ConcordError) throw answer;
  return (answer as readonly MetricRow[]).map(([name, labels, value]) => ({ node, name, labels, value }));
}
