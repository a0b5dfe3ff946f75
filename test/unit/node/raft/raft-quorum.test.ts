/** Tests quorum calculations for simple and joint Raft configurations. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { allMembers, isQuorum, isVoter, quorumValue, tallyVotes } from '../../../../node/raft/quorum.js';
import type { Configuration } from '../../../../node/raft/types.js';

const NODE_IDS = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7'];
const anyNodeIds = (minLength: number) => fc.subarray(NODE_IDS, { minLength });
const anyConfiguration: fc.Arbitrary<Configuration> = fc.record({
  voters: anyNodeIds(1),
  outgoing: anyNodeIds(0),
  learners: anyNodeIds(0),
});

describe('Raft quorum', () => {
  it('requires more than half of the voters in a simple configuration', async () => {
    await fc.assert(
      fc.property(anyNodeIds(1), anyNodeIds(0), anyNodeIds(0), (voters, learners, set) => {
        const has = voters.filter((id) => set.includes(id)).length;
        expect(isQuorum({ voters, outgoing: [], learners }, (id) => set.includes(id))).to.equal(
          2 * has > voters.length,
        );
      }),
    );
  });

  it('requires a majority of both voter sets in a joint configuration', async () => {
    await fc.assert(
      fc.property(anyConfiguration, anyNodeIds(0), (configuration, set) => {
        const hasMajority = (voters: readonly string[]) =>
          isQuorum({ voters, outgoing: [], learners: [] }, (id) => set.includes(id));
        const { voters, outgoing } = configuration;
        expect(isQuorum(configuration, (id) => set.includes(id))).to.equal(
          hasMajority(voters) && (outgoing.length === 0 || hasMajority(outgoing)),
        );
      }),
    );
  });

  it('shares a voter with every other quorum of the same configuration', async () => {
    await fc.assert(
      fc.property(anyConfiguration, anyNodeIds(0), anyNodeIds(0), (configuration, a, b) => {
        fc.pre(isQuorum(configuration, (id) => a.includes(id)) && isQuorum(configuration, (id) => b.includes(id)));
        const common = a.filter((id) => b.includes(id));
        expect(common.some((id) => isVoter(configuration, id))).to.equal(true);
      }),
    );
  });

  it('shares a voter between any joint quorum and any quorum of the new voters alone', async () => {
    await fc.assert(
      fc.property(anyConfiguration, anyNodeIds(0), anyNodeIds(0), (joint, a, b) => {
        const newVotersOnly: Configuration = { voters: joint.voters, outgoing: [], learners: [] };
        fc.pre(isQuorum(joint, (id) => a.includes(id)) && isQuorum(newVotersOnly, (id) => b.includes(id)));
        expect(a.some((id) => b.includes(id) && joint.voters.includes(id))).to.equal(true);
      }),
    );
  });
});

describe('Raft vote tally', () => {
  it('is won if a quorum grants, lost if no quorum can still grant, and otherwise open', async () => {
    const votes = fc.dictionary(fc.constantFrom(...NODE_IDS), fc.boolean());
    await fc.assert(
      fc.property(anyConfiguration, votes, (configuration, cast) => {
        const has = (id: string, open: boolean) => cast[id] ?? open;
        const won = isQuorum(configuration, (id) => has(id, false));
        const lost = !isQuorum(configuration, (id) => has(id, true));
        expect(tallyVotes(configuration, (id) => cast[id])).to.equal(won ? 'won' : lost ? 'lost' : 'open');
      }),
    );
  });
});

describe('Raft quorum index', () => {
  it('is the highest index that a quorum has reached', async () => {
    const values = fc.array(fc.nat(9), { minLength: NODE_IDS.length, maxLength: NODE_IDS.length });
    await fc.assert(
      fc.property(anyConfiguration, values, (configuration, matchIndexes) => {
        const indexOf = (id: string) => matchIndexes[NODE_IDS.indexOf(id)] ?? 0;
        let expected = 0;
        for (let value = 0; value <= 9; value++)
          if (isQuorum(configuration, (id) => indexOf(id) >= value)) expected = value;
        expect(quorumValue(configuration, indexOf)).to.equal(expected);
      }),
    );
  });

  it('is the same for a simple configuration and a joint one with two equal voter sets', async () => {
    const values = fc.array(fc.nat(9), { minLength: NODE_IDS.length, maxLength: NODE_IDS.length });
    await fc.assert(
      fc.property(anyNodeIds(1), values, (voters, matchIndexes) => {
        const indexOf = (id: string) => matchIndexes[NODE_IDS.indexOf(id)] ?? 0;
        const simple = quorumValue({ voters, outgoing: [], learners: [] }, indexOf);
        expect(quorumValue({ voters, outgoing: voters, learners: [] }, indexOf)).to.equal(simple);
        expect(simple).to.be.at.most(9);
      }),
    );
  });
});

describe('members of a Raft configuration', () => {
  it('lists voters, outgoing voters and learners once each, and does not count learners as voters', () => {
    const configuration: Configuration = { voters: ['n1', 'n2'], outgoing: ['n2', 'n3'], learners: ['n4'] };
    expect(allMembers(configuration)).to.deep.equal(['n1', 'n2', 'n3', 'n4']);
    expect(NODE_IDS.filter((id) => isVoter(configuration, id))).to.deep.equal(['n1', 'n2', 'n3']);
  });
});
