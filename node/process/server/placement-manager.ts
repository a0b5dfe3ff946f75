/** Applies the cluster map on this node: updates peer links, moves shards and, on the leader of `c`, edits the map. */

import { canServe, type MemberFacts, verdictOf } from '../../../protocol/schema/member-verdict.js';
import type { NodeCache } from '../../cache/node-cache.js';
import { RULES_V4 } from '../../engine/rules.js';
import type { InternalClient } from '../../network/internal-client.js';
import type { NodeNetwork } from '../../network/network.js';
import type { GroupId } from '../../raft/types.js';
import type { StateStorage } from '../../replication/checkpoints/state-storage.js';
import type { Groups, GroupsOutput } from '../../replication/groups/groups.js';
import type { IntegrityManager } from '../../replication/integrity/integrity-manager.js';
import { LastCopyGuard } from '../../replication/placement/last-copy-guard.js';
import { PlacementController } from '../../replication/placement/placement-controller.js';
import { ShardMover } from '../../replication/placement/shard-mover.js';
import { ZoneReporter } from '../../replication/placement/zone-reporter.js';
import type { NodeOptions } from '../config/node-options.js';

const MAP_REFRESH_TIMEOUT_MS = 1000;

export interface PlacementManagerHost {
  readonly groups: Groups;
  readonly network: NodeNetwork;
  readonly stateStorage: StateStorage;
  readonly internalClient: InternalClient;
  readonly cache: NodeCache;
  readonly integrity: IntegrityManager;
  readonly now: () => number;
}

export class PlacementManager {
  readonly #self: string;
  readonly #groups: Groups;
  readonly #network: NodeNetwork;
  readonly #cache: NodeCache;
  readonly #controller: PlacementController;
  readonly #factsOf: (id: string) => MemberFacts;
  readonly #mover: ShardMover;
  readonly #zoneReporter: ZoneReporter;
  #lastMapIndex = 0;

  constructor(options: NodeOptions, host: PlacementManagerHost) {
    const { groups, network, stateStorage, internalClient, cache, integrity, now } = host;
    const { id: self, zone = '' } = options;
    this.#self = self;
    this.#groups = groups;
    this.#network = network;
    this.#cache = cache;
    const map = () => groups.clusterMap;
    const lastCopies = new LastCopyGuard(() => groups.files);
    this.#controller = new PlacementController(groups.coordination, options, {
      now,
      map,
      clusterName: () => network.members.identity.cluster,
      initialMembers: () => network.members.initialMembers(),
      isConnected: (id) => id === self || network.peers.isUp(id),
      repairDuration: (id) => stateStorage.repairDuration_ms(id),
      remainingStay_ms: (leaving, staying) => lastCopies.remainingStay_ms(leaving, staying),
      hasOnlyCopies: (leaving, staying) => lastCopies.hasOnlyCopies(leaving, staying),
    });
    this.#factsOf = (id) =>
      id === self
        ? {}
        : {
            isDown: !network.peers.isUp(id),
            isStopping: cache.isStopping(id),
            isLowOnSpace: !network.members.gossip.peersWithSpace().includes(id),
            isBehind: network.members.gossip.isPeerBehind(id),
            hasStoppedReplica: integrity.recovery.hasStoppedReplica(id),
            isCutOff: groups.coordination.raft.isCutOff(id, now()),
          };
    this.#mover = new ShardMover({
      self,
      now,
      map,
      coordination: groups.coordination,
      factsOf: this.#factsOf,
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
      report: (done) => internalClient.runCommand('member.zone', [self, zone], done),
    });
  }

  /** True if a peer could take over a leadership now. Among such peers, Raft prefers those that are not avoided. */
  readonly canPeerLead = (id: string): boolean => id !== this.#self && canServe(verdictOf(this.#factsOf(id)));

  /** Unlike `canPeerLead`, accepts a peer with a stopped replica, which still serves files and its other Raft groups. */
  readonly canPeerServe = (id: string): boolean =>
    id !== this.#self && canServe(verdictOf({ ...this.#factsOf(id), hasStoppedReplica: false }));

  requestCheck(): void {
    this.#controller.requestCheck();
    this.#mover.requestCheck();
  }

  onRaftOutput({ changes }: GroupsOutput): void {
    if (changes.length === 0) return;
    this.requestCheck();
    this.#updateLineShedding();
  }

  /** Handles another node's report that shards which it leads have reached their target replicas. */
  onShardsSettled(shards: readonly (readonly [group: GroupId, epoch: number])[]): void {
    this.#controller.onShardsSettled(shards);
  }

  /** Must be called before proposals are sent. Returns true if the cluster's members have changed. */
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
    this.#cache.onPeersChanged();
    this.#updateLineShedding();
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

  /** An avoided node that has to lead a shard is still the home of that shard's keys. */
  #updateLineShedding(): void {
    const isHome = () => [...this.#groups.shards()].some(({ raft }) => raft.isLeader);
    this.#cache.shedder.setActive(this.#groups.clusterMap.avoidanceOf(this.#self) !== undefined && !isHome());
  }

  #reportSettled(shards: readonly (readonly [GroupId, number])[]): void {
    const { leader, isLeader } = this.#groups.coordination.raft;
    if (isLeader) this.#controller.onShardsSettled(shards);
    else if (leader !== '')
      this.#network.peers.send(leader, { kind: 'settled', shards: shards.map(([id, epoch]) => [id, epoch]) });
  }
}
