/**
 * Checks that the leader of a shard hears the leader of `c`, unless there is no member that does and could take over. Otherwise ended sessions would be served
 * for as long as that lasts.
 */

import type { Node } from '../../node/node.js';
import { isVoter } from '../../node/raft/quorum.js';
import type { Replica } from '../../node/replicas/replica.js';
import { InvariantViolation } from './promise.js';

/** Longest time that a leader may be out of touch, in election timeouts: it has to be sure, and to find a transfer target. */
const ISOLATED_ELECTION_TIMEOUTS_MAX = 10;

export class IsolationChecker {
  readonly #election_ms: number;
  readonly #nodes = new Map<string, Node>();
  /** "n1/s0": since when n1 should have transferred the shard, and when that was last checked, true ms. */
  readonly #isolatedSince = new Map<string, { readonly from: number; readonly checkedAt: number }>();

  constructor(election_ms: number) {
    this.#election_ms = election_ms;
  }

  /** Checks a node that has done something. `now`: true time; `clock`: that of the node, ms. @throws BrokenPromise */
  checkNode(id: string, node: Node, now: number, clock: number): void {
    this.#nodes.set(id, node);
    const { coordination } = node.groups;
    const isIsolated = coordination.raft.leader === '' && isVoter(coordination.raft.view().configuration, id);
    for (const shard of node.groups.shards()) {
      const key = `${id}/${shard.raft.id}`;
      const known = this.#isolatedSince.get(key);
      if (!isIsolated || !shard.raft.isLeader || !this.#hasTransferTarget(shard, coordination, clock)) {
        if (known !== undefined) this.#isolatedSince.delete(key);
        continue;
      }
      // After a pause, a node gets the whole time again.
      const from = known !== undefined && now - known.checkedAt < this.#election_ms / 2 ? known.from : now;
      this.#isolatedSince.set(key, { from, checkedAt: now });
      if (now - from > ISOLATED_ELECTION_TIMEOUTS_MAX * this.#election_ms)
        throw new InvariantViolation(
          `${id} still leads ${shard.raft.id} after ${(now - from).toFixed(0)} ms without contact to the leader of c, although another member could take over`,
        );
    }
  }

  /** True when a member has the whole log of the shard, answers its leader, and hears the leader of `c`. */
  #hasTransferTarget({ raft }: Replica, coordination: Replica, clock: number): boolean {
    const { voters } = raft.view().configuration;
    const matches = raft.matchIndexes();
    return voters.some((id) => {
      const c = this.#nodes.get(id)?.groups.coordination.raft;
      if (c === undefined || c.leader === '' || c.leader === id) return false;
      const isCaughtUp = (matches[id] ?? 0) >= raft.commit && clock - (raft.contactAt(id) ?? 0) < this.#election_ms / 4;
      return isCaughtUp && isVoter(coordination.raft.view().configuration, id);
    });
  }
}
