/** Tests a node's response to `ring`: each member's share of the shards, and the reason for a queue's placement. */
import { expect } from 'chai';
import { buildRingReport } from '../../../../../node/process/monitoring/ring-report.js';
import { shardGroupName, shardOf } from '../../../../../protocol/schema/shards.js';
import { ClusterMapFixture } from '../../../../support/services/cluster-map-fixture.js';

describe('response to the `ring` admin request', () => {
  it('fails with NOT_FOUNDED before the cluster is bootstrapped', () => {
    expect(() => buildRingReport(new ClusterMapFixture().map, ''))
      .to.throw()
      .with.property('code', 'NOT_FOUNDED');
  });

  it("lists each member's share of the shards, including members that have just joined or are leaving", () => {
    const coordination = new ClusterMapFixture().bootstrap(4);
    coordination.join('n4');
    coordination.placeShards(['s0', 1, ['n1', 'n2', 'n4'], '']);
    coordination.leave('n3');
    expect(buildRingReport(coordination.map, '')).to.deep.equal({
      nodes: [
        { id: 'n1', share: 0.333, replicas: 4 },
        { id: 'n2', share: 0.333, replicas: 4 },
        { id: 'n3', share: 0.25, replicas: 3 },
        { id: 'n4', share: 0.083, replicas: 1 },
      ],
    });
  });

  it("names a queue's shard and replicas, and explains the placement", () => {
    const coordination = new ClusterMapFixture().bootstrap(4);
    const group = shardGroupName(shardOf('jobs', 4));
    const response = buildRingReport(coordination.map, 'jobs{7}');
    expect(response).to.deep.include({
      name: 'jobs{7}',
      group: shardGroupName(shardOf('7', 4)),
      leader: null,
      epoch: 1,
    });
    expect(response)
      .to.have.property('why')
      .that.matches(/^the hash of 7 selects shard s\d, which the hash ring places on n\d n\d n\d$/);
    coordination.placeShards([group, 1, ['n1'], 'n1']);
    const moved = buildRingReport(coordination.map, 'jobs');
    expect(moved).to.deep.include({ name: 'jobs', group, replicas: ['n1'], leader: 'n1', epoch: 2 });
    expect(moved)
      .to.have.property('why')
      .that.matches(new RegExp(`^its hash selects shard ${group}, which the hash ring places on n1`));
  });
});
