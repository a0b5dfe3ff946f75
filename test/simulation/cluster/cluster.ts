/**
 * Runs real nodes and clients in one simulated environment, generated from a seed. All invariants are checked after
 * every event.
 */

import type { Node } from '../../../node/process/server/node.js';
import { allMembers } from '../../../node/raft/quorum.js';
import type { Replica } from '../../../node/replication/replicas/replica.js';
import type { ClusterMap } from '../../../node/services/cluster/cluster-map.js';
import { Client } from '../../../protocol/client/cluster.js';
import { connect } from '../../../protocol/client/index.js';
import { createRenewer } from '../../../protocol/client/keepalive/renewer.js';
import type { Cluster, ConnectOptions } from '../../../protocol/client/types.js';
import type { ClientIdentity, Network, ProcessIdentity } from '../../../protocol/platform/env.js';
import { checkNoBudgetIsNegative, listUsedBudgets } from '../checkers/budget-checks.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { SimulatedProcess } from '../environment/time.js';
import { SimulatedNodes } from './nodes.js';

/** The `verifyWaits_ms` of seeded runs, in which few waits last as long as the real interval. */
export const SEEDED_VERIFY_WAITS_MS = 1000;

/** Covers the last flush of cache writes, and the expiry of a killed client's session. */
const BUDGET_RELEASE_MS_MAX = 60_000;

export class SimulatedCluster extends SimulatedNodes {
  /** Called after each event in which a node's process ran. */
  onNodeActivity: (node: Node, id: string) => void = () => {};
  /** Called after each event in which a client's process ran. */
  onClientActivity: (name: string) => void = () => {};
  /** If true, the test makes a node lose waits, so a repair does not fail it. */
  allowsWaitRepairs = false;
  /** Decides whether a new client routes and reads keys as those of release 0.7.0 do. */
  usesTextbookCache: (client: string) => boolean = () => false;
  processIdentityOf = (client: string): ProcessIdentity => ({ host: `host-${client}`, pid: 4711 });
  readonly #clientProcesses = new Map<string, SimulatedProcess>();
  readonly #connectedClients = new Map<string, Client>();

