/**
 * Maintains the cluster map on the leader of the coordination group `c`. The leader creates the map, makes every member
 * a voter or learner of `c`, and plans the placement of shards. It adds a few moves of that plan to the map at a time,
 * and each shard's leader executes them. All state is in the map or can be observed, so the next leader can continue.
 */

import {
  encodeBootstrapEntry,
  encodePlaceEntry,
  encodeRemovalEntry,
  encodeShardsSettledEntry,
  type JoiningNode,
  type ShardMove,
} from '../../engine/log-entries.js';
import { allMembers } from '../../raft/quorum.js';
import type { ClusterMap } from '../../services/cluster/cluster-map.js';
import type { ClusterMember } from '../../services/cluster/members.js';
import type { Placement } from '../../services/cluster/placements.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import { planPlacements } from '../shards/plan.js';
import { chooseVoters } from '../shards/voters.js';

const CONCURRENT_MOVES_MAX = 2;
/** Delay before the leader checks that its proposal was applied, because a leadership transfer can drop it. */
const RECHECK_MS = 1000;

/** A member whose repair takes longer than this is assumed to be waiting for another member. */
const REPAIR_STALL_MS = 5000;

/** After a disconnected member has been unresponsive this long, no transfer waits for it, except of an only copy. */
const UNRESPONSIVE_MS = 5000;

export interface PlacementControllerHost {
  now(): number;
  map(): ClusterMap;
  /** Returns the cluster's name, including its digest. */
  clusterName(): string;
  initialMembers(): readonly JoiningNode[];
  isConnected(id: string): boolean;
  /** Returns how long a member has been repairing its data, in ms, or 0 if it is not. */
  repairDuration(id: string): number;
  /** Returns how many ms a leaving member must stay because its files have too few other copies, or 0. */
  remainingStay_ms(leaving: string, staying: readonly string[]): number;
  hasOnlyCopies(leaving: string, staying: readonly string[]): boolean;
}

export interface PlacementSettings {
  readonly shards: number;
  /** The initial replication factor. Once the cluster map exists, the map's value applies instead. */
  readonly copies: number;
  /** A member that has been unresponsive for this long is replaced, if other members can take its replicas. */
  readonly replace_ms: number;
}

export class PlacementController {
  readonly #coordination: Replica;
  readonly #settings: PlacementSettings;
  readonly #host: PlacementControllerHost;
  /** The replicas of each shard when this leader last saw the shard with no move in progress. */
  readonly #settledReplicas = new Map<string, readonly string[]>();
  #nextCheckAt = Number.NEGATIVE_INFINITY;

  constructor(coordination: Replica, settings: PlacementSettings, host: PlacementControllerHost) {
    this.#coordination = coordination;
    this.#settings = settings;
    this.#host = host;
  }

  /** Called when the cluster map or the coordination group's configuration has changed. */
  requestCheck(): void {
    this.#nextCheckAt = Number.NEGATIVE_INFINITY;
  }

