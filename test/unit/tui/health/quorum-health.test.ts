/** Tests a Raft group's quorum health against every single failure, including groups with voters under repair. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { computeQuorumHealth, type VoterStatus } from '../../../../tui/health/quorum-health.js';

/**
 * Parses a list of voters: `n2*` is under repair, `n3-` is down, and `n4°` is under repair and follows no leader yet.
 */
function parseVoters(text: string): VoterStatus[] {
  return text.split(' ').map((token) => ({
    id: token.slice(0, 2),
    alive: !token.endsWith('-') && !token.endsWith('°'),
    repairing: token.endsWith('*') || token.endsWith('°'),
  }));
}

describe('quorum health of a Raft group', () => {
  it('is `safe` with 3 of 3 voters up, `edge` with 2, and `lost` with 1', () => {
    const none = { repairing: [], voters: 3, majority: 2, hub: 'n1' };
    expect(computeQuorumHealth(parseVoters('n1 n2 n3'), 'n1')).to.deep.equal({
      ...none,
      level: 'safe',
      alive: 3,
      criticalVoters: [],
    });
    const two = { ...none, level: 'edge', alive: 2, criticalVoters: ['n1', 'n2'] };
    expect(computeQuorumHealth(parseVoters('n1 n2 n3-'), 'n1')).to.deep.equal(two);
    expect(computeQuorumHealth(parseVoters('n1 n2 n3-'), '')).to.deep.equal(two);
    const one = { ...none, level: 'lost', alive: 1, criticalVoters: [] };
    expect(computeQuorumHealth(parseVoters('n1 n2- n3-'), 'n1')).to.deep.equal(one);
  });

  it('counts a voter under repair for replication under an existing leader, but not for elections', () => {
    const health = (text: string, leader: string) => {
      const { level, alive, criticalVoters } = computeQuorumHealth(parseVoters(text), leader);
      return [level, alive, criticalVoters.join(' ')];
    };
    expect(health('n1 n2 n3*', 'n1'), 'without n1, no candidate gets two votes').to.deep.equal(['edge', 2, 'n1']);
    expect(health('n1 n2 n3*', ''), 'an election needs both n1 and n2').to.deep.equal(['edge', 2, 'n1 n2']);
    expect(health('n1 n2- n3*', 'n1'), 'the group is just barely available').to.deep.equal(['edge', 1, 'n1 n3']);
    expect(health('n1 n2 n3°', 'n1'), 'n3 acknowledges nothing').to.deep.equal(['edge', 2, 'n1 n2']);
    expect(computeQuorumHealth(parseVoters('n1 n2 n3°'), 'n1').repairing).to.deep.equal(['n3']);
    expect(health('n1 n2- n3*', ''), 'no leader, and none can be elected').to.deep.equal(['lost', 1, '']);
    expect(health('n1 n2 n3 n4 n5*', 'n1'), 'three votes remain after any failure').to.deep.equal(['safe', 4, '']);
    expect(health('n1 n2 n3 n4* n5*', 'n1')).to.deep.equal(['edge', 3, 'n1']);
  });

  it('lists as critical exactly the voters whose failure would lose the quorum', async () => {
    const voter = fc.record({ alive: fc.boolean(), repairing: fc.boolean() });
    await fc.assert(
      fc.property(fc.array(voter, { minLength: 1, maxLength: 7 }), fc.nat(6), (generated, nth) => {
        const all = generated.map((one, i) => ({ ...one, id: `n${i}` }));
        // The leader must be up and able to vote.
        const leader = all.find(({ alive, repairing }, i) => alive && !repairing && i >= nth)?.id ?? '';
        const health = computeQuorumHealth(all, leader);
        for (const { id, alive } of all) {
          const without = all.map((one) => (one.id === id ? { ...one, alive: false } : one));
          const after = computeQuorumHealth(without, id === leader ? '' : leader);
          const isCritical = alive && health.level !== 'lost' && after.level === 'lost';
          expect(health.criticalVoters.includes(id)).to.equal(isCritical);
        }
        expect(health.level === 'edge').to.equal(health.criticalVoters.length > 0);
      }),
    );
  });
});
