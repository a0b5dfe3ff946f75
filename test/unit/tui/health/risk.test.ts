/** Tests the short summary of which Raft groups one more node failure would stop, for both few and many groups. */
import { expect } from 'chai';
import { describeGroups, describeRisk } from '../../../../tui/health/risk.js';

const shardNames = (...numbers: number[]) => numbers.map((number) => `s${number}`);

/** Returns Raft groups that lose their quorum if any of the `critical` nodes fails. */
function groupsAtRisk(
  criticalVoters: readonly string[],
  ...ids: string[]
): { id: string; criticalVoters: readonly string[] }[] {
  return ids.map((id) => ({ id, criticalVoters }));
}

describe('summary of the risk from one more node failure', () => {
  it('omits node names if the failure of any remaining node would cause an outage', () => {
    const both = groupsAtRisk(['n1', 'n2'], 'c', 's0');
    expect(describeRisk(both, ['n1', 'n2'], 2)).to.equal('one more failure stops locks (c), queues (s0)');
    const all = groupsAtRisk(['n1', 'n2'], 'c', ...shardNames(...Array(32).keys()));
    expect(describeRisk(all, ['n1', 'n2'], 33)).to.equal('one more failure stops all 33 groups');
    expect(describeRisk(all.slice(1), ['n1', 'n2'], 33)).to.equal(
      'one more failure stops 32 groups (s0 s1 and 30 more)',
    );
  });

  it('names the critical nodes and the Raft groups that depend on them if the nodes differ in risk', () => {
    const sameNodes = groupsAtRisk(['n1', 'n2'], 'c', 's0');
    expect(describeRisk(sameNodes, ['n1', 'n2', 'n3'], 2)).to.equal('losing any of n1 n2 stops locks (c), queues (s0)');
    expect(describeRisk(sameNodes, ['n1', 'n2', 'n3'], 2, true)).to.equal('losing any of n1 n2 stops groups c s0');
    const differentNodes = [...groupsAtRisk(['n1'], 'c', 's1'), ...groupsAtRisk(['n2'], 's0')];
    expect(describeRisk(differentNodes, ['n1', 'n2'], 3)).to.equal(
      'losing n1 stops locks (c), queues (s1); losing n2 stops queues (s0)',
    );
  });

  it('counts the Raft groups at risk per node, worst first, and omits group names in the short form', () => {
    const many = [
      ...groupsAtRisk(['n2', 'n10'], ...shardNames(0, 1, 2)),
      ...groupsAtRisk(['n2', 'n4'], ...shardNames(3, 4)),
      ...groupsAtRisk(['n10', 'n4'], 's5'),
    ];
    expect(describeRisk(many, ['n2', 'n4', 'n10'], 33)).to.equal(
      'losing n2 stops 5 groups (s0 s1 and 3 more), n10 stops 4, n4 stops 3',
    );
    expect(describeRisk(many, ['n2', 'n4', 'n10'], 33, true)).to.equal(
      'losing n2 stops 5 groups, n10 stops 4, n4 stops 3',
    );
  });

  it('lists at most four nodes and summarizes the rest', () => {
    const many = Array.from({ length: 9 }, (_, nth) =>
      groupsAtRisk([`n${nth + 1}`], ...shardNames(...Array(9 - nth).keys())),
    ).flat();
    expect(describeRisk(many, ['n1'], 33, true)).to.equal(
      'losing n1 stops 9 groups, n2 stops 8, n3 stops 7, n4 stops 6, others stop up to 5',
    );
  });

  it('is empty if no Raft group is at risk', () => {
    expect(describeRisk([], ['n1'], 33)).to.equal('');
    expect(describeGroups(['c'], 33)).to.equal('locks (c)');
  });
});
