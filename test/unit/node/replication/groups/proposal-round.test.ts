/** Tests when the shards of a node wait for each other before they propose. */
import { expect } from 'chai';
import { ProposalRound } from '../../../../../node/replication/groups/proposal-round.js';

/** The groups propose at time 100. */
function startRound(groupCount: number) {
  const round = new ProposalRound();
  const groups = Array.from({ length: groupCount }, () => ({ commit: 0, log: { last: 1 } }));
  for (const group of groups) round.onProposed(group, 100);
  return { round, groups };
}

describe('a proposal round', () => {
  it('delays nothing if only two shards have proposed', () => {
    expect(startRound(2).round.poll(101)).to.equal(0);
  });

  it('lasts until the last of its shards has committed', () => {
    const { round, groups } = startRound(3);
    const waits = groups.map((group) => {
      group.commit = 1;
      return round.poll(101);
    });
    expect(waits).to.deep.equal([105, 105, 0]);
  });

  it('ends after 5 ms if a shard cannot commit, and that shard delays no later round', () => {
    const { round } = startRound(3);
    expect(round.poll(105)).to.equal(0);
    round.onProposed({ commit: 0, log: { last: 1 } }, 105);
    expect(round.poll(106)).to.equal(0);
  });
});
