/**
 * Transfers shard leadership away from a node that has lost contact with the leader of the coordination group `c`. Such
 * a node does not learn which sessions have ended, so its shards would keep serving them. If no other member has
 * contact either, the node keeps its shards, because `c` may have no leader, and then no session ends.
 */
import type { Replica } from '../replicas/replica.js';

/**
 * The fraction of an election timeout without a leader of `c` after which an ordinary leader change is ruled out.
 * Members that still refuse a pre-vote after that are in contact with a leader.
 */
const LEADERLESS_TIMEOUT_FRACTION = 1 / 2;
/** Election timeouts between transfer attempts. A shard's commands wait while its leadership is transferred. */
const BACKOFF_ELECTION_TIMEOUTS = 3;

export class IsolationGuard {
  readonly #coordination: Replica;
  readonly #shards: () => Iterable<Replica>;
  readonly #election_ms: number;
  #leaderLastKnownAt = Number.POSITIVE_INFINITY;
  #nextAttemptAt = Number.NEGATIVE_INFINITY;

  constructor(coordination: Replica, shards: () => Iterable<Replica>, election_ms: number) {
    this.#coordination = coordination;
    this.#shards = shards;
    this.#election_ms = election_ms;
  }

  /** Checks for isolation. Needs no timer, because a node that leads a Raft group wakes regularly for heartbeats. */
  onIterationEnd(now: number): void {
    const { raft } = this.#coordination;
    if (raft.leader !== '') this.#leaderLastKnownAt = now;
    const isolatedSince = this.#leaderLastKnownAt + LEADERLESS_TIMEOUT_FRACTION * this.#election_ms;
    if (now < isolatedSince || now < this.#nextAttemptAt) return;
    const inContact = raft.preVoteRefusersSince(isolatedSince);
    if (inContact.length === 0) return;
    const isInContact = (id: string) => inContact.includes(id);
    for (const { raft: shard } of this.#shards())
      if (shard.isLeader && shard.transferLeadership(shard.bestTransferTarget(now, isInContact), now))
        this.#nextAttemptAt = now + BACKOFF_ELECTION_TIMEOUTS * this.#election_ms;
  }
}
