/**
 * Tracks the replicas that have joined their Raft group and still replay its log. Storing a log is much faster than
 * applying it, so the leader sees such a replica as caught up. As leader, it would serve nothing until the replay ends.
 */
import type { Replica } from '../replicas/replica.js';

export class NewReplicas {
  readonly #members = new Set<Replica>();
  readonly #replaying = new Set<Replica>();

  /** Call when the replica's Raft configuration may have changed. */
  observe(replica: Replica): void {
    if (!replica.raft.isMember) {
      this.#members.delete(replica);
      this.#replaying.delete(replica);
    } else if (!this.#members.has(replica)) {
      this.#members.add(replica);
      this.#replaying.add(replica);
    }
  }

  isAnyReplaying(): boolean {
    for (const replica of this.#replaying)
      if (replica.stopped !== null || replica.readableIndex >= replica.raft.commit) this.#replaying.delete(replica);
    return this.#replaying.size > 0;
  }
}
