/** Tests that a shard's leader moves the replicas to match the current cluster map, even if its own copy is stale. */
import { expect } from 'chai';
import {
  encodeBootstrapEntry,
  encodePlaceEntry,
  encodeShardsSettledEntry,
} from '../../../../../node/engine/log-entries.js';
import { ShardMover } from '../../../../../node/replication/placement/shard-mover.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { GroupsFixture } from '../../../../support/node/groups-fixture.js';
import { testMember } from '../../../../support/services/cluster-map-fixture.js';

const NODE_IDS = ['n1', 'n2', 'n3', 'n4'];

describe('moving the replicas of a shard', () => {
  let fixture: GroupsFixture;

  const leaderOf = (group: string) => NODE_IDS.find((id) => fixture.replica(id, group).raft.isEstablishedLeader) ?? '';
  /** Proposes a cluster map entry on the leader of the coordination group. */
  const proposeMapEntry = (entry: Buffer) => fixture.replica(leaderOf('c'), 'c').propose(toProposal(entry), null);
  const voters = () => fixture.replica(leaderOf('s0'), 's0').raft.view().configuration.voters;

  beforeEach(() => {
    fixture = new GroupsFixture(NODE_IDS);
    const movers = NODE_IDS.map((self) => {
      const groups = fixture.node(self);
      return new ShardMover({
        self,
        now: () => fixture.now,
        map: () => groups.clusterMap,
        shards: () => groups.shards(),
        timeInRole: (group) => groups.roleDuration_ms(group),
        coordination: groups.coordination,
        factsOf: () => ({}),
        refreshMap: (done) => groups.coordination.confirmRead(fixture.now + 1000, (refused) => done(refused === null)),
        reportSettled: (shards) => {
          const unsettled = shards.filter(([group, epoch]) => {
            const placement = fixture.node(leaderOf('c')).clusterMap.placement(group);
            return placement?.epoch === epoch && !placement.settled;
          });
          if (unsettled.length > 0) proposeMapEntry(encodeShardsSettledEntry(unsettled));
        },
      });
    });
    fixture.onIteration = () => {
      for (const mover of movers) {
        mover.requestCheck();
        mover.onIterationEnd(fixture.now);
      }
    };
    fixture.runUntil(() => ['c', 's0'].every((group) => leaderOf(group) !== ''));
    proposeMapEntry(encodeBootstrapEntry('test#1', 1, 3, NODE_IDS.map(testMember)));
    fixture.runUntil(() => NODE_IDS.every((id) => fixture.node(id).clusterMap.info !== undefined));
  });

  /** Assigns shard s0 to `replicas` in the cluster map, and waits until the move is complete. */
  function moveTo(...replicas: string[]): void {
    const placement = () => fixture.node(leaderOf('c')).clusterMap.placement('s0');
    const { epoch = 0 } = placement() ?? {};
    proposeMapEntry(encodePlaceEntry([['s0', epoch, replicas, '']]));
    fixture.runUntil(() => placement()?.epoch === epoch + 1 && placement()?.settled === true);
  }

  it('changes the voters of the shard to the nodes in the cluster map', () => {
    moveTo('n1', 'n2', 'n3');
    moveTo('n2', 'n3', 'n4');
    expect(voters()).to.deep.equal(['n2', 'n3', 'n4']);
  });

  it('does not report a move as complete while a membership change for an earlier placement is in progress', () => {
    moveTo('n1', 'n2', 'n3');
    fixture.makeLeader('n1', 's0');
    const currentPlacement = () => fixture.node(leaderOf('c')).clusterMap.placement('s0');
    const { epoch = 0 } = currentPlacement() ?? {};
    const now = () => fixture.replica('n1', 's0').raft.view().configuration;
    for (const id of ['n2', 'n3', 'n4']) fixture.unreachableReplicas.add(`${id}/s0`);
    proposeMapEntry(encodePlaceEntry([['s0', epoch, ['n1', 'n2', 'n4'], '']]));
    fixture.runUntil(() => now().learners.includes('n4'));
    proposeMapEntry(encodePlaceEntry([['s0', epoch + 1, ['n1', 'n2', 'n3'], '']]));
    fixture.runUntil(() => currentPlacement()?.epoch === epoch + 2);
    fixture.advance(50);
    expect(currentPlacement()?.settled, 'n4 can still become a voter').to.equal(false);
    fixture.unreachableReplicas.clear();
    fixture.runUntil(() => currentPlacement()?.settled === true);
    expect(now()).to.deep.equal({ voters: ['n1', 'n2', 'n3'], outgoing: [], learners: [] });
  });

  it("does not undo a move when a node with a stale cluster map becomes the shard's leader", () => {
    fixture.makeLeader('n1', 'c');
    fixture.makeLeader('n1', 's0');
    // Block the shard move until n2 has stopped receiving cluster map updates.
    fixture.unreachableReplicas.add('n1/s0');
    proposeMapEntry(encodePlaceEntry([['s0', 1, ['n1', 'n2', 'n3'], '']]));
    fixture.runUntil(() => fixture.node('n2').clusterMap.placement('s0')?.epoch === 2);
    fixture.unreachableReplicas.add('n2/c');
    fixture.unreachableReplicas.delete('n1/s0');
    fixture.runUntil(() => fixture.node('n1').clusterMap.placement('s0')?.settled === true);
    expect(
      fixture.node('n2').clusterMap.placement('s0')?.settled,
      'the stale map on n2 shows the move as in progress',
    ).to.equal(false);
    moveTo('n1', 'n2', 'n4');
    fixture.makeLeader('n2', 's0');
    fixture.advance(5000);
    expect(voters()).to.deep.equal(['n1', 'n2', 'n4']);
    fixture.unreachableReplicas.clear();
    fixture.advance(5000);
    expect(voters()).to.deep.equal(['n1', 'n2', 'n4']);
  });
});
