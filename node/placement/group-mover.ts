/**
 * Each leader of a shard changes its members to those that the map of the cluster wants, and reports when that is done. A node that leads more shards than its
 * share transfers some, one after the other, to the nodes that should lead them.
 */
import { shardsPerLeaderMax } from '../../protocol/shards.js';
import type { GroupId, NodeId } from '../raft/types.js';
import type { Replica } from '../replicas/replica.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { Placement } from '../services/cluster/placements.js';

/** Delay before the leader of `c` is told again, ms: the message or its entry may have been lost. */
const REPORT_RETRY_MS = 1000;
/** How often a moving shard is looked at, ms: no event tells that its last change of configuration is committed. */
const MOVE_POLL_MS = 100;
/** Least time between two transfers of leadership, ms: each makes the commands of its shard wait for a moment. */
const TRANSFER_INTERVAL_MS = 250;
/** Least time for which a leader keeps its group, ms: after an election there is enough to do. */
const LEADER_TENURE_MS_MIN = 2000;

/** What a group mover needs from its node. */
export interface ShardMoverHost {
  readonly self: NodeId;
  now(): number;
  map(): ClusterMap;
  /** The replicas of all shards. */
  shards(): Iterable<Replica>;
  /** How long this node has had its role in a group, ms. */
  timeInRole(group: GroupId): number;
  /** True when the member can lead: it is connected, hears the leader of `c`, has room on its disk, has caught up, and is not about to stop. */
  canLead(id: NodeId): boolean;
  /** Calls `done` with true once the map is as new as any that a node has read by now; with false when that could not be confirmed. */
  refreshMap(done: (isFresh: boolean) => void): void;
  /** Tells the leader of `c` that shards have the replicas that were wanted at these epochs. */
  reportSettled(shards: readonly (readonly [group: GroupId, epoch: number])[]): void;
}

export class ShardMover {
  readonly #host: ShardMoverHost;
  /** By shard, the term in which this node leads it and has read the map since its election. */
  readonly #refreshedInTerm = new Map<GroupId, number>();
  #isRefreshing = false;
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  #nextTransferAt = Number.NEGATIVE_INFINITY;

  constructor(host: ShardMoverHost) {
    this.#host = host;
  }

  /** The map has changed, or the leader or the configuration of a group. */
  requestCheck(): void {
    this.#nextCheckAt = Number.NEGATIVE_INFINITY;
  }

  /** Called at the end of each turn. */
  onIterationEnd(now: number): void {
    if (now < this.#nextCheckAt) return;
    this.#nextCheckAt = Number.POSITIVE_INFINITY;
    const map = this.#host.map();
    const completed: [GroupId, number][] = [];
    let isMoving = false;
    const needRefresh: [GroupId, number][] = [];
    const led: { replica: Replica; placement: Placement }[] = [];
    for (const replica of this.#host.shards()) {
      const { raft } = replica;
      const placement = map.placement(raft.id);
      if (!raft.isLeader || placement === undefined) continue;
      led.push({ replica, placement });
      if (placement.settled) continue;
      if (this.#refreshedInTerm.get(raft.id) !== raft.term) {
        needRefresh.push([raft.id, raft.term]);
        continue;
      }
      raft.setTargetMembers({ voters: placement.replicas, learners: [] }, now);
      if (hasReachedPlacement(replica, placement)) completed.push([placement.group, placement.epoch]);
      else isMoving = true;
    }
    if (completed.length > 0) {
      this.#host.reportSettled(completed);
      this.#nextCheckAt = now + REPORT_RETRY_MS;
    }
    if (isMoving) this.#nextCheckAt = now + MOVE_POLL_MS;
    if (needRefresh.length > 0) this.#refreshMapFor(needRefresh);
    this.#balanceLeaders(map, led, now);
  }

  deadline(): number {
    return this.#nextCheckAt === Number.NEGATIVE_INFINITY ? 0 : this.#nextCheckAt;
  }

  /**
   * Reads the map anew. The last leader may have acted on a newer map than this node has: moving a shard back to where an older map wanted it could leave it
   * with members that have left since.
   */
  #refreshMapFor(shards: readonly (readonly [group: GroupId, term: number])[]): void {
    if (this.#isRefreshing) return;
    this.#isRefreshing = true;
    this.#host.refreshMap((isFresh) => {
      this.#isRefreshing = false;
      if (isFresh) for (const [group, term] of shards) this.#refreshedInTerm.set(group, term);
      this.#nextCheckAt = isFresh
        ? Number.NEGATIVE_INFINITY
        : Math.min(this.#nextCheckAt, this.#host.now() + MOVE_POLL_MS);
    });
  }

  #balanceLeaders(map: ClusterMap, led: readonly { replica: Replica; placement: Placement }[], now: number): void {
    const { shards = 0 } = map.info ?? {};
    const members = [...map.members()];
    const eligibleCount = members.filter(({ id }) => this.#host.canLead(id)).length;
    // No event tells that a member can lead again.
    if (eligibleCount < members.length) this.#nextCheckAt = Math.min(this.#nextCheckAt, now + REPORT_RETRY_MS);
    if (led.length <= shardsPerLeaderMax(shards, eligibleCount)) return;
    const transferable = led.filter(
      ({ placement: { leader, settled } }) =>
        settled && leader !== '' && leader !== this.#host.self && this.#host.canLead(leader),
    );
    if (transferable.length === 0) return;
    this.#nextCheckAt = Math.min(this.#nextCheckAt, now + TRANSFER_INTERVAL_MS);
    if (now < this.#nextTransferAt) return;
    const tryTransfer = ({ replica, placement }: (typeof transferable)[number]) =>
      this.#host.timeInRole(placement.group) >= LEADER_TENURE_MS_MIN &&
      replica.raft.canTransferQuickly(placement.leader, now) &&
      replica.raft.transferLeadership(placement.leader, now);
    if (transferable.some(tryTransfer)) this.#nextTransferAt = now + TRANSFER_INTERVAL_MS;
  }
}

/** True when exactly the wanted replicas are members and voters, and that is committed; and when the log has no later configuration from an earlier plan. */
function hasReachedPlacement({ raft }: Replica, { replicas }: Placement): boolean {
  return [raft.commit, raft.log.last].every((index) => {
    const { voters, outgoing, learners } = raft.configurationAt(index);
    const extraMembers = outgoing.length + learners.length;
    return extraMembers === 0 && voters.length === replicas.length && replicas.every((id) => voters.includes(id));
  });
}
