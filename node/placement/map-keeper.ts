/**
 * The leader of `c` keeps the map of the cluster. It founds the map, makes every member follow `c` and some of them vote in it, and plans where the shards
 * should be (shards/plan.ts). It puts a few moves of that plan on the map at a time; the leader of each shard carries them out (group-mover.ts). All that it
 * needs to know is in the map or can be observed, so that the next leader can go on.
 */

import { everyone } from '../raft/quorum.js';
import { proposalOf, type Replica } from '../replicas/replica.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { Member } from '../services/cluster/members.js';
import type { Placement } from '../services/cluster/placements.js';
import { foundEntry, goneEntry, type Move, type Newcomer, placeEntry, settledEntry } from '../services/entry.js';
import { planPlacements } from '../shards/plan.js';
import { votersAmong } from '../shards/voters.js';

/** Shards whose replicas move at the same time. */
const MOVING_MAX = 2;
/** Delay before looking again at what was proposed, ms: if the leader was transferring its leadership, it may not have been applied. */
const LOOK_AGAIN_MS = 1000;

/** A member that has been under repair for longer than this is waiting for another member, ms. */
const REPAIR_MS = 5000;

/** A member without a link that has been silent for this long is not waited for, ms: neither to hand over what it has, nor to get a new replica. */
const SILENT_MS = 5000;

/** What a map keeper needs from its node. */
export interface MapKeeperHost {
  now(): number;
  /** The map, as this node has applied it. */
  map(): ClusterMap;
  /** The full name of the cluster. */
  cluster(): string;
  firstMembers(): readonly Newcomer[];
  /** There is a link to the member. */
  isUp(id: string): boolean;
  /** How long a member has been under repair, ms; 0: it is not. */
  repairs(id: string): number;
  /** How long a leaving member has to stay because too few others have some of its files, ms; 0: it can leave. */
  hasFiles(leaving: string, staying: readonly string[]): number;
}

/** The settings that the cluster got at its first start. */
export interface MapPlan {
  readonly shards: number;
  /** The replication factor with which the map is founded. After that, only the map's counts. */
  readonly copies: number;
  /** A member that has been silent for this long is replaced if others can do its part, ms. */
  readonly replace_ms: number;
}

export class MapKeeper {
  readonly #coordination: Replica;
  readonly #plan: MapPlan;
  readonly #host: MapKeeperHost;
  /** Where each shard last was when it had the wanted replicas, as far as this leader has seen. */
  readonly #homes = new Map<string, readonly string[]>();
  #lookAt = Number.NEGATIVE_INFINITY;

  constructor(coordination: Replica, plan: MapPlan, host: MapKeeperHost) {
    this.#coordination = coordination;
    this.#plan = plan;
    this.#host = host;
  }

  /** The map has changed, or the configuration of `c`. */
  touch(): void {
    this.#lookAt = Number.NEGATIVE_INFINITY;
  }

