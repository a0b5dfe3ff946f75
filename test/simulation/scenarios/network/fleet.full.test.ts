/** Tests that a large fleet of clients does not flood a cluster with connection attempts. */
import { expect } from 'chai';
import { startCluster } from '../scenario-helpers.js';
import { Fleet } from './fleet-fixture.js';

describe('a fleet of 1,000 clients', () => {
  it('makes few connection attempts during a minute without one node', async () => {
    const cluster = await startCluster();
    const fleet = await new Fleet(cluster).grow(1000);
    cluster.kill('n1');
    const { atNode, atOthers } = await fleet.countAttempts('n1', 60_000);
    expect(atOthers, 'attempts at the surviving nodes').to.be.below(1000);
    expect(atNode, 'attempts at the dead node').to.be.below(8000);
    expect(fleet.lostLocks).to.equal(0);
  });
});
