/** Tests which nodes take over when the leader of many Raft groups dies. */
import { expect } from 'chai';
import { leaderOf, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('failover of a node that leads all Raft groups', () => {
  it('distributes leadership evenly among the remaining nodes', async () => {
    const cluster = await startCluster({ shards: 7 });
    await makeLeader(cluster, 'n1', ...cluster.groups);
    await cluster.until(() => cluster.groups.every((group) => cluster.convergedIndex(group) !== null), STEP_TIMEOUT_MS);
    cluster.kill('n1');
    const leaders = () => cluster.groups.map((group) => leaderOf(cluster, group));
    await cluster.until(() => !leaders().includes(''), STEP_TIMEOUT_MS);
    expect(leaders().sort().join(' ')).to.equal('n2 n2 n2 n2 n3 n3 n3 n3');
  });
});
