/** Rows that no checkpoint has written yet take memory, and a group may have only so many. */
import { expect } from 'chai';
import { GroupsWorld } from './groups-world.js';

const MEMORY_BUDGET = 16 << 10;

describe('a group of which no checkpoint is written', () => {
  it('stops applying entries when its changed rows take half of the memory budget', () => {
    const world = new GroupsWorld(['n1'], {}, 1, MEMORY_BUDGET);
    world.lead('n1', 'c');
    for (let i = 0; i < 500; i++) {
      world.open('n1', 600_000);
      world.pass(10);
    }
    const { machine, applied, raft } = world.replica('n1', 'c');
    expect(applied).to.be.below(raft.commit);
    expect(machine.dirty).to.be.within(MEMORY_BUDGET / 2, MEMORY_BUDGET / 2 + 256);
  });
});
