/** The failure tolerance that the cluster reports while a Raft group changes its voters. */
import { expect } from 'chai';
import { computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import { ToleranceChecker } from '../../checkers/tolerance-checker.js';
import { readStatus } from '../../cluster/status.js';
import { EnqueueLoad, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('the failure tolerance of a cluster that grows from one node to three', () => {
  it('stays 0 until the previous voter no longer has the only copy of committed entries', async () => {
    const cluster = await startCluster({ nodeIds: ['n1'] });
    new ToleranceChecker(cluster).start();
    const client = await cluster.result(cluster.client('a'));
    const load = new EnqueueLoad(cluster, client, { depth: 1, pause_ms: 10 });
    let isDone = false;
    // Locks keep the coordination group busy, so that the new voters lag in whichever group changes last.
    const locking = (async () => {
      while (!isDone) {
        await (await client.lock('guard').acquire()).release();
        await new Promise<void>((resolve) => cluster.time.schedule(10, resolve, cluster.testProcess));
      }
    })();
    for (const id of ['n2', 'n3']) {
      cluster.network.throttle('n1', id, 100);
      cluster.join(id);
    }
    const hasNewVoters = (group: string) => cluster.replica('n1', group)?.raft.configuration.voters.length === 3;
    await cluster.until(() => cluster.groups.every(hasNewVoters), STEP_TIMEOUT_MS);
    expect(computeTolerance(readStatus(cluster))).to.include({ node_failures: 0, node_failures_left: 0 });
    const readSpareVoters = () =>
      cluster
        .node('n1')
        .metrics.rows('voters_to_spare')
        .map(([, , value]) => Number(value));
    expect(Math.min(...readSpareVoters()), 'concord_voters_to_spare').to.equal(0);
    isDone = true;
    await cluster.result(locking);
    await load.stop();
    await cluster.advance(2000);
    expect(computeTolerance(readStatus(cluster))).to.include({ node_failures: 1, node_failures_left: 1 });
    expect(Math.min(...readSpareVoters()), 'concord_voters_to_spare').to.equal(1);
  });
});
