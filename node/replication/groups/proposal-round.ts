/**
 * Makes the shards that a node leads propose together. If a load is spread over many shards, each gets too few commands
 * to fill a batch, and every arrival would cost its own socket writes and syncs. After several shards have proposed in
 * one loop iteration, the next commands of all shards therefore wait until those entries are committed.
 */

/** With fewer shards in a round, the load is light, or each shard's `ProposalBatcher` sees enough of it. */
const ROUND_GROUPS_MIN = 3;
/** Limits the delay that a slow disk or link, or a shard without a quorum, causes in the other shards. */
const ROUND_MS_MAX = 5;

interface ProposingGroup {
  readonly commit: number;
  readonly log: { readonly last: number };
}

export class ProposalRound {
  #groups: ProposingGroup[] = [];
  #startedAt = 0;

  /** `now` is the time of the loop iteration. */
  onProposed(group: ProposingGroup, now: number): void {
    if (this.#groups.push(group) === 1) this.#startedAt = now;
  }

  /** Call before a loop iteration's proposals. Returns the monotonic time until which they must wait, or 0. */
  poll(now: number): number {
    const groups = this.#groups;
    const until = this.#startedAt + ROUND_MS_MAX;
    if (groups.length >= ROUND_GROUPS_MIN && now < until && groups.some(({ commit, log }) => commit < log.last))
      return until;
    if (groups.length > 0) this.#groups = [];
    return 0;
  }
}
