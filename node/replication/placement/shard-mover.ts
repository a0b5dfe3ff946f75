/**
 * Moves shards. Each shard's leader changes the shard's replicas to those on the cluster map, and reports when that is
 * done. A node transfers a shard to its preferred leader, one at a time, if the node leads too many shards or that member
 * leads too few. An avoided node transfers all its leaderships.
 */

import { canServe, type MemberFacts, type MemberVerdict, verdictOf } from '../../../protocol/schema/member-verdict.js';
import { shardsPerLeaderMax } from '../../../protocol/schema/shards.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import type { ClusterMap } from '../../services/cluster/cluster-map.js';
import type { Placement } from '../../services/cluster/placements.js';
import type { Replica } from '../replicas/replica.js';
import { LeadershipHandover } from './leadership-handover.js';
import { choosePreferredLeaders } from './preferred-leaders.js';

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

/** A shard is created in epoch 1, and gets its preferred leader in the next one. */
const FIRST_PLAN_EPOCH = 2;

export interface ShardMoverHost {
  readonly self: NodeId;
  readonly coordination: Replica;
  now(): number;
  map(): ClusterMap;
  shards(): Iterable<Replica>;
  /** Returns how long this node has had its current role in a Raft group, in ms. */
  timeInRole(group: GroupId): number;
  factsOf(id: NodeId): MemberFacts;
  /** Calls `done` with true once the local cluster map is confirmed to be current, or with false if that fails. */
  refreshMap(done: (isFresh: boolean) => void): void;
  /** Reports to the coordination group's leader that these shards have reached their placement for these epochs. */
  reportSettled(shards: readonly (readonly [group: GroupId, epoch: number])[]): void;
}

export class ShardMover {
  readonly #host: ShardMoverHost;
  readonly #handover = new LeadershipHandover();
  /** For each shard, the term in which this node, as its leader, has refreshed the cluster map. */
  readonly #mapRefreshTermByShard = new Map<GroupId, number>();
  /** Members that could not lead, and have not regained their share. Until then, they are the home of too few keys. */
  readonly #returningMembers = new Set<NodeId>();
  /** The last placement epoch in which each shard needed no transfer. An operator may have moved it since. */
  readonly #balancedEpochByShard = new Map<GroupId, number>();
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
    this.#placeLeaders(map, led, now);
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

  #placeLeaders(map: ClusterMap, led: readonly { replica: Replica; placement: Placement }[], now: number): void {
    const { self } = this.#host;
    const verdicts = new Map([...map.members()].map(({ id }) => [id, this.#judge(id, now)]));
    const membersThatAre = (verdict: MemberVerdict) =>
      [...verdicts.keys()].filter((id) => verdicts.get(id) === verdict);
    const [usable, flapping] = [membersThatAre('usable'), membersThatAre('flapping')];
    const eligibleCount = usable.length + flapping.length;
    const { shards = 0 } = map.info ?? {};
    const share = Math.floor(shards / Math.max(1, eligibleCount));
    for (const [id, verdict] of verdicts)
      if (!canServe(verdict)) {
        this.#recordOutage(id, now);
        // Poll, because no event signals that a member can lead again.
        this.#nextCheckAt = Math.min(this.#nextCheckAt, now + REPORT_RETRY_MS);
      } else if (map.avoidanceOf(id) !== undefined) this.#returningMembers.add(id);
      else if (this.#returningMembers.has(id) && this.#leadsShare(map, id, share)) this.#returningMembers.delete(id);
    this.#recordBalancedShards(map, share);
    const preferredLeaders = choosePreferredLeaders([...map.placements()], (id) => map.avoidanceOf(id) !== undefined);
    if (map.avoidanceOf(self) !== undefined) {
      const replicas = [...this.#host.shards(), this.#host.coordination];
      const dueAt = this.#handover.poll(replicas, { tiers: [usable, flapping], preferredLeaders }, now);
      this.#nextCheckAt = Math.min(this.#nextCheckAt, dueAt);
      return;
    }
    this.#handover.reset();
    const hasSurplus = led.length > share;
    // A member that leads nothing gets a shard even from a node without a surplus, which then gets one of its own.
    const isOwed = (group: GroupId, leader: NodeId) =>
      this.#balancedEpochByShard.get(group) !== map.placement(group)?.epoch &&
      !this.#leadsShare(map, leader, hasSurplus ? share : Math.min(share, 1));
    const leadsTooMany = led.length > shardsPerLeaderMax(shards, eligibleCount);
    const transferable = led
      .filter(({ placement }) => placement.settled)
      .map(({ replica: { raft } }) => ({ raft, leader: preferredLeaders.get(raft.id) ?? '' }))
      .filter(
        ({ raft, leader }) =>
          leader !== self &&
          (usable.includes(leader) || flapping.includes(leader)) &&
          (leadsTooMany || (hasSurplus && this.#returningMembers.has(leader)) || isOwed(raft.id, leader)),
      );
    if (transferable.length === 0) return;
    this.#nextCheckAt = Math.min(this.#nextCheckAt, now + TRANSFER_INTERVAL_MS);
    // A leadership from an avoided member can arrive before the cluster map that raises this node's share.
    const hasNewShard = led.some(({ placement }) => this.#host.timeInRole(placement.group) < TRANSFER_INTERVAL_MS);
    if (now < this.#nextTransferAt || hasNewShard) return;
    const tryTransfer = ({ raft, leader }: (typeof transferable)[number]) =>
      // Each failure of a home blocks its cached keys for seconds.
      (leadsTooMany || usable.includes(leader)) &&
      this.#host.timeInRole(raft.id) >= LEADER_TENURE_MS_MIN &&
      raft.canTransferQuickly(leader, now) &&
      raft.transferLeadership(leader, now);
    if (transferable.some(tryTransfer)) this.#nextTransferAt = now + TRANSFER_INTERVAL_MS;
  }

  #recordBalancedShards(map: ClusterMap, share: number): void {
    for (const { raft } of this.#host.shards()) {
      const { epoch = 0, leader = '' } = map.placement(raft.id) ?? {};
      if (this.#balancedEpochByShard.get(raft.id) === epoch) continue;
      // After a move, the preferred leader may still have to give the shards that it leads to a new member.
      if (raft.leader === leader || (epoch <= FIRST_PLAN_EPOCH && this.#leadsShare(map, leader, share)))
        this.#balancedEpochByShard.set(raft.id, epoch);
    }
  }

  #judge(id: NodeId, now: number): MemberVerdict {
    const isStable = this.#countOutages(id, now) <= OUTAGES_MAX;
    return verdictOf({ ...this.#host.factsOf(id), isFlapping: !isStable, avoidance: this.#host.map().avoidanceOf(id) });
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
