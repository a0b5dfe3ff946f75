/** The queue workload, on a cluster that must first keep making progress under overload. */
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { Dice, SeedConfig } from '../../seeds/seed-config.js';
import { QueueWorkload } from '../queue-workload.js';
import type { OverloadConfig } from './overload-config.js';
import { OverloadEpisode } from './overload-episode.js';
import { runSnapshotEpisode } from './snapshot-episode.js';

export class OverloadWorkload extends QueueWorkload {
  readonly #cluster: SimulatedCluster;
  readonly #config: OverloadConfig;

  constructor(cluster: SimulatedCluster, config: SeedConfig, dice: Dice) {
    super(cluster, config, dice);
    if (config.overload === undefined) throw new TypeError('the seed has no overload settings: use `addOverload`');
    this.#cluster = cluster;
    this.#config = config.overload;
  }

  async runBeforeFaults(): Promise<void> {
    await new OverloadEpisode(this.#cluster, this.#config).run();
    if (this.#config.snapshotLoad > 0) await runSnapshotEpisode(this.#cluster, this.#config);
  }
}
