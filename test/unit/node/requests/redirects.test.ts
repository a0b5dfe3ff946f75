/** Tests which cluster members a node reports to clients. */
import { expect } from 'chai';
import type { NodeNetwork } from '../../../../node/network/network.js';
import type { Groups } from '../../../../node/replication/groups/groups.js';
import { Redirects } from '../../../../node/requests/redirects.js';
import type { ClusterMember } from '../../../../node/services/cluster/members.js';
import type { MessageOf } from '../../../../protocol/wire/messages.js';
import { stub } from '../../../support/stub.js';

describe('member list that a node reports to clients', () => {
  /**
   * Returns the members that a node reports after applying the log up to `applied`. Entry 30 removes n1 from the
   * cluster map, and the node's identity file already reflects that removal.
   */
  function reportedAt(applied: number): { ids: string[]; map: unknown } {
    const old = ['n1', 'n2', 'n3'].map((id) => stub<ClusterMember>({ id, address: '' }));
    const groups = stub<Groups>({
      clusterMap: stub(
        applied < 30
          ? { changedIndex: 20, members: () => old.values() }
          : { changedIndex: 30, members: () => old.slice(1).values() },
      ),
      coordination: stub({ suspended: false, applied }),
      replicas: () => [].values(),
    });
    const network = stub<NodeNetwork>({
      members: stub({ identity: stub({ asOf: 30 }), allIds: () => ['n2', 'n3'], addressOf: (id) => `${id}:1` }),
      shards: 1,
    });
    const redirects = new Redirects('n2', groups, network, stub({}));
    return {
      ids: redirects.members().map(([id]) => id),
      map: (redirects.leadersMessage() as MessageOf<'leaders'>).map,
    };
  }

  it('comes from the cluster map if that is current', () => {
    expect(reportedAt(30)).to.deep.equal({ ids: ['n2', 'n3'], map: 30 });
  });

  it('comes from the persisted members during log replay, because an older map includes removed nodes', () => {
    expect(reportedAt(25)).to.deep.equal({ ids: ['n2', 'n3'], map: 0 });
  });
});
