/** Tests what `health` and `doctor` report about links that lose large packets. */
import { expect } from 'chai';
import { findProblems } from '../../../../tui/health/problems.js';
import { groupState, nodeState } from '../../../support/tui/command-fakes.js';

describe('cluster status with links that lose large packets', () => {
  const IDS = ['n1', 'n2', 'n3'];
  const unreachable = { cause: 'mtu', address: 'n3:7101', message: 'large packets are lost' } as const;

  function findMtuProblems(isReachable: boolean): string[] {
    const groups = { c: groupState({ role: 'follower', leader: 'n1' }) };
    const links = IDS.map((id) => ({
      id,
      address: '',
      leaving: false,
      connected: id !== 'n3',
      ...(id === 'n3' && { unreachable }),
    }));
    const members = IDS.map((id) => {
      if (id === 'n3' && !isReachable) return { id, address: '', condition: 'down', reason: '', state: null };
      const state = nodeState(id, id === 'n3' ? { groups } : { groups, members: links });
      return { id, address: '', condition: 'up', reason: '', state };
    });
    return findProblems({ cluster: 'local', groups: ['c'], members })
      .filter(({ remedy }) => String(remedy).includes('correct the MTU of the network at n3:7101'))
      .map(({ description }) => description);
  }

  it('names the node and the MTU if the client cannot reach the node either', () => {
    expect(findMtuProblems(false)).to.deep.equal(['n3 is down or partitioned (large packets are lost: check the MTU)']);
  });

  it('names each link and the MTU if the client reaches the node', () => {
    expect(findMtuProblems(true)).to.deep.equal([
      'n1 has no connection to n3 (large packets are lost: check the MTU)',
      'n2 has no connection to n3 (large packets are lost: check the MTU)',
    ]);
  });
});
