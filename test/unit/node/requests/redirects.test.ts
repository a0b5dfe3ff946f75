/** Tests which cluster members a node reports to clients. */
import { expect } from 'chai';
import type { Groups } from '../../../../node/groups/groups.js';
import type { NodeNetwork } from '../../../../node/network/network.js';
import { Redirects } from '../../../../node/requests/redirects.js';

describe('member list that a node reports to clients', () => {
  /**
   * Returns the members that a node reports after applying the log up to `applied`. Entry 30 removes n1 from the
   * cluster map, and the node's identity file already reflects that removal.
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
