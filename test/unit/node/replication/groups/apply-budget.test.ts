/** Tests that slow log entries delay neither the event loop nor the other Raft groups. The clock is simulated. */
import { expect } from 'chai';
import { encodeTickEntry } from '../../../../../node/engine/log-entries.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { GroupsFixture } from '../../../../support/node/groups-fixture.js';

describe('the time budget for applying entries', () => {
  let fixture: GroupsFixture;

  beforeEach(() => {
    fixture = new GroupsFixture(['n1'], {}, 2);
    for (const group of ['c', 's0', 's1']) fixture.makeLeader('n1', group);
  });

  /** Makes each entry of the group take `ms`, and returns a function that counts its applied entries. */
  function slowDown(group: string, ms: number): () => number {
    const { machine } = fixture.replica('n1', group);
    const applyEntry = machine.applyEntry.bind(machine);
    let count = 0;
    machine.applyEntry = (entry, position) => {
      fixture.now += ms;
      count++;
      return applyEntry(entry, position);
    };
    return () => count;
  }

  /** Commits entries in one batch, without applying them. */
  function commit(group: string, count: number): void {
    const { raft } = fixture.replica('n1', group);
    raft.propose(new Array(count).fill(toProposal(encodeTickEntry())), fixture.now);
    raft.onWriteDurable(raft.takeWrite(fixture.now)?.sequence ?? 0, fixture.now);
  }

  it('ends a loop iteration after the entry that exceeds it, even within one batch', () => {
    const counts = ['s0', 's1'].map((group) => slowDown(group, 4));
    commit('s0', 50);
    commit('s1', 50);
    expect(fixture.node('n1').apply()).to.equal(true);
    expect(counts.map((count) => count())).to.have.members([3, 0]);
    while (fixture.node('n1').apply());
    expect(counts.map((count) => count())).to.deep.equal([50, 50]);
  });

  for (const [slow, backlog] of [
    ['s0', 200],
    ['s0', 1],
    ['c', 200],
  ] as const)
    it(`lets a shard apply a backlog of ${backlog} while group ${slow} gets a slow entry in each iteration`, () => {
      slowDown(slow, 20);
      const countApplied = slowDown('s1', 0);
      commit(slow, 1);
      commit('s1', backlog);
      for (let iteration = 0; iteration < 2; iteration++) {
        fixture.node('n1').apply();
        commit(slow, 1);
      }
      expect(countApplied()).to.equal(backlog);
    });
});
