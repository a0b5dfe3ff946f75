/** Applies the map of the cluster on this node: links to the members, moves of the shards that it leads, and changes of the map itself while it leads `c`. */

import { encode } from '../../protocol/codec.js';
import { CLUSTER_SERVICE } from '../../protocol/services/cluster.js';
import type { NodeCache } from '../cache/node-cache.js';
import type { StateStorage } from '../checkpoints/state-keeper.js';
import type { Groups, GroupsOutput } from '../groups/groups.js';
import type { IntegrityManager } from '../integrity/integrity.js';
import type { Network } from '../network/network.js';
import type { NodeOptions } from '../node-options.js';
import type { GroupId } from '../raft/types.js';
import { RULES_V4 } from '../services/rules.js';
import { GroupMover } from './group-mover.js';
import { LastCopies } from './last-copies.js';
import { MapKeeper } from './map-keeper.js';
import { ZoneReporter } from './zone-reporter.js';

/** Longest wait for confirmation that the map is up to date, ms. */
const REFRESH_MS = 1000;

const SET_ZONE = CLUSTER_SERVICE.operations['member.zone'].number;

/** What the layout needs from the other parts of its node. */
export interface LayoutHost {
  readonly groups: Groups;
  readonly network: Network;
  readonly stateStorage: StateStorage;
  readonly cache: NodeCache;
  readonly integrity: IntegrityManager;
  readonly now: () => number;
}

export class Layout {
  readonly #self: string;
  readonly #groups: Groups;
  readonly #network: Network;
  readonly #keeper: MapKeeper;
  readonly #mover: GroupMover;
  readonly #zone: ZoneReporter;
  /** The last change of the map that was looked at (ClusterMap.changed). */
  #seen = 0;

  constructor(plan: NodeOptions, host: LayoutHost) {
    const { groups, network, stateStorage, cache, integrity, now } = host;
    const { id: self, zone = '' } = plan;
    this.#self = self;
    this.#groups = groups;
    this.#network = network;
    const map = () => groups.clusterMap;
    const files = new LastCopies(() => groups.files);
    this.#keeper = new MapKeeper(groups.coordination, plan, {
      now,
      map,
      cluster: () => network.members.identity.cluster,
      firstMembers: () => network.members.initialMembers(),
      isUp: (id) => id === self || network.peers.isUp(id),
      repairs: (id) => stateStorage.repairDuration_ms(id),
      hasFiles: (leaving, staying) => files.needed(leaving, staying),
    });
    this.#mover = new GroupMover({
      self,
      now,
      map,
      mayLead: (id) =>
        id === self ||
        (network.members.gossip.readyPeers().includes(id) &&
          !cache.isStopping(id) &&
          !integrity.recovery.hasStoppedReplica(id) &&
          !groups.coordination.raft.isCutOff(id, now())),
      shards: () => groups.shards(),
      since: (group) => groups.roleDuration_ms(group),
      refresh: (done) => groups.coordination.confirm(now() + REFRESH_MS, (refused) => done(refused === null)),
      settled: (shards) => this.#tell(shards),
    });
    this.#zone = new ZoneReporter(self, zone, {
      map() {
        const { suspended, machine, raft } = groups.coordination;
        return suspended || raft.leader === '' || machine.rules.version < RULES_V4 ? null : groups.clusterMap;
      },
      report: (done) => cache.host.runCommand(SET_ZONE, encode([self, zone]), done),
    });
  }

  /** A link has come up or gone down. */
  touch(): void {
    this.#keeper.touch();
    this.#mover.touch();
  }

  /** Takes from the cores' output what concerns the map. */
  take({ changes }: GroupsOutput): void {
    if (changes.length > 0) this.touch();
  }

  /** Another node reports that shards which it leads have the wanted replicas. */
  settled(shards: readonly (readonly [group: GroupId, epoch: number])[]): void {
    this.#keeper.settled(shards);
  }

  /** Called at the end of each turn, before proposals are sent. True when the members have changed. */
  turn(now: number): boolean {
    const isNews = this.#look();
    this.#mover.turn(now);
    this.#keeper.turn(now);
    this.#zone.turn(now);
    return isNews;
  }

  deadline(): number {
    return Math.min(this.#keeper.deadline(), this.#mover.deadline());
  }

  #look(): boolean {
    const { clusterMap, coordination } = this.#groups;
    if (coordination.suspended || clusterMap.changed === this.#seen) return false;
    this.#seen = clusterMap.changed;
    this.#zone.touch();
    this.touch();
    const others = [...clusterMap.members()].filter(({ id }) => id !== this.#self);
    const own = clusterMap.member(this.#self)?.address;
    return this.#network.members.updateMembers(new Map(others.map((one) => [one.id, one])), clusterMap.changed, own);
  }

  #tell(shards: readonly (readonly [GroupId, number])[]): void {
    const { leader, leads } = this.#groups.coordination.raft;
    if (leads) this.#keeper.settled(shards);
    else if (leader !== '')
      this.#network.peers.send(leader, { kind: 'settled', shards: shards.map(([id, epoch]) => [id, epoch]) });
  }
}
