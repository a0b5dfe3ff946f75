/**
 * Lets shards forget old fencing tokens. Locks are kept in `c`. For each lock that guards something in a shard, the shard remembers the greatest token that it
 * has seen. When there are many of these, the leader of the shard proposes a floor: the lowest token that anybody holds, according to this node's replica of
 * `c`. From then on the shard refuses all lower tokens, and need not remember them.
 *
 * The floor never refuses the token of a client that holds the lock. Let the floor be computed at index i of `c`: it is the lowest token of all locks that are
 * held there, or i + 1 when none is. Take a client that holds a lock with token t, at i or at a later index of `c`. Either the lock got this token by index i
 * and has been held ever since, because a lock that was free gets a new token when it is next held. Then it was one of the locks held at i, and the floor is at
 * most t. Or the lock got the token behind i. A token is the index of the entry that gives it, so t is at least i + 1, and the floor at most i + 1. So it does
 * not matter how far this replica of `c` is behind, which node leads the shard, in which order floors arrive, or when they are applied: a shard keeps the
 * highest.
 */
import { type Replica, toProposal } from '../replicas/replica.js';
import { encodeFencesEntry } from '../services/entry.js';

/** Locks that a shard remembers before it needs a floor. */
export const FENCE_PRUNE_THRESHOLD = 1000;
/** Least time between two proposals of a floor, ms. */
const PRUNE_INTERVAL_MS_MIN = 250;

export class FencePruner {
  readonly #shard: Replica;
  /** The lowest token that is held, according to this node's replica of `c`. */
  readonly #lowestHeldToken: () => number;
  #nextPruneAt = Number.NEGATIVE_INFINITY;

  constructor(shard: Replica, lowestHeldToken: () => number) {
    this.#shard = shard;
    this.#lowestHeldToken = lowestHeldToken;
  }

  /** Called at the end of each turn. */
  onIterationEnd(now: number): void {
    if (!this.#shouldPrune() || now < this.#nextPruneAt) return;
    this.#nextPruneAt = now + PRUNE_INTERVAL_MS_MIN;
    const lowWaterMark = this.#lowestHeldToken();
    if (this.#shard.machine.fences.lowest < lowWaterMark)
      this.#shard.propose(toProposal(encodeFencesEntry(lowWaterMark)), null);
  }

  deadline(): number {
    return this.#shouldPrune() ? this.#nextPruneAt : Number.POSITIVE_INFINITY;
  }

  #shouldPrune(): boolean {
    const { raft, machine } = this.#shard;
    return machine.fences.size > FENCE_PRUNE_THRESHOLD && raft.isEstablishedLeader;
  }
}
