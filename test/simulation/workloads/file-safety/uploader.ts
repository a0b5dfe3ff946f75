/** Changes files at random: uploads, overwrites, moves, reverts and removals. Remembers all uploaded contents. */
import { hashToString } from '../../../../node/services/files/rows.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { ALLOWED_ERRORS } from '../../checkers/allowed-errors.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { splitIntoChunks } from '../../scenarios/files/file-client.js';
import type { Dice } from '../../seeds/seed-config.js';
import { ALLOWED_FILE_ERRORS } from '../file-workload.js';

const PATH_COUNT = 12;
const MULTI_CHUNK_SHARE = 0.05;
const MULTI_CHUNK_BYTES = 550_000;
const SMALL_FILE_BYTES_MAX = 40_000;
const PAUSE_MS_MAX = 1500;

export class Uploader {
  attempted = 0;
  succeeded = 0;
  /** The chunks of each uploaded file, by its root hash. */
  readonly chunksByRoot = new Map<string, readonly Buffer[]>();
  readonly #dice: Dice;

  constructor(dice: Dice) {
    this.#dice = dice;
  }

  /** Changes files until `isDone` returns true. Tolerates the errors that faults cause. @throws InvariantViolation */
  async run(cluster: SimulatedCluster, client: Cluster, isDone: () => boolean): Promise<void> {
    while (!isDone()) {
      try {
        await this.change(cluster, client);
      } catch (error) {
        if (!(error instanceof ConcordError)) throw error;
        cluster.note(`${client.clientId} receives ${error.code}`);
        if (!ALLOWED_ERRORS.has(error.code) && !ALLOWED_FILE_ERRORS.has(error.code))
          throw new InvariantViolation(`a change of a file failed with ${error.code}: ${error.message}`);
      }
      const pause_ms = this.#dice.fraction() * PAUSE_MS_MAX;
      await new Promise<void>((resolve) => cluster.time.schedule(pause_ms, resolve, cluster.testProcess));
    }
  }

  /** Makes one random change. @throws ConcordError */
  async change(cluster: SimulatedCluster, client: Cluster): Promise<void> {
    const dice = this.#dice;
    const { files } = client;
    const number = dice.below(PATH_COUNT);
    const path = `f${number}`;
    const versions = await files.versions(path);
    const contents = versions.filter(({ sha256 }) => sha256 !== null);
    const exists = versions.length > 0 && versions[0] === contents[0];
    const target = contents[dice.below(Math.max(1, contents.length))]?.version;
    const kind = dice.pick(['put', 'put', 'put', 'move', 'revert', 'remove']);
    const perform = async (event: string, call: Promise<unknown>) => {
      cluster.note(`${client.clientId}: ${event}, ${path}`);
      this.attempted++;
      await call;
      this.succeeded++;
      cluster.count(event);
    };
    if (kind === 'move' && exists)
      await perform('file moved', files.move(path, `f${(number + 1 + dice.below(PATH_COUNT - 1)) % PATH_COUNT}`));
    else if (kind === 'remove' && exists) await perform('file removed', files.remove(path));
    else if (kind === 'revert' && target !== undefined) await perform('file reverted', files.revert(path, target));
    else if (dice.happens(MULTI_CHUNK_SHARE))
      await perform('file of several chunks uploaded', this.put(client, path, MULTI_CHUNK_BYTES));
    else
      await perform(
        exists ? 'file overwritten' : 'file uploaded',
        this.put(client, path, dice.below(SMALL_FILE_BYTES_MAX)),
      );
  }

  /** Uploads contents that no other file has. @throws ConcordError */
  async put(client: Cluster, path: string, bytes: number): Promise<void> {
    const data = Buffer.alloc(bytes + 10, `${this.chunksByRoot.size} .`);
    const { root, chunks } = splitIntoChunks(data);
    this.chunksByRoot.set(hashToString(root), chunks);
    await client.files.put(path, data);
  }
}
