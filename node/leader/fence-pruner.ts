/**
 * Lets shards discard old fencing tokens. Locks are stored in the coordination group `c`. For each lock that guards
 * something in a shard, the shard stores the highest token that it has seen. Once there are many such locks, the
 * shard's leader proposes a low-water mark: the lowest token that is held, according to this node's replica of `c`. The
 * shard then rejects all lower tokens and no longer stores them.
 *
 * The mark never rejects the token of a current lock holder. Suppose that it is computed at index i of `c`: it is the
 * lowest token held at i, or i + 1 if no lock is held. Take a client that holds a lock with token t at index i or
 * later. If the lock got t by index i, it has been held ever since, because a free lock gets a new token when it is
 * next acquired, so the mark is at most t. Otherwise t >= i + 1, because a token is the index of the entry that issues
 * it, and the mark is at most i + 1. It therefore does not matter how far this replica of `c` lags, which node leads
 * the shard, or when and in which order marks are applied: a shard keeps the highest.
 */

import { encodeTokenFloorEntry } from '../engine/log-entries.js';
import { type Replica, toProposal } from '../replicas/replica.js';

/** The number of locks for which a shard can store fencing tokens before its leader prunes them. */
export const FENCE_PRUNE_THRESHOLD = 1000;
const PRUNE_INTERVAL_MS_MIN = 250;

export class FencePruner {
  readonly #shard: Replica;
  /** Returns the lowest fencing token that is held, according to this node's replica of the coordination group. */
  readonly #lowestHeldToken: () => number;
  #nextPruneAt = Number.NEGATIVE_INFINITY;

  constructor(shard: Replica, lowestHeldToken: () => number) {
    this.#shard = shard;
    this.#lowestHeldToken = lowestHeldToken;
  }

  onIterationEnd(now: number): void {
    if (!this.#shouldPrune() || now < this.#nextPruneAt) return;
    this.#nextPruneAt = now + PRUNE_INTERVAL_MS_MIN;
    const lowWaterMark = this.#lowestHeldToken();
    if (this.#shard.machine.fences.lowestToken < lowWaterMark)
      this.#shard.propose(toProposal(encodeTokenFloorEntry(lowWaterMark)), null);
  }

  deadline(): number {
    return this.#shouldPrune() ? this.#nextPruneAt : Number.POSITIVE_INFINITY;
  }

  #shouldPrune(): boolean {
    const { raft, machine } = this.#shard;
    return machine.fences.size > FENCE_PRUNE_THRESHOLD && raft.isEstablishedLeader;
  }
}
