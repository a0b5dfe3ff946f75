/** Loads checkpoints at startup. Until loaded, a replica votes and accepts entries, but applies and serves nothing. */

import type { CheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import type { Replica } from '../replicas/replica.js';

export type LoadCheckpoint = (replica: Replica, metadata: CheckpointMetadata, done: () => void) => void;

export class StateLoader {
  readonly #checkpointsToLoad = new Map<Replica, CheckpointMetadata>();
  readonly #coordination: Replica;

  /** The coordination group's replica is loaded first, because all other groups depend on it. */
  constructor(coordination: Replica) {
    this.#coordination = coordination;
  }

  add(replica: Replica, metadata: CheckpointMetadata): void {
    this.#checkpointsToLoad.set(replica, metadata);
    replica.suspend(replica.machine);
  }

  isPending(replica: Replica): boolean {
    return this.#checkpointsToLoad.has(replica);
  }

  loadAll(load: LoadCheckpoint, done: () => void): void {
    const [next] = [...this.#checkpointsToLoad].sort(([a], [b]) => this.#priorityOf(b) - this.#priorityOf(a));
    if (next === undefined) {
      done();
      return;
    }
    const [replica, metadata] = next;
    load(replica, metadata, () => {
      this.#checkpointsToLoad.delete(replica);
      this.loadAll(load, done);
    });
  }

  /** Groups that this node leads are loaded earlier, and so are groups with more waiting requests. */
  #priorityOf(replica: Replica): number {
    if (replica === this.#coordination) return Number.POSITIVE_INFINITY;
    return Number(replica.raft.isLeader) + replica.commandsWaiting + replica.readsWaiting;
  }
}
