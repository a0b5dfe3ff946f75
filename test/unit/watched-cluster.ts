/** A simulated cluster some of whose metrics are looked at after every event: which of them have grown. */
import type { MetricName, MetricRow } from '../../protocol/metrics.js';
import { SimulatedCluster } from '../simulation/cluster.js';

export class MetricsWatchingCluster extends SimulatedCluster {
  /** By node, name and labels: the value at first. */
  readonly #baseline = new Map<string, number>();
  /** Names of which some value on some node has risen above what it was at first; before a node is up, all of its are 0. */
  readonly increased = new Set<string>();
  /** There are thousands of events: reading every metric after each would take most of the time. */
  #watched: ReadonlySet<string> = new Set();

  /** From here on, these are looked at, and what is now is what was at first. */
  watchMetrics(watched: readonly MetricName[]): void {
    this.#watched = new Set(watched);
    this.#baseline.clear();
    this.increased.clear();
    for (const id of this.ids)
      if (this.isUp(id)) this.#forEachValue(id, (key, _, value) => this.#baseline.set(key, value));
  }

  protected override check(): void {
    const activeNodes = this.time.activeProcesses.map(({ name }) => name).filter((name) => this.ids.includes(name));
    super.check();
    for (const id of activeNodes)
      this.#forEachValue(id, (key, name, value) => {
        if (value > (this.#baseline.get(key) ?? 0)) this.increased.add(name);
      });
  }

  #forEachValue(id: string, visit: (key: string, name: string, value: number) => void): void {
    if (this.replica(id, 'c') === undefined) return;
    for (const { name: metric, rows } of this.node(id).metrics.series) {
      if (!this.#watched.has(metric)) continue;
      for (const [name, labels, value] of rows() satisfies MetricRow[])
        visit(`${id} ${name} ${Object.values(labels).join()}`, name, value);
    }
  }
}
