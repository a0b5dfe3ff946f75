/** A simulated cluster into which tests inject software bugs: operations that throw, and incorrect rows. */
import type { Replica } from '../../../../node/replication/replicas/replica.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ComparisonResult, GroupState } from '../../../../protocol/schema/node-state.js';
import { OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { alterRow } from '../../../support/storage/stored-rows.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { makeLeader, STEP_TIMEOUT_MS, startCluster, waitForLeader } from '../scenario-helpers.js';

export class SoftwareFaults {
  readonly cluster: SimulatedCluster;
  readonly client: Cluster;
  /** Maps a node ID to the numeric code of the operation that throws on that node. */
  readonly #throwingOperations = new Map<string, number>();

  constructor(cluster: SimulatedCluster, client: Cluster) {
    this.cluster = cluster;
    this.client = client;
    // A replica gets a new state machine when it reloads its state, so reinstall the fault after every event.
    cluster.onNodeActivity = (node) => {
      for (const replica of node.groups.replicas()) this.#installFault(node.groups.multiRaft.self, replica);
    };
  }

  /** Starts a cluster with two shards, in which n1 leads all Raft groups. */
  static async start(options: SimulationOptions = {}): Promise<SoftwareFaults> {
    const cluster = await startCluster({ shards: 2, injectsBugs: true, ...options });
    await makeLeader(cluster, 'n1', 's1');
    return new SoftwareFaults(cluster, await cluster.result(cluster.client('app')));
  }

  /** Returns the name of a queue that belongs to the given shard. */
  queueIn(group: string): string {
    return ['a', 'b', 'c', 'd', 'e', 'f'].find((name) => this.client.groupOf(name) === group) ?? '';
  }

  /** Makes the operation throw on the given nodes from now on, after it has changed the state. */
  makeOperationThrow(operation: OperationName, ...ids: readonly string[]): void {
    for (const id of ids) this.#throwingOperations.set(id, OPERATIONS[operation].number);
  }

  fixBug(): void {
    this.#throwingOperations.clear();
  }

  status(id: string, group: string): GroupState | undefined {
    return this.cluster.machine(id).node?.state().groups[group];
  }

  /** Returns the nodes whose replica of the Raft group is stopped. */
  stoppedNodes(group: string): string[] {
    return this.cluster.ids.filter((id) => this.cluster.replica(id, group)?.stopped != null);
  }

  async waitUntilStopped(group: string, ...ids: readonly string[]): Promise<void> {
    await this.cluster.until(() => this.stoppedNodes(group).join() === ids.join(), STEP_TIMEOUT_MS);
  }

  async compareReplicas(group: string): Promise<ComparisonResult> {
    const node = await waitForLeader(this.cluster, group);
    const receipt = await this.cluster.result(
      this.client.admin('compare', { group }, { node }).catch((error: ConcordError) => error),
    );
    if (!(receipt instanceof ConcordError)) return receipt.value as ComparisonResult;
    // Retry if the leader has changed, because the cluster rebalances leaders automatically.
    if (receipt.code !== 'NOT_LEADER' && receipt.code !== 'NO_LEADER') throw receipt;
    await this.cluster.advance(100);
    return this.compareReplicas(group);
  }

  /** Waits for the stopped replica on `node` to poll the other replicas, and then skips the entry that stopped it. */
  async skipFailedEntry(group: string, node: string, force = false): Promise<void> {
    await this.cluster.advance(3000);
    const index = this.status(node, group)?.stopped?.index;
    await this.cluster.result(this.client.admin('skip', { group, index, force }, { node }));
  }

  /**
   * Kills the nodes, alters a row in their checkpoints, and restarts them. Call `compare` first, which writes the
   * checkpoints.
   */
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
