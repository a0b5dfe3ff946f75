/** Counts the jobs for which a node keeps headroom on its disk: all messages except dead letters. */

import type { GroupId } from '../../raft/types.js';
import type { MessageVolume } from '../../services/messages/counts.js';
import type { Groups } from '../groups/groups.js';

interface Sample {
  /** The shard had `applied` at this log index. */
  readonly index: number;
  readonly applied: MessageVolume;
  /** An earlier volume, which a checkpoint covers. */
  readonly stored: MessageVolume;
}

export class UnfinishedJobs {
  readonly #samples = new Map<GroupId, Sample>();
  /** The shards whose state was not loaded at the last count. */
  #loadingShards: readonly { readonly suspended: boolean }[] = [];

  /** True if the last count has missed the jobs of a shard that has been loaded since. */
  get isOutdated(): boolean {
    return this.#loadingShards.some(({ suspended }) => !suspended);
  }

  /**
   * While the node refuses data, removed jobs count until a checkpoint has freed their space. The node would otherwise
   * accept data into their headroom, and refuse again at once.
   */
  count(groups: Groups, checkpoints: { indexOf(group: GroupId): number }, isRefusing: boolean): MessageVolume {
    this.#loadingShards = [...groups.shards()].filter(({ suspended }) => suspended);
    const total = { messages: 0, bytes: 0 };
    for (const { raft, applied: index } of groups.shards()) {
      const [store] = groups.messageStoresOf(raft.id);
      if (store === undefined) continue;
      const applied = {
        messages: store.size - store.deadLetters.messages,
        bytes: store.bytes - store.deadLetters.bytes,
      };
      const checkpointIndex = checkpoints.indexOf(raft.id);
      let sample = this.#samples.get(raft.id);
      if (sample === undefined || !isRefusing || checkpointIndex >= index) sample = { index, applied, stored: applied };
      else if (checkpointIndex >= sample.index) sample = { index, applied, stored: sample.applied };
      this.#samples.set(raft.id, sample);
      total.messages += Math.max(applied.messages, sample.stored.messages);
      total.bytes += Math.max(applied.bytes, sample.stored.bytes);
    }
    return total;
  }
}
