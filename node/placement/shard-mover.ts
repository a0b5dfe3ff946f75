/**
 * Moves shards. Each shard's leader changes the shard's replicas to those on the cluster map, and reports when that is
 * done. A node that leads more than its share of shards transfers them, one at a time, to their preferred leaders.
 */
import { shardsPerLeaderMax } from '../../protocol/schema/shards.js';
import type { GroupId, NodeId } from '../raft/types.js';
import type { Replica } from '../replicas/replica.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { Placement } from '../services/cluster/placements.js';

/** Delay before a completed shard move is reported again, because the message or its log entry can be lost. */
const REPORT_RETRY_MS = 1000;
/** A moving shard is polled at this interval, because no event signals that its final configuration is committed. */
const MOVE_POLL_MS = 100;
/** Minimum time between leadership transfers, because each transfer briefly blocks the shard's commands. */
const TRANSFER_INTERVAL_MS = 250;
/** A new leader keeps its shard for at least this long, because it is busy right after an election. */
const LEADER_TENURE_MS_MIN = 2000;
/** A member with more outages in a row is flapping. The start of this node counts as an outage of its peers. */
const OUTAGES_MAX = 3;
/** A member's outages are forgotten once it has been able to lead for this long. */
const STABLE_MS = 30_000;

export interface ShardMoverHost {
  readonly self: NodeId;
  now(): number;
  map(): ClusterMap;
  shards(): Iterable<Replica>;
  /** Returns how long this node has had its current role in a Raft group, in ms. */
  timeInRole(group: GroupId): number;
  /** True if the member is connected, caught up, not stopping, has disk space and reaches the coordination leader. */
  canLead(id: NodeId): boolean;
  /** Calls `done` with true once the local cluster map is confirmed to be current, or with false if that fails. */
  refreshMap(done: (isFresh: boolean) => void): void;
  /** Reports to the coordination group's leader that these shards have reached their placement for these epochs. */
  reportSettled(shards: readonly (readonly [group: GroupId, epoch: number])[]): void;
}

export class ShardMover {
  readonly #host: ShardMoverHost;
  /** For each shard, the term in which this node, as its leader, has refreshed the cluster map. */
  readonly #mapRefreshTermByShard = new Map<GroupId, number>();
  /** Members that could not lead, and have not regained their share. Until then, they are the home of too few keys. */
  readonly #returningMembers = new Set<NodeId>();
  readonly #outagesByMember = new Map<NodeId, { readonly count: number; readonly lastSeenAt: number }>();
  #isRefreshing = false;
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  #nextTransferAt = Number.NEGATIVE_INFINITY;

  constructor(host: ShardMoverHost) {
    this.#host = host;
  }

  /** Called when the cluster map, or a Raft group's leader or configuration, has changed. */
  requestCheck(): void {
    this.#nextCheckAt = Number.NEGATIVE_INFINITY;
  }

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
      if (this.#mapRefreshTermByShard.get(raft.id) !== raft.term) {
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
   * Refreshes the cluster map, because a shard's previous leader may have acted on a newer map. Moving the shard back
   * to an older placement could leave it on members that have since left the cluster.
   */
  #refreshMapFor(shards: readonly (readonly [group: GroupId, term: number])[]): void {
    if (this.#isRefreshing) return;
    this.#isRefreshing = true;
    this.#host.refreshMap((isFresh) => {
      this.#isRefreshing = false;
      if (isFresh) for (const [group, term] of shards) this.#mapRefreshTermByShard.set(group, term);
      this.#nextCheckAt = isFresh
        ? Number.NEGATIVE_INFINITY
        : Math.min(this.#nextCheckAt, this.#host.now() + MOVE_POLL_MS);
    });
  }

  #balanceLeaders(map: ClusterMap, led: readonly { replica: Replica; placement: Placement }[], now: number): void {
    const { shards = 0 } = map.info ?? {};
    const members = [...map.members()];
    const eligibleCount = members.filter(({ id }) => this.#host.canLead(id)).length;
    // Poll, because no event signals that a member can lead again.
    if (eligibleCount < members.length) this.#nextCheckAt = Math.min(this.#nextCheckAt, now + REPORT_RETRY_MS);
    const share = Math.floor(shards / Math.max(1, eligibleCount));
    for (const { id } of members)
      if (!this.#host.canLead(id)) this.#recordOutage(id, now);
      else if (this.#returningMembers.has(id) && this.#leadsShare(map, id, share)) this.#returningMembers.delete(id);
    if (led.length <= share) return;
    const leadsTooMany = led.length > shardsPerLeaderMax(shards, eligibleCount);
    const transferable = led.filter(
      ({ placement: { leader, settled } }) =>
        settled &&
        leader !== '' &&
        leader !== this.#host.self &&
        this.#host.canLead(leader) &&
        (leadsTooMany || this.#returningMembers.has(leader)),
    );
    if (transferable.length === 0) return;
    this.#nextCheckAt = Math.min(this.#nextCheckAt, now + TRANSFER_INTERVAL_MS);
    if (now < this.#nextTransferAt) return;
    const tryTransfer = ({ replica, placement }: (typeof transferable)[number]) =>
      // Each failure of a home blocks its cached keys for seconds.
      (leadsTooMany || this.#countOutages(placement.leader, now) <= OUTAGES_MAX) &&
      this.#host.timeInRole(placement.group) >= LEADER_TENURE_MS_MIN &&
      replica.raft.canTransferQuickly(placement.leader, now) &&
      replica.raft.transferLeadership(placement.leader, now);
    if (transferable.some(tryTransfer)) this.#nextTransferAt = now + TRANSFER_INTERVAL_MS;
  }

  /** An outage lasts until the member has regained its share. */
  #recordOutage(id: NodeId, now: number): void {
    const count = this.#countOutages(id, now) + (this.#returningMembers.has(id) ? 0 : 1);
    this.#outagesByMember.set(id, { count, lastSeenAt: now });
    this.#returningMembers.add(id);
  }

  #countOutages(id: NodeId, now: number): number {
    const outages = this.#outagesByMember.get(id);
    return outages !== undefined && now < outages.lastSeenAt + STABLE_MS ? outages.count : 0;
  }

  /** This node knows only the leaders of its own shards, of which fewer than `share` may prefer the member. */
  #leadsShare(map: ClusterMap, id: NodeId, share: number): boolean {
    const shards = [...this.#host.shards()];
    const preferredCount = shards.filter(({ raft }) => map.placement(raft.id)?.leader === id).length;
    return shards.filter(({ raft }) => raft.leader === id).length >= Math.min(share, preferredCount);
  }
}

/** Returns true if the committed and the latest configuration both have exactly the target replicas, as voters. */
function hasReachedPlacement({ raft }: Replica, { replicas }: Placement): boolean {
  return [raft.commit, raft.log.last].every((index) => {
    const { voters, outgoing, learners } = raft.configurationAt(index);
    const extraMembers = outgoing.length + learners.length;
    return extraMembers === 0 && voters.length === replicas.length && replicas.every((id) => voters.includes(id));
  });
}
