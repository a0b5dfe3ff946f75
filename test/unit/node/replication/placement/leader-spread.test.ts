/** Tests that the leaderships of shards spread over all members of a cluster that grows one node at a time. */
import { expect } from 'chai';
import { ShardMover } from '../../../../../node/replication/placement/shard-mover.js';
import type { Replica } from '../../../../../node/replication/replicas/replica.js';
import { planPlacements, type ShardPlacement } from '../../../../../node/replication/shards/plan.js';
import type { ClusterMap } from '../../../../../node/services/cluster/cluster-map.js';
import type { ClusterMember } from '../../../../../node/services/cluster/members.js';
import type { Placement } from '../../../../../node/services/cluster/placements.js';
import { shardGroupName } from '../../../../../protocol/schema/shards.js';
import { stub } from '../../../../support/stub.js';

const TRANSFERS_MAX = 1000;

/** Runs each member's `ShardMover` until none transfers a shard. Changes `leaders` in place. */
function balance(members: readonly string[], plan: readonly ShardPlacement[], leaders: string[]): void {
  const placements = plan.map(
    ({ replicas, leader }, shard): Placement => ({
      ...{ group: shardGroupName(shard), replicas, leader: leader ?? '' },
      ...{ epoch: 1, settled: true },
    }),
  );
  const map = stub<ClusterMap>({
    info: stub({ shards: plan.length }),
    members: () => members.map((id) => stub<ClusterMember>({ id })).values(),
    placements: () => placements.values(),
    placement: (group: string) => placements.find((placement) => placement.group === group),
    avoidanceOf: () => undefined,
  });
  let transfers = 0;
  const replicaOf = (self: string, shard: number) =>
    stub<Replica>({
      raft: stub({
        id: shardGroupName(shard),
        leader: leaders[shard] ?? '',
        isLeader: leaders[shard] === self,
        canTransferQuickly: () => true,
        transferLeadership(target: string) {
          leaders[shard] = target;
          expect(++transfers).to.be.below(TRANSFERS_MAX);
          return true;
        },
      }),
    });
  for (let previous = -1; previous < transfers;) {
    previous = transfers;
    for (const self of members)
      new ShardMover(
        stub({
          self,
          map: () => map,
          shards: () => plan.flatMap(({ replicas }, shard) => (replicas.includes(self) ? replicaOf(self, shard) : [])),
          timeInRole: () => Number.POSITIVE_INFINITY,
          factsOf: () => ({}),
        }),
      ).onIterationEnd(0);
  }
}

describe('leader balancing in a cluster that grows from one node', () => {
  for (const [shards, nodes] of [
    [4, 3],
    [16, 9],
    [32, 9],
  ] as const)
    it(`gives each of ${nodes} nodes a leadership of ${shards} shards`, () => {
      for (const prefix of ['n', 'm', 'node', 'concord-']) {
        const members: string[] = [];
        const leaders = Array.from({ length: shards }, () => `${prefix}1`);
        let plan: ShardPlacement[] = leaders.map((id) => ({ replicas: [id], leader: null }));
        while (members.length < nodes) {
          members.push(`${prefix}${members.length + 1}`);
          plan = planPlacements(plan, members, 3);
          // A leader that loses its replica is followed by any other replica.
          for (const [shard, { replicas }] of plan.entries())
            if (!replicas.includes(leaders[shard] ?? '')) leaders[shard] = replicas[0] ?? '';
          balance(members, plan, leaders);
        }
        expect([...new Set(leaders)]).to.have.members(members);
      }
    });
});
