/** The failure tolerance that is reported if only a node with an outdated cluster map responds. */
import { expect } from 'chai';
import { computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import { ToleranceChecker } from '../../checkers/tolerance-checker.js';
import { readStatus } from '../../cluster/status.js';
import { STEP_TIMEOUT_MS, startCluster, waitForFirstCheckpoints } from '../scenario-helpers.js';

describe('the failure tolerance from a node that has missed its own removal', () => {
  it('is 0 while the remaining member is down', async () => {
    const cluster = await startCluster();
    await waitForFirstCheckpoints(cluster);
    const checker = new ToleranceChecker(cluster);
    checker.start();
    const client = await cluster.result(cluster.client('a', { nodes: [cluster.address('n1')] }));
    cluster.isolate('n3');
    for (const id of ['n3', 'n2']) {
      await cluster.result(client.command('member.leave', [id]));
      await cluster.until(() => cluster.map?.member(id)?.state === 'removed', 10 * STEP_TIMEOUT_MS);
    }
    for (const id of ['n1', 'n2']) cluster.kill(id);
    checker.check();
    const status = readStatus(cluster);
    expect(status.members.map(({ id, condition }) => `${id} ${condition}`)).to.deep.equal([
      'n1 down',
      'n2 down',
      'n3 up',
    ]);
    expect(computeTolerance(status)).to.include({ node_failures: 0, node_failures_left: null });
  });
});
