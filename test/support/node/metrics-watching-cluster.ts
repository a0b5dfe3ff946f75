/** A simulated cluster that checks selected metrics after every event, and records which of them have increased. */
import type { MetricName, MetricRow } from '../../../protocol/schema/metrics.js';
import { SimulatedCluster } from '../../simulation/cluster/cluster.js';

export class MetricsWatchingCluster extends SimulatedCluster {
  /** The initial value of each series, keyed by node, metric name and labels. */
  readonly #baselineValues = new Map<string, number>();
  /** Metrics that have risen above their baseline on any node. The baseline is 0 for a node that was not yet up. */
  readonly increasedMetrics = new Set<string>();
  /**
   * The names of the metrics to read after each event. Reading all metrics thousands of times would dominate the test's
   * run time.
   */
  #watchedMetrics: ReadonlySet<string> = new Set();

  /** Starts watching the given metrics, with their current values as the baseline. */
  watchMetrics(watched: readonly MetricName[]): void {
    this.#watchedMetrics = new Set(watched);
    this.#baselineValues.clear();
    this.increasedMetrics.clear();
    for (const id of this.ids)
      if (this.isUp(id)) this.#forEachValue(id, (key, _, value) => this.#baselineValues.set(key, value));
  }

  protected override check(): void {
    const activeNodes = this.time.recentlyRunProcesses
      .map(({ name }) => name)
      .filter((name) => this.ids.includes(name));
    super.check();
    for (const id of activeNodes)
      this.#forEachValue(id, (key, name, value) => {
        if (value > (this.#baselineValues.get(key) ?? 0)) this.increasedMetrics.add(name);
      });
  }

  #forEachValue(id: string, visit: (key: string, name: string, value: number) => void): void {
    if (this.replica(id, 'c') === undefined) return;
    for (const { name: metric, rows } of this.node(id).metrics.series) {
      if (!this.#watchedMetrics.has(metric)) continue;
      for (const [name, labels, value] of rows() satisfies MetricRow[])
        visit(`${id} ${name} ${Object.values(labels).join()}`, name, value);
    }
  }
}
