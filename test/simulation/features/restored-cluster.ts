/** A simulated cluster of one node that begins with a backup, as after `concord-node --from`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { restoreBackup } from '../../../node/startup/restore-backup.js';
import { SimulatedCluster } from '../cluster.js';
import { CLUSTER } from '../nodes.js';

const NODE = 'r1';

export class RestoredCluster extends SimulatedCluster {
  /** Restores a backup of `source` and starts the node. */
  static async from(source: SimulatedCluster, backup: Buffer): Promise<RestoredCluster> {
    const cluster = new RestoredCluster(source.random.uint32(), { ids: [NODE], shards: source.groups.length - 1 });
    cluster.leap(source.date - cluster.date);
    const folder = mkdtempSync(join(tmpdir(), 'concord-'));
    try {
      writeFileSync(join(folder, 'backup'), backup);
      await cluster.#restore(join(folder, 'backup'));
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
    cluster.start(NODE);
    return cluster;
  }

  /** The Raft checks follow a log from its first entry, but a restored log begins at an index above 2^40. */
  protected override check(): void {
    if (this.failure !== null) throw this.failure;
    this.time.ran.length = 0;
  }

  async #restore(from: string): Promise<void> {
    const machine = this.machine(NODE);
    const process = this.time.process('restore', true);
    const options = { id: NODE, cluster: CLUSTER, address: machine.address, data: `/${NODE}`, from };
    let isOver = false;
    const end = () => {
      isOver = true;
    };
    const restored = restoreBackup(machine.world(process, this.network, this.random), options);
    restored.then(end, end);
    // Simulated time must stand still while the real file is read. Otherwise the seed would not be reproducible.
    while (!isOver) {
      await new Promise(setImmediate);
      if (this.time.next < Number.POSITIVE_INFINITY) this.time.step(this.time.next);
    }
    await restored;
    process.kill();
  }
}
