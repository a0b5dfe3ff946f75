/** Leaders of shards bring them to where the map of the cluster wants them: the map of today, however old the one is that they have. */
import { expect } from 'chai';
import { ShardMover } from '../../node/placement/group-mover.js';
import { toProposal } from '../../node/replicas/replica.js';
import { encodeBootstrapEntry, encodePlaceEntry, encodeSettledEntry } from '../../node/services/entry.js';
import { GroupsWorld } from './groups-world.js';
import { newcomer } from './map-words.js';

const IDS = ['n1', 'n2', 'n3', 'n4'];

describe('moving the replicas of a shard', () => {
  let world: GroupsWorld;

  const leaderOf = (group: string) => IDS.find((id) => world.replica(id, group).raft.isEstablishedLeader) ?? '';
  /** The leader of `c` puts something on the map. */
  const enter = (entry: Buffer) => world.replica(leaderOf('c'), 'c').propose(toProposal(entry), null);
  const voters = () => world.replica(leaderOf('s0'), 's0').raft.view().configuration.voters;

  beforeEach(() => {
    world = new GroupsWorld(IDS);
    const movers = IDS.map((self) => {
      const groups = world.node(self);
      return new ShardMover({
        self,
        now: () => world.now,
        map: () => groups.clusterMap,
        shards: () => groups.shards(),
        timeInRole: (group) => groups.roleDuration_ms(group),
        canLead: () => true,
        refreshMap: (done) => groups.coordination.confirmRead(world.now + 1000, (refused) => done(refused === null)),
        reportSettled: (shards) => {
          const news = shards.filter(([group, epoch]) => {
            const placement = world.node(leaderOf('c')).clusterMap.placement(group);
            return placement?.epoch === epoch && !placement.settled;
          });
          if (news.length > 0) enter(encodeSettledEntry(news));
        },
      });
    });
    world.onTurn = () => {
      for (const mover of movers) {
        mover.requestCheck();
        mover.onIterationEnd(world.now);
      }
    };
    world.until(() => ['c', 's0'].every((group) => leaderOf(group) !== ''));
    enter(encodeBootstrapEntry('test#1', 1, 3, IDS.map(newcomer)));
    world.until(() => IDS.every((id) => world.node(id).clusterMap.info !== undefined));
  });

  /** It is wanted on these nodes, and gets there. */
  function moved(...replicas: string[]): void {
    const placement = () => world.node(leaderOf('c')).clusterMap.placement('s0');
    const { epoch = 0 } = placement() ?? {};
    enter(encodePlaceEntry([['s0', epoch, replicas, '']]));
    world.until(() => placement()?.epoch === epoch + 1 && placement()?.settled === true);
  }

  it('changes the voters of the shard to the nodes in the cluster map', () => {
    moved('n1', 'n2', 'n3');
    moved('n2', 'n3', 'n4');
    expect(voters()).to.deep.equal(['n2', 'n3', 'n4']);
  });

  it('does not report a move as complete while a membership change for an earlier placement is in progress', () => {
    moved('n1', 'n2', 'n3');
    world.lead('n1', 's0');
    const onMap = () => world.node(leaderOf('c')).clusterMap.placement('s0');
    const { epoch = 0 } = onMap() ?? {};
    const now = () => world.replica('n1', 's0').raft.view().configuration;
    for (const id of ['n2', 'n3', 'n4']) world.unreached.add(`${id}/s0`);
    enter(encodePlaceEntry([['s0', epoch, ['n1', 'n2', 'n4'], '']]));
    world.until(() => now().learners.includes('n4'));
    enter(encodePlaceEntry([['s0', epoch + 1, ['n1', 'n2', 'n3'], '']]));
    world.until(() => onMap()?.epoch === epoch + 2);
    world.pass(50);
    expect(onMap()?.settled, 'n4 can still become a voter').to.equal(false);
    world.unreached.clear();
    world.until(() => onMap()?.settled === true);
    expect(now()).to.deep.equal({ voters: ['n1', 'n2', 'n3'], outgoing: [], learners: [] });
  });

  it("does not undo a move when a node with a stale cluster map becomes the shard's leader", () => {
    world.lead('n1', 'c');
    world.lead('n1', 's0');
    // It cannot get there before n2 hears no more.
    world.unreached.add('n1/s0');
    enter(encodePlaceEntry([['s0', 1, ['n1', 'n2', 'n3'], '']]));
    world.until(() => world.node('n2').clusterMap.placement('s0')?.epoch === 2);
    world.unreached.add('n2/c');
    world.unreached.delete('n1/s0');
    world.until(() => world.node('n1').clusterMap.placement('s0')?.settled === true);
    expect(
      world.node('n2').clusterMap.placement('s0')?.settled,
      'the stale map on n2 shows the move as in progress',
    ).to.equal(false);
    moved('n1', 'n2', 'n4');
    world.lead('n2', 's0');
    world.pass(5000);
    expect(voters()).to.deep.equal(['n1', 'n2', 'n4']);
    world.unreached.clear();
    world.pass(5000);
    expect(voters()).to.deep.equal(['n1', 'n2', 'n4']);
  });
});
