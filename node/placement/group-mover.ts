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
const TELL_AGAIN_MS = 1000;
/** How often a moving shard is looked at, ms: no event tells that its last change of configuration is committed. */
const LOOK_AGAIN_MS = 100;
/** Least time between two transfers of leadership, ms: each makes the commands of its shard wait for a moment. */
const HAND_OVER_MS = 250;
/** Least time for which a leader keeps its group, ms: after an election there is enough to do. */
const SETTLE_MS = 2000;

/** What a group mover needs from its node. */
export interface GroupMoverHost {
  readonly self: NodeId;
  now(): number;
  map(): ClusterMap;
  /** The replicas of all shards. */
  shards(): Iterable<Replica>;
  /** How long this node has had its role in a group, ms. */
  since(group: GroupId): number;
  /** True when the member can lead: it is connected, hears the leader of `c`, has room on its disk, has caught up, and is not about to stop. */
  mayLead(id: NodeId): boolean;
  /** Calls `done` with true once the map is as new as any that a node has read by now; with false when that could not be confirmed. */
  refresh(done: (fresh: boolean) => void): void;
  /** Tells the leader of `c` that shards have the replicas that were wanted at these epochs. */
  settled(shards: readonly (readonly [group: GroupId, epoch: number])[]): void;
}

export class GroupMover {
  readonly #host: GroupMoverHost;
  /** By shard, the term in which this node leads it and has read the map since its election. */
  readonly #readIn = new Map<GroupId, number>();
  #reading = false;
  #lookAt = Number.NEGATIVE_INFINITY;
  #handOverAt = Number.NEGATIVE_INFINITY;

  constructor(host: GroupMoverHost) {
    this.#host = host;
  }

  /** The map has changed, or the leader or the configuration of a group. */
  touch(): void {
    this.#lookAt = Number.NEGATIVE_INFINITY;
  }

  /** Called at the end of each turn. */
  turn(now: number): void {
    if (now < this.#lookAt) return;
    this.#lookAt = Number.POSITIVE_INFINITY;
    const map = this.#host.map();
    const arrived: [GroupId, number][] = [];
    let moving = false;
    const unread: [GroupId, number][] = [];
    const led: { replica: Replica; placement: Placement }[] = [];
    for (const replica of this.#host.shards()) {
      const { raft } = replica;
      const placement = map.placement(raft.id);
      if (!raft.leads || placement === undefined) continue;
      led.push({ replica, placement });
      if (placement.settled) continue;
      if (this.#readIn.get(raft.id) !== raft.term) {
        unread.push([raft.id, raft.term]);
        continue;
      }
      raft.aim({ voters: placement.replicas, learners: [] }, now);
      if (hasArrived(replica, placement)) arrived.push([placement.group, placement.epoch]);
      else moving = true;
    }
    if (arrived.length > 0) {
      this.#host.settled(arrived);
      this.#lookAt = now + TELL_AGAIN_MS;
    }
    if (moving) this.#lookAt = now + LOOK_AGAIN_MS;
    if (unread.length > 0) this.#read(unread);
    this.#share(map, led, now);
  }

  deadline(): number {
    return this.#lookAt === Number.NEGATIVE_INFINITY ? 0 : this.#lookAt;
  }

  /**
   * Reads the map anew. The last leader may have acted on a newer map than this node has: moving a shard back to where an older map wanted it could leave it
   * with members that have left since.
   */
  #read(shards: readonly (readonly [group: GroupId, term: number])[]): void {
    if (this.#reading) return;
    this.#reading = true;
    this.#host.refresh((fresh) => {
      this.#reading = false;
      if (fresh) for (const [group, term] of shards) this.#readIn.set(group, term);
      this.#lookAt = fresh ? Number.NEGATIVE_INFINITY : Math.min(this.#lookAt, this.#host.now() + LOOK_AGAIN_MS);
    });
  }

  #share(map: ClusterMap, led: readonly { replica: Replica; placement: Placement }[], now: number): void {
    const { shards = 0 } = map.facts ?? {};
    const members = [...map.members()];
    const able = members.filter(({ id }) => this.#host.mayLead(id)).length;
    // No event tells that a member can lead again.
    if (able < members.length) this.#lookAt = Math.min(this.#lookAt, now + TELL_AGAIN_MS);
    if (led.length <= shardsPerLeaderMax(shards, able)) return;
    const others = led.filter(
      ({ placement: { leader, settled } }) =>
        settled && leader !== '' && leader !== this.#host.self && this.#host.mayLead(leader),
    );
    if (others.length === 0) return;
    this.#lookAt = Math.min(this.#lookAt, now + HAND_OVER_MS);
    if (now < this.#handOverAt) return;
    const begins = ({ replica, placement }: (typeof others)[number]) =>
      this.#host.since(placement.group) >= SETTLE_MS &&
      replica.raft.isQuick(placement.leader, now) &&
      replica.raft.transfer(placement.leader, now);
    if (others.some(begins)) this.#handOverAt = now + HAND_OVER_MS;
  }
}

/** True when exactly the wanted replicas are members and voters, and that is committed; and when the log has no later configuration from an earlier plan. */
function hasArrived({ raft }: Replica, { replicas }: Placement): boolean {
  return [raft.commit, raft.log.last].every((index) => {
    const { voters, outgoing, learners } = raft.configurationAt(index);
    const others = outgoing.length + learners.length;
    return others === 0 && voters.length === replicas.length && replicas.every((id) => voters.includes(id));
  });
}
