/**
 * What a node loads after its start: the state of each group from its checkpoint, one after the other. Meanwhile the replicas vote and take entries, but apply
 * and answer nothing.
 */
import type { Replica } from '../replicas/replica.js';
import type { CheckpointHead } from '../storage/checkpoint-head.js';

/** Fills the machine of a replica from the checkpoint with that head. */
export type Fill = (replica: Replica, head: CheckpointHead, done: () => void) => void;

export class Loading {
  readonly #left = new Map<Replica, CheckpointHead>();
  readonly #coordination: Replica;

  /** `coordination`: the replica of `c`. It comes first, because all others need it. */
  constructor(coordination: Replica) {
    this.#coordination = coordination;
  }

  /** Suspends a replica until it is loaded. */
  add(replica: Replica, head: CheckpointHead): void {
    this.#left.set(replica, head);
    replica.suspend(replica.machine);
  }

  /** True while the replica is not loaded. */
  awaits(replica: Replica): boolean {
    return this.#left.has(replica);
  }

  /** Loads all replicas, then calls `done`. */
  run(fill: Fill, done: () => void): void {
    const [next] = [...this.#left].sort(([a], [b]) => this.#urgency(b) - this.#urgency(a));
    if (next === undefined) {
      done();
      return;
    }
    const [replica, head] = next;
    fill(replica, head, () => {
      this.#left.delete(replica);
      this.run(fill, done);
    });
  }

  /** Clients wait for groups that this node leads; those that wait already come first. */
  #urgency(replica: Replica): number {
    if (replica === this.#coordination) return Number.POSITIVE_INFINITY;
    return Number(replica.raft.leads) + replica.commandsWaiting + replica.readsWaiting;
  }
}
