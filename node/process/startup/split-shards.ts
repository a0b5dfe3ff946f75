/**
 * Divides the shards of a restored backup. A name's shard is its hash modulo the number of shards. If the new number is
 * a multiple of the old one, the names of shard `i` therefore go only to the shards `i`, `i + old`, `i + 2 * old` and so
 * on. Each of those begins as a copy of shard `i`, from which the other names are deleted.
 */
import { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import { shardGroupName, shardOf } from '../../../protocol/schema/shards.js';
import type { GroupResourceUsage } from '../../engine/service.js';
import type { Environment } from '../../environment/environment.js';
import { RowPacker } from '../../environment/packed-rows.js';
import { rowsAfter, type StateStore } from '../../environment/state-store.js';
import { ShardQueueService } from '../../services/queues/queues.js';
import { ShardPruner, type Steps } from '../../state-machine/shard-pruner.js';
import { type CheckpointMetadata, encodeCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { failIfDiskFull } from './disk-full.js';
import { fromCallback } from './join.js';
import { OfflineStateMachine } from './offline-machine.js';

/** Changed or copied rows are written to the state store once they exceed this size. */
const DIRTY_BYTES_MAX = 4 << 20;

/** @throws ConcordError BAD_CONFIG unless a backup with `oldCount` shards can be restored into `newCount` */
export function checkShardCount(oldCount: number, newCount: number): void {
  if (newCount % oldCount === 0) return;
  const choices = Array.from({ length: Math.floor(LIMITS.shards_max / oldCount) }, (_, i) => (i + 1) * oldCount);
  const reason =
    newCount < oldCount ? 'because the number of shards cannot be reduced' : `which is not a multiple of ${oldCount}`;
  throw new ConcordError(
    'BAD_CONFIG',
    `cannot restore a backup of ${oldCount} shards into ${newCount}, ${reason}. Nothing was restored: omit \`shards\`, or set it to one of ${choices.join(', ')}`,
  );
}

export class ShardSplitter {
  readonly #env: Environment;
  readonly #store: StateStore;
  readonly #checkpoints: Map<string, CheckpointMetadata>;
  readonly #oldCount: number;
  readonly #newCount: number;
  #lastIndex = 0;
  /** Has the limits of the old number of shards. */
  #oldUsage: GroupResourceUsage = {};

  /** The splitter adds the new shards to `checkpoints`, whose key spaces must be numbered from 1 without gaps. */
  constructor(
    env: Environment,
    store: StateStore,
    checkpoints: Map<string, CheckpointMetadata>,
    oldCount: number,
    newCount: number,
  ) {
    this.#env = env;
    this.#store = store;
    this.#checkpoints = checkpoints;
    this.#oldCount = oldCount;
    this.#newCount = newCount;
  }

  /**
   * Splits one shard of the backup, whose last log index in the old cluster was `backupIndex`.
   * @throws ConcordError BAD_CONFIG if a new shard would exceed its limits
   */
  async split(shard: number, backupIndex: number): Promise<void> {
    this.#lastIndex = backupIndex;
    await this.#run(shard, (pruner) => pruner.endSessions());
    await this.#divide(shard, this.#oldCount);
  }

  /** Divides by one prime factor at a time. From 1 to 16 shards, that copies the data 4 times instead of 15. */
  async #divide(parent: number, count: number): Promise<void> {
    if (count === this.#newCount) return this.#checkLimits(parent);
    let factor = 2;
    while (this.#newCount % (count * factor) !== 0) factor++;
    // The parent goes last, because it is pruned in place.
    for (let shard = parent + (factor - 1) * count; shard >= parent; shard -= count) {
      if (shard !== parent) await this.#copy(parent, shard);
      await this.#run(shard, (pruner) => pruner.prune((name) => shardOf(name, count * factor) !== shard));
      await this.#divide(shard, count * factor);
    }
  }

  async #copy(parent: number, shard: number): Promise<void> {
    const group = shardGroupName(shard);
    const metadata = { ...this.#metadataOf(parent), space: this.#checkpoints.size + 1 };
    this.#checkpoints.set(group, metadata);
    const packer = new RowPacker(DIRTY_BYTES_MAX);
    for (let after: Buffer | null = Buffer.alloc(0); after !== null;) {
      // An open reader would keep the state store from reusing its free pages.
      const rows = rowsAfter(this.#store, this.#metadataOf(parent).space, after);
      after = null;
      for (const { key, value } of rows) {
        packer.put(key, value);
        if (!packer.isFull) continue;
        after = key;
        break;
      }
      const write = this.#store.begin();
      if (packer.length > 0) write.add(metadata.space, packer.take());
      const committed = fromCallback<void>((done) =>
        write.commit({ group, bytes: encodeCheckpointMetadata(metadata) }, done),
      );
      await failIfDiskFull(this.#env.scheduler, () => this.#store.isDiskFull, committed);
    }
  }

  /** Uses the limits of the old number of shards, within which the data is. */
  async #run(shard: number, stepsOf: (pruner: ShardPruner) => Steps): Promise<void> {
    const offline = await this.#load(shard, this.#oldCount);
    this.#oldUsage = offline.machine.resourceUsage();
    for (const _ of stepsOf(new ShardPruner(offline.machine, offline.tables, () => ++this.#lastIndex)))
      if (offline.machine.dirtyBytes >= DIRTY_BYTES_MAX) await offline.flush();
    await offline.flush();
  }

  /** More shards have lower limits each. A shard above them would drop its history, or reject all new data. */
  async #checkLimits(shard: number): Promise<void> {
    const { machine } = await this.#load(shard, this.#newCount);
    const group = shardGroupName(shard);
    const [exceeded] = Object.entries(machine.resourceUsage()).flatMap(([name, { held, limit }]) =>
      held > limit && limit < (this.#oldUsage[name as keyof GroupResourceUsage]?.limit ?? 0)
        ? `have ${held} of ${name}, above its limit of ${limit}`
        : [],
    );
    const { cause } = machine.service(ShardQueueService)?.lifecycle.retention.historyLimits.findExcess() ?? {};
    if (exceeded === undefined && cause === undefined) return;
    throw new ConcordError(
      'BAD_CONFIG',
      `cannot restore the backup into ${this.#newCount} shards, which each hold less: ${group} would ${exceeded ?? `drop completed jobs to stay below its limit of ${cause}`}. Nothing was restored: choose fewer shards, or delete data in the old cluster and take a new backup`,
    );
  }

  #load(shard: number, shardCount: number): Promise<OfflineStateMachine> {
    return OfflineStateMachine.load(this.#env, this.#store, shardGroupName(shard), this.#metadataOf(shard), shardCount);
  }

  #metadataOf(shard: number): CheckpointMetadata {
    return this.#checkpoints.get(shardGroupName(shard)) as CheckpointMetadata;
  }
}
