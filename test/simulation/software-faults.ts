/** A simulated cluster into which tests inject software faults: operations that throw, and rows that are wrong. */
import type { Replica } from '../../node/replicas/replica.js';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ComparisonResult, GroupState } from '../../protocol/node-state.js';
import { OPERATIONS, type OperationName } from '../../protocol/operations.js';
import { alterRow } from '../stored-rows.js';
import type { SimulatedCluster } from './cluster.js';
import type { SimulationOptions } from './nodes.js';
import { makeLeader, STEP_TIMEOUT_MS, startCluster, waitForLeader } from './words.js';

export class SoftwareFaults {
  readonly cluster: SimulatedCluster;
  readonly client: Cluster;
  /** By node, the operation that throws there. */
  readonly #throwingOperations = new Map<string, number>();

  constructor(cluster: SimulatedCluster, client: Cluster) {
    this.cluster = cluster;
    this.client = client;
    // A replica gets a new machine when it reloads its state, so the fault is installed again after every event.
    cluster.onNodeActivity = (node) => {
      for (const replica of node.groups.replicas()) this.#installFault(node.groups.multiRaft.self, replica);
    };
  }

  /** Two shards, all groups led by n1. */
  static async start(options: SimulationOptions = {}): Promise<SoftwareFaults> {
    const cluster = await startCluster({ shards: 2, injectsBugs: true, ...options });
    await makeLeader(cluster, 'n1', 's1');
    return new SoftwareFaults(cluster, await cluster.result(cluster.client('app')));
  }

  /** The name of a queue in that shard. */
  queueIn(group: string): string {
    return ['a', 'b', 'c', 'd', 'e', 'f'].find((name) => this.client.groupOf(name) === group) ?? '';
  }

  /** From now on the operation throws on these nodes, after it has changed the state. */
  throwIn(operation: OperationName, ...ids: readonly string[]): void {
    for (const id of ids) this.#throwingOperations.set(id, OPERATIONS[operation].number);
  }

  fixBug(): void {
    this.#throwingOperations.clear();
  }

  status(id: string, group: string): GroupState | undefined {
    return this.cluster.machine(id).node?.state().groups[group];
  }

  /** The nodes whose replica of the group is stopped. */
  stoppedNodes(group: string): string[] {
    return this.cluster.ids.filter((id) => this.cluster.replica(id, group)?.stopped != null);
  }

  async waitUntilStopped(group: string, ...ids: readonly string[]): Promise<void> {
    await this.cluster.until(() => this.stoppedNodes(group).join() === ids.join(), STEP_TIMEOUT_MS);
  }

  async compare(group: string): Promise<ComparisonResult> {
    const node = await waitForLeader(this.cluster, group);
    const receipt = await this.cluster.result(
      this.client.admin('compare', { group }, { node }).catch((error: ConcordError) => error),
    );
    if (!(receipt instanceof ConcordError)) return receipt.value as ComparisonResult;
    // The cluster balances its leaders by itself.
    if (receipt.code !== 'NOT_LEADER' && receipt.code !== 'NO_LEADER') throw receipt;
    await this.cluster.advance(100);
    return this.compare(group);
  }

  /** Skips the entry at which the replica on `node` is stopped, once it has polled the other replicas. */
  async skip(group: string, node: string, force = false): Promise<void> {
    await this.cluster.advance(3000);
    const index = this.status(node, group)?.stopped?.index;
    await this.cluster.result(this.client.admin('skip', { group, index, force }, { node }));
  }

  /** Restarts nodes with a changed row in their checkpoints. A comparison has to have written these checkpoints. */
  async restartWithAlteredRow(
    ids: readonly string[],
    group: string,
    table: string,
    alter: (value: Buffer, id: string) => Buffer,
  ) {
    const { cluster } = this;
    for (const id of ids) cluster.kill(id);
    for (const id of ids) {
      const stores = cluster.machine(id).stores.mount((task) => cluster.testProcess.defer(task));
      await cluster.result(alterRow(stores, `/${id}`, { group, table }, (value) => alter(value, id)));
    }
    cluster.start(...ids);
    await cluster.advance(3000);
  }

  #installFault(id: string, replica: Replica): void {
    replica.machine.afterOperation ??= (operation) => {
      if (operation === this.#throwingOperations.get(id) && !replica.suspended) throw new Error('a bug');
    };
  }
}
