/** What a further failure would stop is told in one short phrase, with two groups as with many. */
import { expect } from 'chai';
import { nameGroups, riskOf } from '../../tui/session/risk.js';

const shards = (...numbers: number[]) => numbers.map((number) => `s${number}`);

/** Groups that stop with each of these nodes. */
function fragile(critical: readonly string[], ...ids: string[]): { id: string; critical: readonly string[] }[] {
  return ids.map((id) => ({ id, critical }));
}

describe('what one more failure stops', () => {
  it('is told without names of nodes where it holds of all that are left', () => {
    const both = fragile(['n1', 'n2'], 'c', 's0');
    expect(riskOf(both, ['n1', 'n2'], 2)).to.equal('one more failure stops locks (c), queues (s0)');
    const all = fragile(['n1', 'n2'], 'c', ...shards(...Array(32).keys()));
    expect(riskOf(all, ['n1', 'n2'], 33)).to.equal('one more failure stops all 33 groups');
    expect(riskOf(all.slice(1), ['n1', 'n2'], 33)).to.equal('one more failure stops 32 groups (s0 s1 and 30 more)');
  });

  it('names whose failure stops what, where not every one does', () => {
    const together = fragile(['n1', 'n2'], 'c', 's0');
    expect(riskOf(together, ['n1', 'n2', 'n3'], 2)).to.equal('losing any of n1 n2 stops locks (c), queues (s0)');
    expect(riskOf(together, ['n1', 'n2', 'n3'], 2, true)).to.equal('losing any of n1 n2 stops groups c s0');
    const apart = [...fragile(['n1'], 'c', 's1'), ...fragile(['n2'], 's0')];
    expect(riskOf(apart, ['n1', 'n2'], 3)).to.equal(
      'losing n1 stops locks (c), queues (s1); losing n2 stops queues (s0)',
    );
  });

  it('counts where many groups stand differently, the worst loss first, and leaves the names out where room is scarce', () => {
    const many = [
      ...fragile(['n2', 'n10'], ...shards(0, 1, 2)),
      ...fragile(['n2', 'n4'], ...shards(3, 4)),
      ...fragile(['n10', 'n4'], 's5'),
    ];
    expect(riskOf(many, ['n2', 'n4', 'n10'], 33)).to.equal(
      'losing n2 stops 5 groups (s0 s1 and 3 more), n10 stops 4, n4 stops 3',
    );
    expect(riskOf(many, ['n2', 'n4', 'n10'], 33, true)).to.equal('losing n2 stops 5 groups, n10 stops 4, n4 stops 3');
  });

  it('does not go on for ever where there are many nodes', () => {
    const many = Array.from({ length: 9 }, (_, nth) =>
      fragile([`n${nth + 1}`], ...shards(...Array(9 - nth).keys())),
    ).flat();
    expect(riskOf(many, ['n1'], 33, true)).to.equal(
      'losing n1 stops 9 groups, n2 stops 8, n3 stops 7, n4 stops 6, others stop up to 5',
    );
  });

  it('is nothing where nothing is fragile', () => {
    expect(riskOf([], ['n1'], 33)).to.equal('');
    expect(nameGroups(['c'], 33)).to.equal('locks (c)');
  });
});