  onIterationEnd(now: number): void {
    const { raft, readableIndex } = this.#coordination;
    if (!raft.isEstablishedLeader) {
      this.requestCheck();
      // Check the size first, because clearing even an empty Map allocates, and this runs in every loop iteration.
      if (this.#settledReplicas.size > 0) this.#settledReplicas.clear();
      return;
    }
    // The previous leader's committed decisions must be applied first.
    if (now < this.#nextCheckAt || readableIndex < raft.commit) return;
    this.#nextCheckAt = Number.POSITIVE_INFINITY;
    const map = this.#host.map();
    if (map.info !== undefined) {
      this.#reconcile(map, map.info.copies, now);
      return;
    }
    const { shards, copies } = this.#settings;
    this.#propose(encodeBootstrapEntry(this.#host.clusterName(), shards, copies, this.#host.initialMembers()));
  }

  deadline(): number {
    const { raft, readableIndex } = this.#coordination;
    // A replica that is not a caught-up leader needs no timer, because an election or commit triggers a loop iteration.
    return raft.isEstablishedLeader && readableIndex >= raft.commit
      ? Math.max(this.#nextCheckAt, 0)
      : Number.POSITIVE_INFINITY;
  }

  /** Handles reports from shard leaders that their shards have reached the placement of these epochs. */
  onShardsSettled(shards: readonly (readonly [group: string, epoch: number])[]): void {
    const newlySettled = shards.filter(([group, epoch]) => {
      const placement = this.#host.map().placement(group);
      return placement?.epoch === epoch && !placement.settled;
    });
    if (this.#coordination.raft.isEstablishedLeader && newlySettled.length > 0)
      this.#propose(encodeShardsSettledEntry(newlySettled));
  }

  #reconcile(map: ClusterMap, copies: number, now: number): void {
    const members = [...map.members()];
    const blocked = this.#findBlockedMembers(members);
    const staying = members.filter(({ id, state }) => state === 'member' && !blocked.has(id));
    const lost = this.#findLostMembers(members, now);
    this.#configureCoordinationGroup(map, members, staying, lost);
    const responsive = staying.filter(({ id }) => !lost.has(id));
    // If too few members are responsive, plan with the lost ones too, because their replicas may return.
    const nodes = responsive.length >= Math.min(copies, staying.length) ? responsive : staying;
    if (nodes.length > 0) this.#proposeMoves(map, nodes, copies);
    this.#removeDrainedMembers(map, members);
    // Poll while a member is leaving or catching up, because no event signals each step.
    const isChanging = staying.length < members.length || this.#coordination.raft.view().targetMembers !== null;
    if (isChanging) this.#recheckIn(RECHECK_MS);
  }

  /**
   * Returns the members to exclude from all plans to avoid a deadlock. A repairing member needs contact with every
   * other member, so it waits for a leaving member that is down, whose removal in turn waits until others have taken
   * its replicas. Plans therefore exclude both until the leaving member is removed.
   */
  #findBlockedMembers(members: readonly ClusterMember[]): ReadonlySet<string> {
    const isLost = members.some(({ id, state }) => state === 'leaving' && !this.#host.isConnected(id));
    const waiting = members.filter(({ id }) => isLost && this.#host.repairDuration(id) > REPAIR_STALL_MS);
    return new Set(waiting.map(({ id }) => id));
  }

  /** Returns the members that have been unresponsive for `replace_ms`, even if their link is still open. */
  #findLostMembers(members: readonly ClusterMember[], now: number): ReadonlySet<string> {
    const lost = new Set<string>();
    for (const { id } of members) {
      const remaining_ms = (this.#coordination.raft.lastContactAt(id) ?? now) + this.#settings.replace_ms - now;
      if (remaining_ms <= 0) lost.add(id);
      // Poll, because no event signals that a lost member is responding again.
      this.#recheckIn(remaining_ms <= 0 ? RECHECK_MS : remaining_ms);
    }
    return lost;
  }

  /** Every member replicates the coordination group. A leaving member does so until it has no data left to move. */
  #configureCoordinationGroup(
    map: ClusterMap,
    members: readonly ClusterMember[],
    staying: readonly ClusterMember[],
    lost: ReadonlySet<string>,
  ): void {
    const { raft } = this.#coordination;
    const { voters: currentVoters } = raft.view().configuration;
    const voters = chooseVoters(
      staying.map(({ id, since }) => ({ id, since, isUp: this.#host.isConnected(id), isLost: lost.has(id) })),
      currentVoters,
      map.replicas,
      map.zoneOf,
    );
    const learners = members
      .filter(
        ({ id, state }) =>
          !voters.includes(id) && (state === 'member' || mayHostShard(map, id) || this.#hasLastCopies(id, members)),
      )
      .map(({ id }) => id);
    raft.setTargetMembers({ voters, learners }, this.#host.now());
  }

  #hasLastCopies(leaving: string, members: readonly ClusterMember[]): boolean {
    const staying = members.filter(({ state }) => state === 'member').map(({ id }) => id);
    if (this.#isUnresponsive(leaving))
      return this.#host.map().mustKeepFiles(leaving) && this.#host.hasOnlyCopies(leaving, staying);
    const stay_ms = this.#host.remainingStay_ms(leaving, staying);
    if (stay_ms > 0) this.#recheckIn(stay_ms);
    return stay_ms > 0;
  }

  #isUnresponsive(id: string): boolean {
    const lastContactAt = this.#coordination.raft.lastContactAt(id) ?? Number.NEGATIVE_INFINITY;
    return !this.#host.isConnected(id) && this.#host.now() >= lastContactAt + UNRESPONSIVE_MS;
  }

  /** Returns a shard's replicas, excluding any new replica whose node became unresponsive before it caught up. */
  #expectedReplicas({ group, replicas, settled }: Placement): readonly string[] {
    if (settled) this.#settledReplicas.set(group, replicas);
    const previous = this.#settledReplicas.get(group) ?? replicas;
    const awaited = replicas.filter((id) => !previous.includes(id) && !this.#host.isConnected(id));
    if (awaited.length > 0) this.#recheckIn(RECHECK_MS);
    return replicas.filter((id) => !awaited.includes(id) || !this.#isUnresponsive(id));
  }

  #proposeMoves(map: ClusterMap, nodes: readonly ClusterMember[], copies: number): void {
    const placements = [...map.placements()].sort((a, b) => shardNumber(a.group) - shardNumber(b.group));
    const current = placements.map((placement) => ({
      replicas: this.#expectedReplicas(placement),
      leader: placement.leader || null,
    }));
    const planned = planPlacements(
      current,
      nodes.map(({ id }) => id),
      copies,
      nodes.filter(({ id }) => !this.#host.isConnected(id)).map(({ id }) => id),
      map.zoneOf,
    );
    let moving = placements.filter(({ settled }) => !settled).length;
    const moves: ShardMove[] = [];
    const isEligible = (id: string) => nodes.some((node) => node.id === id);
    placements.forEach(({ group, replicas, leader, epoch, settled }, i) => {
      const plan = planned[i];
      // A moving shard completes its current move first, unless that move waits for a lost member.
      const isLost = replicas.some((id) => !isEligible(id) || !current[i]?.replicas.includes(id));
      if (plan === undefined || (!settled && !isLost)) return;
      const hasSameReplicas = plan.replicas.join() === replicas.join();
      if (hasSameReplicas && (plan.leader ?? '') === leader) return;
      if (!hasSameReplicas && settled && ++moving > CONCURRENT_MOVES_MAX) return;
      moves.push([group, epoch, plan.replicas, plan.leader ?? '']);
    });
    if (moves.length > 0) this.#propose(encodePlaceEntry(moves));
  }

  #removeDrainedMembers(map: ClusterMap, members: readonly ClusterMember[]): void {
    const { raft } = this.#coordination;
    const configuration = raft.configurationAt(raft.commit);
    // A voter that becomes a learner is briefly neither, so also check directly that the member has no data left.
    const isDrained = (id: string) => !mayHostShard(map, id) && !this.#hasLastCopies(id, members);
    const removable = members.filter(
      ({ id, state }) => state === 'leaving' && !allMembers(configuration).includes(id) && isDrained(id),
    );
    if (removable.length > 0) this.#propose(encodeRemovalEntry(removable.map(({ id, since }) => [id, since])));
  }

  #propose(entry: Buffer): void {
    this.#coordination.propose(toProposal(entry), null);
    this.#recheckIn(RECHECK_MS);
  }

  #recheckIn(ms: number): void {
    this.#nextCheckAt = Math.min(this.#nextCheckAt, this.#host.now() + ms);
  }
}

/** Returns true if a shard is or may still be on the node. A shard that is moving may be on any node. */
function mayHostShard(map: ClusterMap, id: string): boolean {
  return [...map.placements()].some(({ replicas, settled }) => !settled || replicas.includes(id));
}

function shardNumber(group: string): number {
  return Number(group.slice(1));
}
