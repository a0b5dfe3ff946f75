/**
 * Checks that a shard leader that has lost contact with the leader of the coordination group transfers its leadership,
 * if another member can take over. Otherwise it would keep serving sessions that have ended.
 */

import type { Node } from '../../../node/process/server/node.js';
import { isVoter } from '../../../node/raft/quorum.js';
import type { Replica } from '../../../node/replication/replicas/replica.js';
import { InvariantViolation } from './invariant-violation.js';

/**
 * Maximum time that a shard leader may stay isolated, in election timeouts. It needs time to detect that and to find a
 * transfer target.
 */
const ISOLATED_ELECTION_TIMEOUTS_MAX = 10;

export class IsolationChecker {
  readonly #election_ms: number;
  readonly #nodes = new Map<string, Node>();
  /**
   * By `node/shard`: the true time since which the leader should have transferred the shard, and the time of the last
   * check.
   */
  readonly #isolatedSince = new Map<string, { readonly from: number; readonly checkedAt: number }>();

  constructor(election_ms: number) {
    this.#election_ms = election_ms;
  }

  /**
   * Checks the shards that a node leads. `now` is true time and `clock` is the node's time, in ms.
   * @throws InvariantViolation
   */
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
      // If the node was paused since the last check, restart its time allowance.
      const from = known !== undefined && now - known.checkedAt < this.#election_ms / 2 ? known.from : now;
      this.#isolatedSince.set(key, { from, checkedAt: now });
      if (now - from > ISOLATED_ELECTION_TIMEOUTS_MAX * this.#election_ms)
        throw new InvariantViolation(
          `${id} still leads ${shard.raft.id} after ${(now - from).toFixed(0)} ms without contact to the leader of c, although another member could take over`,
        );
    }
  }

  /**
   * True if some voter has the shard's committed log, responds to its leader, and knows the coordination group's
   * leader.
   */
  #hasTransferTarget({ raft }: Replica, coordination: Replica, clock: number): boolean {
    const { voters } = raft.view().configuration;
    const matches = raft.matchIndexes();
    return voters.some((id) => {
      const c = this.#nodes.get(id)?.groups.coordination.raft;
      if (c === undefined || c.leader === '' || c.leader === id) return false;
      const isCaughtUp =
        (matches[id] ?? 0) >= raft.commit && clock - (raft.lastContactAt(id) ?? 0) < this.#election_ms / 4;
      return isCaughtUp && isVoter(coordination.raft.view().configuration, id);
    });
  }
}
