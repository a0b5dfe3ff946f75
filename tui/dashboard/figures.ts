/** What the nodes do, second by second: the lines of the charts. Pure. */
import type { MetricRow } from '../../protocol/metrics.js';
import { isLive, sortedNodes } from '../session/selectors.js';
import type { NodeView, ScreenState } from '../session/state.js';

/** Seconds that a chart shows. */
export const CHART_SECONDS = 60;

/** One value a node and second; null where there was none. */
export type NodeSeries = ReadonlyMap<string, readonly (number | null)[]>;

/** Entries that the groups led by a node have committed: what it has decided. A group's count goes on with its next leader. */
export class CommitRates {
  readonly #commitIndexes = new Map<string, number>();
  #sampledAt: number | null = null;
  #series = new Map<string, (number | null)[]>();

  get series(): NodeSeries {
    return this.#series;
  }

  /** The next sample. */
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
      count += Math.max(0, commit - (this.#commitIndexes.get(id) ?? commit));
      this.#commitIndexes.set(id, Math.max(commit, this.#commitIndexes.get(id) ?? 0));
    }
    return count;
  }
}

/** Mean time that commands took a node to answer, ms, of those that it answered since the last sample. */
export class MeanLatencies {
  readonly #previous = new Map<string, { seconds: number; count: number }>();
  #series = new Map<string, (number | null)[]>();

  get series(): NodeSeries {
    return this.#series;
  }

  /** `rows`: what each node tells of the metric `command_seconds`, null for one that does not answer. */
  addSample(nodes: ReadonlyMap<string, readonly MetricRow[] | null>): void {
    const means = new Map<string, number | null>();
    for (const [id, rows] of nodes) means.set(id, rows === null ? null : this.#mean(id, rows));
    this.#series = appendValues(this.#series, means);
  }

  #mean(id: string, rows: readonly MetricRow[]): number | null {
    const sum = (suffix: string) =>
      rows.reduce((total, [name, , value]) => (name.endsWith(suffix) ? total + value : total), 0);
    const now = { seconds: sum('_sum'), count: sum('_count') };
    const before = this.#previous.get(id) ?? now;
    this.#previous.set(id, now);
    const count = now.count - before.count;
    // A count that goes back is that of another process.
    return count > 0 ? (1000 * (now.seconds - before.seconds)) / count : null;
  }
}

/** The series with one more value each, no longer than a chart shows. A node that is gone leaves when its last value does. */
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