  /** Called at the end of each turn. */
  turn(now: number): void {
    const { raft, known } = this.#coordination;
    if (!raft.settled) {
      this.touch();
      // To clear an empty map makes a new table too, and this runs in every turn.
      if (this.#homes.size > 0) this.#homes.clear();
      return;
    }
    // The decisions of the last leader are committed, and have to be applied first.
    if (now < this.#lookAt || known < raft.commit) return;
    this.#lookAt = Number.POSITIVE_INFINITY;
    const map = this.#host.map();
    if (map.facts !== undefined) {
      this.#look(map, map.facts.copies, now);
      return;
    }
    const { shards, copies } = this.#plan;
    this.#propose(foundEntry(this.#host.cluster(), shards, copies, this.#host.firstMembers()));
  }

  deadline(): number {
    const { raft, known } = this.#coordination;
    // Otherwise the event that it waits for brings a turn.
    return raft.settled && known >= raft.commit ? Math.max(this.#lookAt, 0) : Number.POSITIVE_INFINITY;
  }

  /** Leaders report that shards have the replicas that were wanted at these epochs. */
  settled(shards: readonly (readonly [group: string, epoch: number])[]): void {
    const news = shards.filter(([group, epoch]) => {
      const placement = this.#host.map().placement(group);
      return placement?.epoch === epoch && !placement.settled;
    });
    if (this.#coordination.raft.settled && news.length > 0) this.#propose(settledEntry(news));
  }

  #look(map: ClusterMap, copies: number, now: number): void {
    const members = [...map.members()];
    const waits = this.#waitForLost(members);
    const staying = members.filter(({ id, state }) => state === 'member' && !waits.has(id));
    const lost = this.#lost(members, now);
    this.#aim(map, members, staying, lost);
    const present = staying.filter(({ id }) => !lost.has(id));
    // Fewer replicas are no better than some that may come back.
    const nodes = present.length >= Math.min(copies, staying.length) ? present : staying;
    if (nodes.length > 0) this.#place(map, nodes, copies);
    this.#dismiss(map, members);
    // While a member leaves or is brought up to date, no event tells of each step.
    const changes = staying.length < members.length || this.#coordination.raft.view().aim !== null;
    if (changes) this.#lookAgain(LOOK_AGAIN_MS);
  }

  /**
   * Members that are left out of all plans, because they wait for a lost one. A member under repair has to hear every other member. When a leaving member is
   * lost, it would wait for that one, which itself waits until others have taken its part. So others do without both, until the lost one is removed.
   */
  #waitForLost(members: readonly Member[]): ReadonlySet<string> {
    const isLost = members.some(({ id, state }) => state === 'leaving' && !this.#host.isUp(id));
    const waiting = members.filter(({ id }) => isLost && this.#host.repairs(id) > REPAIR_MS);
    return new Set(waiting.map(({ id }) => id));
  }

  /** Members that have not answered for long. A link says little: a member can keep it up and still not follow `c`. */
  #lost(members: readonly Member[], now: number): ReadonlySet<string> {
    const lost = new Set<string>();
    for (const { id } of members) {
      const left_ms = (this.#coordination.raft.contactAt(id) ?? now) + this.#plan.replace_ms - now;
      if (left_ms <= 0) lost.add(id);
      // No event tells that a lost member answers again.
      this.#lookAgain(left_ms <= 0 ? LOOK_AGAIN_MS : left_ms);
    }
    return lost;
  }

  /** Every member follows `c`, because its entries concern all of them. A leaving member follows `c` until nothing is left on it. */
  #aim(map: ClusterMap, members: readonly Member[], staying: readonly Member[], lost: ReadonlySet<string>): void {
    const { raft } = this.#coordination;
    const { voters: present } = raft.view().configuration;
    const voters = votersAmong(
      staying.map(({ id, since }) => ({ id, since, up: this.#host.isUp(id), lost: lost.has(id) })),
      present,
      map.replicas,
      map.zoneOf,
    );
    const learners = members
      .filter(
        ({ id, state }) =>
          !voters.includes(id) && (state === 'member' || isBusy(map, id) || this.#hasFiles(id, members)),
      )
      .map(({ id }) => id);
    raft.aim({ voters, learners }, this.#host.now());
  }

  #hasFiles(leaving: string, members: readonly Member[]): boolean {
    if (this.#isSilent(leaving)) return false;
    const staying = members.filter(({ state }) => state === 'member').map(({ id }) => id);
    const needed_ms = this.#host.hasFiles(leaving, staying);
    if (needed_ms > 0) this.#lookAgain(needed_ms);
    return needed_ms > 0;
  }

  #isSilent(id: string): boolean {
    const heardAt = this.#coordination.raft.contactAt(id) ?? Number.NEGATIVE_INFINITY;
    return !this.#host.isUp(id) && this.#host.now() >= heardAt + SILENT_MS;
  }

  /** The replicas of a shard that are there or may be soon: not a new one on a node that went silent before it was filled. */
  #expected({ group, replicas, settled }: Placement): readonly string[] {
    if (settled) this.#homes.set(group, replicas);
    const homes = this.#homes.get(group) ?? replicas;
    const awaited = replicas.filter((id) => !homes.includes(id) && !this.#host.isUp(id));
    if (awaited.length > 0) this.#lookAgain(LOOK_AGAIN_MS);
    return replicas.filter((id) => !awaited.includes(id) || !this.#isSilent(id));
  }

  #place(map: ClusterMap, nodes: readonly Member[], copies: number): void {
    const placements = [...map.placements()].sort((a, b) => numberOf(a.group) - numberOf(b.group));
    const present = placements.map((placement) => ({
      replicas: this.#expected(placement),
      leader: placement.leader || null,
    }));
    const planned = planPlacements(
      present,
      nodes.map(({ id }) => id),
      copies,
      nodes.filter(({ id }) => !this.#host.isUp(id)).map(({ id }) => id),
      map.zoneOf,
    );
    let moving = placements.filter(({ settled }) => !settled).length;
    const moves: Move[] = [];
    const isThere = (id: string) => nodes.some((node) => node.id === id);
    placements.forEach(({ group, replicas, leader, epoch, settled }, i) => {
      const plan = planned[i];
      // A shard that is moving completes that move first, unless it waits for a lost member.
      const isLost = replicas.some((id) => !isThere(id) || !present[i]?.replicas.includes(id));
      if (plan === undefined || (!settled && !isLost)) return;
      const stays = plan.replicas.join() === replicas.join();
      if (stays && (plan.leader ?? '') === leader) return;
      if (!stays && settled && ++moving > MOVING_MAX) return;
      moves.push([group, epoch, plan.replicas, plan.leader ?? '']);
    });
    if (moves.length > 0) this.#propose(placeEntry(moves));
  }

  /** Removes leaving members that have nothing left on them. */
  #dismiss(map: ClusterMap, members: readonly Member[]): void {
    const { raft } = this.#coordination;
    const configuration = raft.configurationAt(raft.commit);
    // A voter that is to stay as a learner is neither for a moment, so the configuration alone does not tell whether it has files.
    const isEmpty = (id: string) => !isBusy(map, id) && !this.#hasFiles(id, members);
    const gone = members.filter(
      ({ id, state }) => state === 'leaving' && !everyone(configuration).includes(id) && isEmpty(id),
    );
    if (gone.length > 0) this.#propose(goneEntry(gone.map(({ id, since }) => [id, since])));
  }

  #propose(entry: Buffer): void {
    this.#coordination.propose(proposalOf(entry), null);
    this.#lookAgain(LOOK_AGAIN_MS);
  }

  #lookAgain(ms: number): void {
    this.#lookAt = Math.min(this.#lookAt, this.#host.now() + ms);
  }
}

/** True while a shard is or may still be on that node. A shard that has not reached its wanted replicas may be on any node. */
function isBusy(map: ClusterMap, id: string): boolean {
  return [...map.placements()].some(({ replicas, settled }) => !settled || replicas.includes(id));
}

function numberOf(group: string): number {
  return Number(group.slice(1));
}
