/** Computes the per-second time series for the dashboard's charts. It performs no I/O. */
import { type MetricRow, toMetricFields } from '../../../protocol/schema/metrics.js';
import { isGroupAvailable } from '../../screen/state/group-summaries.js';
import type { NodeView, ScreenState } from '../../screen/state/screen-state.js';
import { isLive, sortedNodes } from '../../screen/state/selectors.js';

export const CHART_SECONDS = 60;

/** One value per second for each node; null where a sample is missing. */
export type NodeSeries = ReadonlyMap<string, readonly (number | null)[]>;

/** Entries committed per second by the Raft groups that each node leads. A group's count continues across leaders. */
export class CommitRates {
  readonly #commitByGroup = new Map<string, number>();
  #sampledAt: number | null = null;
  #series = new Map<string, (number | null)[]>();

  get series(): NodeSeries {
    return this.#series;
  }

  addSample(state: ScreenState): void {
    const seconds = this.#sampledAt === null ? 0 : (state.now - this.#sampledAt) / 1000;
    this.#sampledAt = state.now;
    const rates = new Map<string, number | null>();
    for (const node of sortedNodes(state)) rates.set(node.id, isLive(state, node) ? this.#countNewCommits(node) : null);
    this.#series = appendValues(this.#series, rates, (count) => (seconds > 0 ? count / seconds : 0));
  }

  #countNewCommits(node: NodeView): number {
    let count = 0;
    for (const [id, { role, commit }] of Object.entries(node.groups)) {
      if (role !== 'leader') continue;
      count += Math.max(0, commit - (this.#commitByGroup.get(id) ?? commit));
      this.#commitByGroup.set(id, Math.max(commit, this.#commitByGroup.get(id) ?? 0));
    }
    return count;
  }
}

/** Each node's mean latency in ms, over the commands that it has completed since the previous sample. */
export class MeanLatencies {
  readonly #lastTotalsByNode = new Map<string, { seconds: number; count: number }>();
  #series = new Map<string, (number | null)[]>();

  get series(): NodeSeries {
    return this.#series;
  }

  /** Takes each node's rows of the metric `command_seconds`, or null for a node that did not respond. */
  addSample(nodes: ReadonlyMap<string, readonly MetricRow[] | null>): void {
    const means = new Map<string, number | null>();
    for (const [id, rows] of nodes) means.set(id, rows === null ? null : this.#meanSinceLastSample(id, rows));
    this.#series = appendValues(this.#series, means);
  }

  #meanSinceLastSample(id: string, rows: readonly MetricRow[]): number | null {
    const sum = (suffix: string) =>
      rows.map(toMetricFields).reduce((total, { name, value }) => (name.endsWith(suffix) ? total + value : total), 0);
    const now = { seconds: sum('_sum'), count: sum('_count') };
    const before = this.#lastTotalsByNode.get(id) ?? now;
    this.#lastTotalsByNode.set(id, now);
    const count = now.count - before.count;
    // A count that has decreased means that the node restarted.
    return count > 0 ? (1000 * (now.seconds - before.seconds)) / count : null;
  }
}

const SHARD_BARS_MAX = 4;

/** Each shard's last reported message count, including in-flight messages and dead letters. */
export class ShardMessages {
  readonly #countByShard = new Map<string, number>();
  #reported = new Map<string, number>();

  /** Takes each node's metrics, or null for a node that did not respond. */
  addSample(nodes: ReadonlyMap<string, readonly MetricRow[] | null>): void {
    this.#reported = new Map();
    for (const [name, { group = '' }, value] of [...nodes.values()].flatMap((rows) => rows ?? []))
      if (name.endsWith('queue_messages')) this.#reported.set(group, Math.max(value, this.#reported.get(group) ?? 0));
    for (const [shard, count] of this.#reported) this.#countByShard.set(shard, count);
  }

  /** Returns the fullest shards. */
  toBars(state: ScreenState): [label: string, count: number][] {
    const isCurrent = (shard: string) => this.#reported.has(shard) && isGroupAvailable(state, shard);
    return [...this.#countByShard]
      .filter(([, count]) => count > 0)
      .sort(([, a], [, b]) => b - a)
      .slice(0, SHARD_BARS_MAX)
      .map(([shard, count]) => [isCurrent(shard) ? shard : `${shard} last known`, count]);
  }
}

/** Appends a value to each series and keeps the last `CHART_SECONDS`. Drops a removed node once it has no values. */
function appendValues(
  series: ReadonlyMap<string, readonly (number | null)[]>,
  values: ReadonlyMap<string, number | null>,
  scale: (value: number) => number = (value) => value,
): Map<string, (number | null)[]> {
  const next = new Map<string, (number | null)[]>();
  for (const id of new Set([...series.keys(), ...values.keys()])) {
    const value = values.get(id) ?? null;
    const past = series.get(id) ?? new Array<null>(CHART_SECONDS).fill(null);
    const points = [...past, value === null ? null : scale(value)].slice(-CHART_SECONDS);
    if (values.has(id) || points.some((point) => point !== null)) next.set(id, points);
  }
  return next;
}
