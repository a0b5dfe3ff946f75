/** To whom a node that stops hands the groups that it leads. */
import { expect } from 'chai';
import { GroupsWorld } from './groups-world.js';

const IDS = ['n1', 'n2', 'n3'];

/** Who leads `c` after n1 has handed it over, while those nodes are about to stop as well. */
function successor(...stopping: readonly string[]): string | undefined {
  const world = new GroupsWorld(IDS);
  world.lead('n1', 'c');
  world.pass(300);
  world.node('n1').transferLeaderships(world.now, (id) => !stopping.includes(id));
  world.turn();
  return IDS.find((id) => world.replica(id, 'c').raft.isLeader);
}

describe('leadership transfer at shutdown', () => {
  it('chooses a member that is not shutting down', () => {
    expect([successor('n2'), successor('n3')]).to.deep.equal(['n3', 'n2']);
  });

  it('chooses any member if all are shutting down, because the last nodes may still have pending writes', () => {
    expect(successor('n2', 'n3')).to.be.oneOf(['n2', 'n3']);
  });
});
