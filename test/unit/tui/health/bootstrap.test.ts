/** Tests what `health` and `doctor` report about a cluster that still waits for an initial member. */
import { expect } from 'chai';
import { findProblems } from '../../../../tui/health/problems.js';
import { groupState, nodeState } from '../../../support/tui/command-fakes.js';

describe('cluster status without leaders, while a member is down', () => {
  function outagesInTerm(term: number): string[] {
    const groups = { c: groupState({ term, role: 'follower', leader: '' }) };
    const members = ['n1', 'n2', 'n3'].map((id) =>
      id === 'n3'
        ? { id, address: '', condition: 'down', reason: '', state: null }
        : { id, address: '', condition: 'up', reason: '', state: nodeState(id, { groups }) },
    );
    return findProblems({ cluster: 'local', groups: ['c'], members })
      .filter(({ isOutage }) => isOutage)
      .map(({ description, remedy }) => `${description}: ${remedy}`);
  }

  it('asks for the initial members, and not for a recovery, before the first election', () => {
    expect(outagesInTerm(0)).to.deep.equal([
      'the cluster is not bootstrapped yet: it waits for all of its initial members: start every node that the `peers` setting lists, each with the same list',
    ]);
  });

  it('reports an outage after an election', () => {
    expect(outagesInTerm(1).join()).to.match(/^c: no .*concord-node recover/);
  });
});
