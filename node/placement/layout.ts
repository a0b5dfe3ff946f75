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
import { ShardMover } from './group-mover.js';
import { LastCopyGuard } from './last-copies.js';
import { PlacementController } from './map-keeper.js';
import { ZoneReporter } from './zone-reporter.js';

/** Longest wait for confirmation that the map is up to date, ms. */
const MAP_REFRESH_TIMEOUT_MS = 1000;

const SET_ZONE = CLUSTER_SERVICE.operations['member.zone'].number;

/** What the layout needs from the other parts of its node. */
export interface PlacementManagerHost {
  readonly groups: Groups;
  readonly network: Network;
  readonly stateStorage: StateStorage;
  readonly cache: NodeCache;
  readonly integrity: IntegrityManager;
  readonly now: () => number;
}

export class PlacementManager {
  readonly #self: string;
  readonly #groups: Groups;
  readonly #network: Network;
  readonly #controller: PlacementController;
  readonly #mover: ShardMover;
  readonly #zoneReporter: ZoneReporter;
  /** The last change of the map that was looked at (ClusterMap.changed). */
  #lastMapIndex = 0;

  constructor(options: NodeOptions, host: PlacementManagerHost) {
    const { groups, network, stateStorage, cache, integrity, now } = host;
    const { id: self, zone = '' } = options;
    this.#self = self;
    this.#groups = groups;
    this.#network = network;
    const map = () => groups.clusterMap;
    const lastCopies = new LastCopyGuard(() => groups.files);
    this.#controller = new PlacementController(groups.coordination, options, {
      now,
      map,
      clusterName: () => network.members.identity.cluster,
      initialMembers: () => network.members.initialMembers(),
      isConnected: (id) => id === self || network.peers.isUp(id),
      repairDuration: (id) => stateStorage.repairDuration_ms(id),
      requiredStay: (leaving, staying) => lastCopies.requiredStay(leaving, staying),
    });
    this.#mover = new ShardMover({
      self,
      now,
      map,
      canLead: (id) =>
        id === self ||
        (network.members.gossip.readyPeers().includes(id) &&
          !cache.isStopping(id) &&
          !integrity.recovery.hasStoppedReplica(id) &&
          !groups.coordination.raft.isCutOff(id, now())),
      shards: () => groups.shards(),
      timeInRole: (group) => groups.roleDuration_ms(group),
      refreshMap: (done) =>
        groups.coordination.confirmRead(now() + MAP_REFRESH_TIMEOUT_MS, (error) => done(error === null)),
      reportSettled: (shards) => this.#reportSettled(shards),
    });
    this.#zoneReporter = new ZoneReporter(self, zone, {
      map() {
        const { suspended, machine, raft } = groups.coordination;
        return suspended || raft.leader === '' || machine.rules.version < RULES_V4 ? null : groups.clusterMap;
      },
      report: (done) => cache.host.runCommand(SET_ZONE, encode([self, zone]), done),
    });
  }

  /** A link has come up or gone down. */
  requestCheck(): void {
    this.#controller.requestCheck();
    this.#mover.requestCheck();
  }

  /** Takes from the cores' output what concerns the map. */
  onRaftOutput({ changes }: GroupsOutput): void {
    if (changes.length > 0) this.requestCheck();
  }

  /** Another node reports that shards which it leads have the wanted replicas. */
  onShardsSettled(shards: readonly (readonly [group: GroupId, epoch: number])[]): void {
    this.#controller.onShardsSettled(shards);
  }

  /** Called at the end of each turn, before proposals are sent. True when the members have changed. */
  onIterationEnd(now: number): boolean {
    const membersChanged = this.#applyMapChanges();
    this.#mover.onIterationEnd(now);
    this.#controller.onIterationEnd(now);
    this.#zoneReporter.onIterationEnd(now);
    return membersChanged;
  }

  deadline(): number {
    return Math.min(this.#controller.deadline(), this.#mover.deadline());
  }

  #applyMapChanges(): boolean {
    const { clusterMap, coordination } = this.#groups;
    if (coordination.suspended || clusterMap.changedIndex === this.#lastMapIndex) return false;
    this.#lastMapIndex = clusterMap.changedIndex;
    this.#zoneReporter.requestCheck();
    this.requestCheck();
    const others = [...clusterMap.members()].filter(({ id }) => id !== this.#self);
    const ownAddress = clusterMap.member(this.#self)?.address;
    return this.#network.members.updateMembers(
      new Map(others.map((member) => [member.id, member])),
      clusterMap.changedIndex,
      ownAddress,
    );
  }

  #reportSettled(shards: readonly (readonly [GroupId, number])[]): void {
    const { leader, isLeader } = this.#groups.coordination.raft;
    if (isLeader) this.#controller.onShardsSettled(shards);
    else if (leader !== '')
      this.#network.peers.send(leader, { kind: 'settled', shards: shards.map(([id, epoch]) => [id, epoch]) });
  }
}
