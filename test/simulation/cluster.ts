/** Real nodes and their clients in one simulated world, which is made from one seed. All promises are checked after every event. */

import type { Node } from '../../node/node.js';
import { allMembers } from '../../node/raft/quorum.js';
import type { Replica } from '../../node/replicas/replica.js';
import type { ClusterMap } from '../../node/services/cluster/cluster-map.js';
import { connect } from '../../protocol/client/index.js';
import { createRenewer } from '../../protocol/client/session/deputy/deputy.js';
import type { Cluster, ConnectOptions } from '../../protocol/client/types.js';
import type { ClientIdentity, Network } from '../../protocol/env.js';
import { SimulatedNodes } from './nodes.js';
import type { Process } from './time.js';

export class SimulatedCluster extends SimulatedNodes {
  /** Called when a node has done something. */
  looked: (node: Node, id: string) => void = () => {};
  /** Called when the process of a client has done something. */
  clientMoved: (name: string) => void = () => {};
  readonly #clients = new Map<string, Process>();
  readonly #connected = new Map<string, Cluster>();

  /** Starts a client of the cluster: a process with a thread for its deputy. With `identity` it logs in as a user. */
  async client(name: string, options: Partial<ConnectOptions> = {}, identity?: ClientIdentity): Promise<Cluster> {
    const process = this.time.process(name, true, this.options.clock?.());
    this.#clients.set(name, process);
    const client = await connect({
      nodes: [...this.machines.values()].map(({ address }) => address),
      clientId: name,
      env: {
        scheduler: process,
        network: this.#networkOf(process, identity),
        random: this.random,
        deputy: () => {
          const thread = process.thread();
          const order = createRenewer({ scheduler: thread, network: this.#networkOf(thread, identity) });
          return { now: () => thread.now(), keep: (kept) => thread.defer(() => order(0, kept)) };
        },
      },
      ...options,
    });
    this.#connected.set(name, client);
    return client;
  }

  /** The process of a client, so that a test can pause it or let it compute. */
  processOf(client: string): Process {
    const process = this.#clients.get(client);
    if (process === undefined) throw new Error(`no client ${client}`);
    return process;
  }

  /** Kills a client for good. */
  killClient(name: string): void {
    const process = this.processOf(name);
    this.note(`${name} is killed`);
    process.kill();
    for (const one of process.all) this.network.died(one);
    this.time.add(0, () => this.dismiss([name]), this.tester);
  }

  /** Closes the workers of clients. Otherwise they would listen to the end of this very process, and keep everything here in memory. */
  dismiss(names: Iterable<string> = this.#connected.keys()): void {
    for (const name of names) {
      const client = this.#connected.get(name) as unknown as { readonly workers: ReadonlySet<{ close(): void }> };
      for (const worker of [...(client?.workers ?? [])]) worker.close();
    }
  }

  /** The newest map of the cluster that any running node has applied; undefined before there is one. */
  get map(): ClusterMap | undefined {
    const maps = this.#nodes().map(({ node }) => node.groups.clusterMap);
    return maps.filter(({ changedIndex }) => changedIndex > 0).sort((a, b) => b.changedIndex - a.changedIndex)[0];
  }

  /** Names of the nodes that lead `group` now. */
  leaders(group: string): string[] {
    return this.#nodes()
      .filter(({ node }) => node.groups.replica(group)?.raft.isLeader)
      .map(({ id }) => id);
  }

  /** Nodes that are members of `group` by the last committed configuration, running or not. */
  partners(group: string): string[] {
    return allMembers(this.judge.configuration(group)).sort();
  }

  /** True if a majority of the group's voters is running with a clock that is right to within a second. */
  knowsDate(group: string): boolean {
    const { voters } = this.judge.configuration(group);
    return (
      2 * voters.filter((id) => this.isUp(id) && Math.abs(this.machine(id).wrong_ms) < 1000).length > voters.length
    );
  }

  /** The index that all running members of the group have applied; null while they differ, or while one of them is being restored. */
  converged(group: string): number | null {
    const replicas = this.#replicas(group);
    const applied = new Set(replicas.map(({ suspended, applied: index }) => (suspended ? -1 : index)));
    const [index = -1] = applied;
    return applied.size === 1 && index >= 0 ? index : null;
  }

  /** The hashes of a group's state on all running members. */
  fingerprints(group: string): string[] {
    return this.#replicas(group).map(({ machine }) => machine.fingerprint());
  }

  /** Checks the nodes that have done something since the last call. @throws BrokenPromise, InvariantError */
  protected override check(): void {
    if (this.failure !== null) throw this.failure;
    const { ran } = this.time;
    if (ran.length === 0) return;
    for (const process of ran) {
      const { name } = process;
      const node = this.machines.get(name)?.node;
      if (node == null) {
        if (this.#clients.get(name) === process) this.clientMoved(name);
        continue;
      }
      this.judge.look(name, node);
      this.looked(node, name);
    }
    ran.length = 0;
  }

  #networkOf(process: Process, identity: ClientIdentity | undefined): Network {
    const network = this.network.of(process);
    if (identity === undefined) return network;
    return { ...network, identity, connect: (to, handlers) => network.connect(to, handlers, { asNobody: true }) };
  }

  #nodes(): { id: string; node: Node }[] {
    const nodes: { id: string; node: Node }[] = [];
    for (const { id, node } of this.machines.values()) if (node !== null) nodes.push({ id, node });
    return nodes;
  }

  #replicas(group: string): Replica[] {
    return this.partners(group).flatMap((id) => this.replica(id, group) ?? []);
  }
}
