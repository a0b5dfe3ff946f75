/** Tests which cluster members a node reports to clients. */
import { expect } from 'chai';
import type { Groups } from '../../../../node/groups/groups.js';
import type { NodeNetwork } from '../../../../node/network/network.js';
import { Redirects } from '../../../../node/requests/redirects.js';

describe('member list that a node reports to clients', () => {
  /**
   * Returns what a node reports at the `applied` index. The cluster map includes n1 as of entry 20 and removes it at
   * entry 30, and the node has persisted the remaining members.
   */
  function reportedAt(applied: number): { ids: string[]; map: unknown } {
    const old = ['n1', 'n2', 'n3'].map((id) => ({ id, address: '' }));
    const clusterMap =
      applied < 30 ? { changedIndex: 20, members: () => old } : { changedIndex: 30, members: () => old.slice(1) };
    const groups = { clusterMap, coordination: { suspended: false, applied }, replicas: () => [] };
    const members = { identity: { asOf: 30 }, allIds: () => ['n2', 'n3'], addressOf: (id: string) => `${id}:1` };
    const redirects = new Redirects(
      'n2',
      groups as unknown as Groups,
      { members, shards: 1 } as unknown as NodeNetwork,
    );
    return { ids: redirects.members().map(([id]) => id), map: Object(redirects.leadersMessage()).map };
  }

  it('comes from the cluster map if that is current', () => {
    expect(reportedAt(30)).to.deep.equal({ ids: ['n2', 'n3'], map: 30 });
  });

  it('comes from the persisted members during log replay, because an older map includes removed nodes', () => {
    expect(reportedAt(25)).to.deep.equal({ ids: ['n2', 'n3'], map: 0 });
  });
});
