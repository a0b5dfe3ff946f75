/** Tests which member a stopping node transfers its leaderships to. */
import { expect } from 'chai';
import { GroupsFixture } from '../../../../support/node/groups-fixture.js';

const NODE_IDS = ['n1', 'n2', 'n3'];

/** Returns the leader of Raft group `c` after n1 transfers leadership while the `stopping` nodes also shut down. */
function leaderAfterTransfer(...stopping: readonly string[]): string | undefined {
  const fixture = new GroupsFixture(NODE_IDS);
  fixture.makeLeader('n1', 'c');
  fixture.advance(300);
  fixture.node('n1').transferLeaderships(fixture.now, (id) => !stopping.includes(id));
  fixture.runUntilIdle();
  return NODE_IDS.find((id) => fixture.replica(id, 'c').raft.isLeader);
}

describe('leadership transfer at shutdown', () => {
  it('chooses a member that is not shutting down', () => {
    expect([leaderAfterTransfer('n2'), leaderAfterTransfer('n3')]).to.deep.equal(['n3', 'n2']);
  });

  it('chooses any member if all are shutting down, because the last nodes may still have pending writes', () => {
    expect(leaderAfterTransfer('n2', 'n3')).to.be.oneOf(['n2', 'n3']);
  });
});
