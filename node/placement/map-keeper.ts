/**
 * The leader of `c` keeps the map of the cluster. It founds the map, makes every member follow `c` and some of them vote in it, and plans where the shards
 * should be (shards/plan.ts). It puts a few moves of that plan on the map at a time; the leader of each shard carries them out (group-mover.ts). All that it
 * needs to know is in the map or can be observed, so that the next leader can go on.
 */

import { allMembers } from '../raft/quorum.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { Member } from '../services/cluster/members.js';
import type { Placement } from '../services/cluster/placements.js';
import {
  encodeBootstrapEntry,
  encodePlaceEntry,
  encodeRemovalEntry,
  encodeSettledEntry,
  type JoiningNode,
  type ShardMove,
} from '../services/entry.js';
import { planPlacements } from '../shards/plan.js';
import { chooseVoters } from '../shards/voters.js';

/** Shards whose replicas move at the same time. */
const CONCURRENT_MOVES_MAX = 2;
/** Delay before looking again at what was proposed, ms: if the leader was transferring its leadership, it may not have been applied. */
const RECHECK_MS = 1000;

/** A member that has been under repair for longer than this is waiting for another member, ms. */
const REPAIR_STALL_MS = 5000;

/** A member without a link that has been silent for this long is not waited for, ms: neither to hand over what it has, nor to get a new replica. */
const UNRESPONSIVE_MS = 5000;

/** What a map keeper needs from its node. */
export interface PlacementControllerHost {
  now(): number;
  /** The map, as this node has applied it. */
  map(): ClusterMap;
  /** The full name of the cluster. */
  clusterName(): string;
  initialMembers(): readonly JoiningNode[];
  /** There is a link to the member. */
  isConnected(id: string): boolean;
  /** How long a member has been under repair, ms; 0: it is not. */
  repairDuration(id: string): number;
  /** How long a leaving member has to stay because too few others have some of its files, ms; 0: it can leave. */
  requiredStay(leaving: string, staying: readonly string[]): number;
}

/** The settings that the cluster got at its first start. */
export interface PlacementSettings {
  readonly shards: number;
  /** The replication factor with which the map is founded. After that, only the map's counts. */
  readonly copies: number;
  /** A member that has been silent for this long is replaced if others can do its part, ms. */
  readonly replace_ms: number;
}

export class PlacementController {
  readonly #coordination: Replica;
  readonly #settings: PlacementSettings;
  readonly #host: PlacementControllerHost;
  /** Where each shard last was when it had the wanted replicas, as far as this leader has seen. */
  readonly #settledReplicas = new Map<string, readonly string[]>();
  #nextCheckAt = Number.NEGATIVE_INFINITY;

  constructor(coordination: Replica, settings: PlacementSettings, host: PlacementControllerHost) {
    this.#coordination = coordination;
    this.#settings = settings;
    this.#host = host;
  }

  /** The map has changed, or the configuration of `c`. */
  requestCheck(): void {
    this.#nextCheckAt = Number.NEGATIVE_INFINITY;
  }

