/** Chooses the faults and repairs of a screen scenario. They accumulate, and at least one node keeps running. */
import type { Cluster } from '../../../protocol/client/types.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { runningNodes } from './ground-truth.js';

export class RandomFaults {
  readonly #cluster: SimulatedCluster;
  readonly #injector: Cluster | null;
  /** For each node, the peers that its injected faults cut off. The faults end with the node's process. */
  readonly #injectedCuts = new Map<string, readonly string[]>();

  /** If `injector` is a client, it cuts links as `partition` and `lose` do. Otherwise the network cuts them. */
  constructor(cluster: SimulatedCluster, injector: Cluster | null) {
    this.#cluster = cluster;
    this.#injector = injector;
  }

  readonly isBlocked = (from: string, to: string): boolean =>
    this.#cluster.network.isBlocked(from, to) || this.#injectedCuts.get(from)?.includes(to) === true;

  /** Applies one change, and returns its description. */
  async applyNext(): Promise<string> {
    const cluster = this.#cluster;
    const remaining = cluster.ids;
    const ids = cluster.ids.flatMap(() => remaining.splice(cluster.randomBelow(remaining.length), 1));
    const running = ids.filter((id) => runningNodes(cluster).includes(id));
    const size = 1 + cluster.randomBelow(ids.length - 1);
    const faults = [
      ...[false, true].flatMap((isOneWay) => [
        () => this.#cut(ids.slice(0, size), ids.slice(size), isOneWay),
        () => this.#cut(ids.slice(0, 1), ids.slice(1, 2), isOneWay),
      ]),
      ...running.slice(1, 2).flatMap((id) => [() => this.#control('kill', id), () => this.#control('pause', id)]),
    ];
    const revivals = ids
      .filter((id) => !running.includes(id))
      .map((id) => () => this.#control(cluster.isUp(id) ? 'resume' : 'start', id));
    const hasCuts = !cluster.network.isUnimpaired || this.#injectedCuts.size > 0;
    const repairs = [...revivals, ...(hasCuts ? [() => this.#heal()] : [])];
    const repairAll = async () => (await Promise.all(repairs.map((repair) => repair()))).join(', ');
    const changes = repairs.length > 0 && cluster.randomBelow(2) === 0 ? [...repairs, repairAll] : faults;
    return (changes[cluster.randomBelow(changes.length)] ?? repairAll)();
  }

  #control(action: 'kill' | 'pause' | 'start' | 'resume', id: string): string {
    this.#cluster[action](id);
    if (action === 'kill') this.#injectedCuts.delete(id);
    return `${action} ${id}`;
  }

  async #cut(from: string[], to: string[], isOneWay: boolean): Promise<string> {
    for (const node of from) await this.#block(node, to, isOneWay);
    if (!isOneWay) for (const node of to) await this.#block(node, from, isOneWay);
    return `${this.#injector ? 'inject' : 'cut'} ${from.sort().join(' ')} ${isOneWay ? '>' : '|'} ${to.sort().join(' ')}`;
  }

  async #block(node: string, peers: readonly string[], isOneWay: boolean): Promise<void> {
    if (this.#injector === null) for (const peer of peers) this.#cluster.network.block(node, peer);
    else if (runningNodes(this.#cluster).includes(node)) {
      if (isOneWay) await this.#injector.admin('lose', { peers, percent: 100 }, { node });
      else await this.#injector.admin('partition', { peers, way: 'both' }, { node });
      this.#injectedCuts.set(node, [...(this.#injectedCuts.get(node) ?? []), ...peers]);
    }
  }

  async #heal(): Promise<string> {
    this.#cluster.heal();
    for (const node of runningNodes(this.#cluster))
      if (this.#injectedCuts.delete(node)) await this.#injector?.admin('heal', { peers: null }, { node });
    return 'heal';
  }
}
