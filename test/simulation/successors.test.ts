/** Who leads after a leader of many groups has died. */
import { expect } from 'chai';
import { lead, leaderOf, running, SOON_MS } from './words.js';

describe('failover of a node that leads all Raft groups', () => {
  it('distributes leadership evenly among the remaining nodes', async () => {
    const cluster = await running({ shards: 7 });
    await lead(cluster, 'n1', ...cluster.groups);
    await cluster.until(() => cluster.groups.every((group) => cluster.converged(group) !== null), SOON_MS);
    cluster.kill('n1');
    const leaders = () => cluster.groups.map((group) => leaderOf(cluster, group));
    await cluster.until(() => !leaders().includes(''), SOON_MS);
    expect(leaders().sort().join(' ')).to.equal('n2 n2 n2 n2 n3 n3 n3 n3');
  });
});
