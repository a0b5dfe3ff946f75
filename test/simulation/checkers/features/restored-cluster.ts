/** A simulated single-node cluster that starts from a backup, like `concord-node --from`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { restoreBackup } from '../../../../node/process/startup/restore-backup.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { CLUSTER_NAME } from '../../cluster/nodes.js';

const NODE_ID = 'r1';

export class RestoredCluster extends SimulatedCluster {
  /** Restores a backup of `source` and starts the node. */
  static async from(source: SimulatedCluster, backup: Buffer): Promise<RestoredCluster> {
    const cluster = new RestoredCluster(source.random.uint32(), {
      nodeIds: [NODE_ID],
      shards: source.groups.length - 1,
    });
    cluster.skipWallTime(source.wallTime - cluster.wallTime);
    const directory = mkdtempSync(join(tmpdir(), 'concord-'));
    try {
      writeFileSync(join(directory, 'backup'), backup);
      await cluster.#restore(join(directory, 'backup'));
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
    cluster.start(NODE_ID);
    return cluster;
  }

  /** Reads the cluster map, because the Raft checker has no entries of a restored cluster. */
  override isRemoved(id: string): boolean {
    return this.map?.member(id)?.state === 'removed';
  }

  /**
   * Skips the Raft checks, because they follow a log from its first entry and a restored log starts above index 2^40.
   */
  protected override check(): void {
    if (this.failure !== null) throw this.failure;
    this.time.recentlyRunProcesses.length = 0;
  }

  async #restore(from: string): Promise<void> {
    const machine = this.machine(NODE_ID);
    const process = this.time.createProcess('restore', true);
    const options = {
      id: NODE_ID,
      cluster: CLUSTER_NAME,
      advertisedAddress: machine.address,
      data: `/${NODE_ID}`,
      from,
    };
    let isSettled = false;
    const markSettled = () => {
      isSettled = true;
    };
    const restored = restoreBackup(
      machine.createEnvironment(process, this.network, this.streams.get(`node ${machine.id}`)),
      options,
    );
    restored.then(markSettled, markSettled);
    // Simulated time must not advance while the real file is read, or the seed would not be reproducible.
    while (!isSettled) {
      await new Promise(setImmediate);
      if (this.time.nextDue < Number.POSITIVE_INFINITY) this.time.step(this.time.nextDue);
    }
    await restored;
    process.kill();
  }
}
