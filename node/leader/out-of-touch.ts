/**
 * A node that does not hear the leader of `c` does not learn which sessions have ended, so the shards that it leads would go on serving them. Therefore it
 * transfers these shards to members that do hear that leader. When there are none, it keeps them: `c` may have no leader at all, and then no session ends.
 */
import type { Replica } from '../replicas/replica.js';

/** After silence for this part of an election timeout, the leader of `c` is not just being replaced: members that refuse a pre-vote still hear it. */
const LEADERLESS_FRACTION = 1 / 2;
/** Election timeouts between two attempts: while a shard is being transferred, its commands wait. */
const BACKOFF_ELECTION_TIMEOUTS = 3;

export class IsolationGuard {
  readonly #coordination: Replica;
  readonly #shards: () => Iterable<Replica>;
  readonly #election_ms: number;
  /** When a leader of `c` was last known, monotonic ms. */
  #leaderLastKnownAt = Number.POSITIVE_INFINITY;
  #nextAttemptAt = Number.NEGATIVE_INFINITY;

  constructor(coordination: Replica, shards: () => Iterable<Replica>, election_ms: number) {
    this.#coordination = coordination;
    this.#shards = shards;
    this.#election_ms = election_ms;
  }

  /** Called in every turn. It needs no deadline, because a node that leads a group sends heartbeats. */
  onIterationEnd(now: number): void {
    const { raft } = this.#coordination;
    if (raft.leader !== '') this.#leaderLastKnownAt = now;
    const isolatedSince = this.#leaderLastKnownAt + LEADERLESS_FRACTION * this.#election_ms;
    if (now < isolatedSince || now < this.#nextAttemptAt) return;
    const inContact = raft.preVoteRefusersSince(isolatedSince);
    if (inContact.length === 0) return;
    for (const { raft: shard } of this.#shards())
      if (shard.isLeader && inContact.some((id) => shard.transferLeadership(id, now)))
        this.#nextAttemptAt = now + BACKOFF_ELECTION_TIMEOUTS * this.#election_ms;
  }
}
