/** What a node says to `ring`: who has how much of the shards, and why a queue lives where it does. */
import { expect } from 'chai';
import { buildRingReport } from '../../node/observe/ring.js';
import { shardGroupName, shardOf } from '../../protocol/shards.js';
import { MapGroup } from './map-words.js';

describe('response to the `ring` admin request', () => {
  it('fails with NOT_FOUNDED before the cluster is bootstrapped', () => {
    expect(() => buildRingReport(new MapGroup().map, ''))
      .to.throw()
      .with.property('code', 'NOT_FOUNDED');
  });

  it("lists each member's share of the shards, including members that have just joined or are leaving", () => {
    const c = new MapGroup().found(4);
    c.join('n4');
    c.place(['s0', 1, ['n1', 'n2', 'n4'], '']);
    c.leave('n3');
    expect(buildRingReport(c.map, '')).to.deep.equal({
      nodes: [
        { id: 'n1', share: 0.333, replicas: 4 },
        { id: 'n2', share: 0.333, replicas: 4 },
        { id: 'n3', share: 0.25, replicas: 3 },
        { id: 'n4', share: 0.083, replicas: 1 },
      ],
    });
  });

  it("names a queue's shard and replicas, and explains the placement", () => {
    const c = new MapGroup().found(4);
    const group = shardGroupName(shardOf('jobs', 4));
    const told = buildRingReport(c.map, 'jobs{7}');
    expect(told).to.deep.include({ name: 'jobs{7}', group: shardGroupName(shardOf('7', 4)), leader: null, epoch: 1 });
    expect(told)
      .to.have.property('why')
      .that.matches(/^the hash of 7 selects shard s\d, which the hash ring places on n\d n\d n\d$/);
    c.place([group, 1, ['n1'], 'n1']);
    const moved = buildRingReport(c.map, 'jobs');
    expect(moved).to.deep.include({ name: 'jobs', group, replicas: ['n1'], leader: 'n1', epoch: 2 });
    expect(moved)
      .to.have.property('why')
      .that.matches(new RegExp(`^its hash selects shard ${group}, which the hash ring places on n1`));
  });
});