  /** Called at the end of each turn. */
  onIterationEnd(now: number): void {
    const { raft, readableIndex } = this.#coordination;
    if (!raft.isEstablishedLeader) {
      this.requestCheck();
      // To clear an empty map makes a new table too, and this runs in every turn.
      if (this.#settledReplicas.size > 0) this.#settledReplicas.clear();
      return;
    }
    // The decisions of the last leader are committed, and have to be applied first.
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
    // Otherwise the event that it waits for brings a turn.
    return raft.isEstablishedLeader && readableIndex >= raft.commit
      ? Math.max(this.#nextCheckAt, 0)
      : Number.POSITIVE_INFINITY;
  }

  /** Leaders report that shards have the replicas that were wanted at these epochs. */
  onShardsSettled(shards: readonly (readonly [group: string, epoch: number])[]): void {
    const newlySettled = shards.filter(([group, epoch]) => {
      const placement = this.#host.map().placement(group);
      return placement?.epoch === epoch && !placement.settled;
    });
    if (this.#coordination.raft.isEstablishedLeader && newlySettled.length > 0)
      this.#propose(encodeSettledEntry(newlySettled));
  }

  #reconcile(map: ClusterMap, copies: number, now: number): void {
    const members = [...map.members()];
    const blocked = this.#findBlockedMembers(members);
    const staying = members.filter(({ id, state }) => state === 'member' && !blocked.has(id));
    const lost = this.#findLostMembers(members, now);
    this.#configureCoordinationGroup(map, members, staying, lost);
    const responsive = staying.filter(({ id }) => !lost.has(id));
    // Fewer replicas are no better than some that may come back.
    const nodes = responsive.length >= Math.min(copies, staying.length) ? responsive : staying;
    if (nodes.length > 0) this.#proposeMoves(map, nodes, copies);
    this.#removeDrainedMembers(map, members);
    // While a member leaves or is brought up to date, no event tells of each step.
    const isChanging = staying.length < members.length || this.#coordination.raft.view().aim !== null;
    if (isChanging) this.#recheckIn(RECHECK_MS);
  }

  /**
   * Members that are left out of all plans, because they wait for a lost one. A member under repair has to hear every other member. When a leaving member is
   * lost, it would wait for that one, which itself waits until others have taken its part. So others do without both, until the lost one is removed.
   */
  #findBlockedMembers(members: readonly Member[]): ReadonlySet<string> {
    const isLost = members.some(({ id, state }) => state === 'leaving' && !this.#host.isConnected(id));
    const waiting = members.filter(({ id }) => isLost && this.#host.repairDuration(id) > REPAIR_STALL_MS);
    return new Set(waiting.map(({ id }) => id));
  }

  /** Members that have not answered for long. A link says little: a member can keep it up and still not follow `c`. */
  #findLostMembers(members: readonly Member[], now: number): ReadonlySet<string> {
    const lost = new Set<string>();
    for (const { id } of members) {
      const remaining_ms = (this.#coordination.raft.contactAt(id) ?? now) + this.#settings.replace_ms - now;
      if (remaining_ms <= 0) lost.add(id);
      // No event tells that a lost member answers again.
      this.#recheckIn(remaining_ms <= 0 ? RECHECK_MS : remaining_ms);
    }
    return lost;
  }

  /** Every member follows `c`, because its entries concern all of them. A leaving member follows `c` until nothing is left on it. */
  #configureCoordinationGroup(
    map: ClusterMap,
    members: readonly Member[],
    staying: readonly Member[],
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

  #hasLastCopies(leaving: string, members: readonly Member[]): boolean {
    if (this.#isUnresponsive(leaving)) return false;
    const staying = members.filter(({ state }) => state === 'member').map(({ id }) => id);
    const stay_ms = this.#host.requiredStay(leaving, staying);
    if (stay_ms > 0) this.#recheckIn(stay_ms);
    return stay_ms > 0;
  }

  #isUnresponsive(id: string): boolean {
    const lastContactAt = this.#coordination.raft.contactAt(id) ?? Number.NEGATIVE_INFINITY;
    return !this.#host.isConnected(id) && this.#host.now() >= lastContactAt + UNRESPONSIVE_MS;
  }

  /** The replicas of a shard that are there or may be soon: not a new one on a node that went silent before it was filled. */
  #expectedReplicas({ group, replicas, settled }: Placement): readonly string[] {
    if (settled) this.#settledReplicas.set(group, replicas);
    const previous = this.#settledReplicas.get(group) ?? replicas;
    const awaited = replicas.filter((id) => !previous.includes(id) && !this.#host.isConnected(id));
    if (awaited.length > 0) this.#recheckIn(RECHECK_MS);
    return replicas.filter((id) => !awaited.includes(id) || !this.#isUnresponsive(id));
  }

  #proposeMoves(map: ClusterMap, nodes: readonly Member[], copies: number): void {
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
      // A shard that is moving completes that move first, unless it waits for a lost member.
      const isLost = replicas.some((id) => !isEligible(id) || !current[i]?.replicas.includes(id));
      if (plan === undefined || (!settled && !isLost)) return;
      const hasSameReplicas = plan.replicas.join() === replicas.join();
      if (hasSameReplicas && (plan.leader ?? '') === leader) return;
      if (!hasSameReplicas && settled && ++moving > CONCURRENT_MOVES_MAX) return;
      moves.push([group, epoch, plan.replicas, plan.leader ?? '']);
    });
    if (moves.length > 0) this.#propose(encodePlaceEntry(moves));
  }

  /** Removes leaving members that have nothing left on them. */
  #removeDrainedMembers(map: ClusterMap, members: readonly Member[]): void {
    const { raft } = this.#coordination;
    const configuration = raft.configurationAt(raft.commit);
    // A voter that is to stay as a learner is neither for a moment, so the configuration alone does not tell whether it has files.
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

/** True while a shard is or may still be on that node. A shard that has not reached its wanted replicas may be on any node. */
function mayHostShard(map: ClusterMap, id: string): boolean {
  return [...map.placements()].some(({ replicas, settled }) => !settled || replicas.includes(id));
}

function shardNumber(group: string): number {
  return Number(group.slice(1));
}