  /** Starts a client process with a keepalive thread. If `identity` is given, the client logs in as that user. */
  async client(name: string, options: Partial<ConnectOptions> = {}, identity?: ClientIdentity): Promise<Cluster> {
    const process = this.time.createProcess(name, true, this.options.clock?.(this.streams.get(`clock ${name}`)));
    this.#clientProcesses.set(name, process);
    const client = await connect({
      nodes: [...this.machines.values()].map(({ address }) => address),
      clientId: name,
      env: {
        scheduler: process,
        network: this.#networkOf(process, identity),
        random: this.streams.get(`client ${name}`),
        processIdentity: this.processIdentityOf(name),
        verifyWaits_ms: this.options.verifyWaits_ms,
        usesTextbookCache: this.usesTextbookCache(name),
        deputy: () => {
          const thread = process.addThread();
          const sendCommand = createRenewer({ scheduler: thread, network: this.#networkOf(thread, identity) });
          return { now: () => thread.now(), keep: (lease) => thread.defer(() => sendCommand(0, lease)) };
        },
      },
      ...options,
    });
    if (!(client instanceof Client)) throw new TypeError('connect() did not return a Client');
    this.#connectedClients.set(name, client);
    return client;
  }

  /** Returns a client's process, so that a test can pause it or block its event loop. */
  processOf(client: string): SimulatedProcess {
    const process = this.#clientProcesses.get(client);
    if (process === undefined) throw new Error(`no client ${client}`);
    return process;
  }

  /** Kills a client's process permanently. */
  killClient(name: string): void {
    const process = this.processOf(name);
    this.note(`${name} is killed`);
    process.kill();
    for (const thread of process.allThreads) this.network.onProcessExit(thread);
    this.time.schedule(0, () => this.closeWorkers([name]), this.testProcess);
  }

  /**
   * Closes the clients' queue workers. Otherwise their signal listeners on the real process keep the whole simulation
   * in memory.
   */
  closeWorkers(names: Iterable<string> = this.#connectedClients.keys()): void {
    for (const name of names)
      for (const worker of [...(this.#connectedClients.get(name)?.workers ?? [])]) worker.onClientClosing();
  }

  /** The newest cluster map that any running node has applied, or undefined if there is none yet. */
  get map(): ClusterMap | undefined {
    const maps = this.#runningNodes().map(({ node }) => node.groups.clusterMap);
    return maps.filter(({ changedIndex }) => changedIndex > 0).sort((a, b) => b.changedIndex - a.changedIndex)[0];
  }

  /** Returns the IDs of the nodes that currently consider themselves leader of `group`. */
  leaders(group: string): string[] {
    return this.#runningNodes()
      .filter(({ node }) => node.groups.replica(group)?.raft.isLeader)
      .map(({ id }) => id);
  }

  /** Returns the members of `group` in its last committed configuration, whether or not they are running. */
  groupMembers(group: string): string[] {
    return allMembers(this.raftChecker.configuration(group)).sort();
  }

  /** True if a majority of the Raft group's voters are running with a wall clock that is accurate to one second. */
  hasAccurateClockQuorum(group: string): boolean {
    const { voters } = this.raftChecker.configuration(group);
    return (
      2 * voters.filter((id) => this.isUp(id) && Math.abs(this.machine(id).clockError_ms) < 1000).length > voters.length
    );
  }

  /**
   * Returns the index that all running members of the Raft group have applied, or null if they differ or one is being
   * restored.
   */
  convergedIndex(group: string): number | null {
    const replicas = this.#runningReplicas(group);
    const applied = new Set(replicas.map(({ suspended, applied: index }) => (suspended ? -1 : index)));
    const [index = -1] = applied;
    return applied.size === 1 && index >= 0 ? index : null;
  }

  /** Returns the state hash of the Raft group on each running member. */
  fingerprints(group: string): string[] {
    return this.#runningReplicas(group).map(({ machine }) => machine.fingerprint());
  }

  /** Runs until no budget of a running node or client is in use. The clients must be idle. @throws InvariantViolation */
  async untilBudgetsAreFree(): Promise<void> {
    const isRunning = ({ alive, paused }: SimulatedProcess) => alive && !paused;
    const used = () => [
      ...this.#runningNodes().flatMap(({ id, node }) => listUsedBudgets(id, node)),
      ...[...this.#connectedClients].flatMap(([name, client]) =>
        isRunning(this.processOf(name)) ? listUsedBudgets(name, client) : [],
      ),
    ];
    const describe = () => `all budgets of the idle cluster are free: ${used().join(', ')}`;
    await this.until(() => used().length === 0, BUDGET_RELEASE_MS_MAX, describe);
  }

  /**
   * Checks the invariants of each node that has run since the last check.
   * @throws InvariantViolation, InvariantError
   */
  protected override check(): void {
    if (this.failure !== null) throw this.failure;
    const { recentlyRunProcesses } = this.time;
    if (recentlyRunProcesses.length === 0) return;
    for (const process of recentlyRunProcesses) {
      const { name } = process;
      const node = this.machines.get(name)?.node;
      if (node == null) {
        if (this.#clientProcesses.get(name) !== process) continue;
        const client = this.#connectedClients.get(name);
        if (client !== undefined) checkNoBudgetIsNegative(name, client);
        this.onClientActivity(name);
        continue;
      }
      this.raftChecker.checkNode(name, node);
      checkNoBudgetIsNegative(name, node);
      if (node.waits.repairCount > 0 && !this.allowsWaitRepairs)
        throw new InvariantViolation(`${name} has lost a wait without notifying its client`);
      this.onNodeActivity(node, name);
    }
    recentlyRunProcesses.length = 0;
  }

  #networkOf(process: SimulatedProcess, identity: ClientIdentity | undefined): Network {
    const network = this.network.forProcess(process);
    if (identity === undefined) return network;
    return { ...network, identity, connect: (to, handlers) => network.connect(to, handlers, { asNobody: true }) };
  }

  #runningNodes(): { id: string; node: Node }[] {
    const nodes: { id: string; node: Node }[] = [];
    for (const { id, node } of this.machines.values()) if (node !== null) nodes.push({ id, node });
    return nodes;
  }

  #runningReplicas(group: string): Replica[] {
    return this.groupMembers(group).flatMap((id) => this.replica(id, group) ?? []);
  }
}
