/**
 * What a node loads after its start: the state of each group from its checkpoint, one after the other. Meanwhile the replicas vote and take entries, but apply
 * and answer nothing.
 */
import type { Replica } from '../replicas/replica.js';
import type { CheckpointMetadata } from '../storage/checkpoint-head.js';

/** Fills the machine of a replica from the checkpoint with that head. */
export type LoadCheckpoint = (replica: Replica, metadata: CheckpointMetadata, done: () => void) => void;

export class StateLoader {
  readonly #pending = new Map<Replica, CheckpointMetadata>();
  readonly #coordination: Replica;

  /** `coordination`: the replica of `c`. It comes first, because all others need it. */
  constructor(coordination: Replica) {
    this.#coordination = coordination;
  }

  /** Suspends a replica until it is loaded. */
  add(replica: Replica, metadata: CheckpointMetadata): void {
    this.#pending.set(replica, metadata);
    replica.suspend(replica.machine);
  }

  /** True while the replica is not loaded. */
  isPending(replica: Replica): boolean {
    return this.#pending.has(replica);
  }

  /** Loads all replicas, then calls `done`. */
  loadAll(load: LoadCheckpoint, done: () => void): void {
    const [next] = [...this.#pending].sort(([a], [b]) => this.#priorityOf(b) - this.#priorityOf(a));
    if (next === undefined) {
      done();
      return;
    }
    const [replica, metadata] = next;
    load(replica, metadata, () => {
      this.#pending.delete(replica);
      this.loadAll(load, done);
    });
  }

  /** Clients wait for groups that this node leads; those that wait already come first. */
  #priorityOf(replica: Replica): number {
    if (replica === this.#coordination) return Number.POSITIVE_INFINITY;
    return Number(replica.raft.isLeader) + replica.commandsWaiting + replica.readsWaiting;
  }
}
