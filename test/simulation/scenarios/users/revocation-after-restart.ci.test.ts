/** Tests that a revocation which a node has applied stays in effect when the node restarts from an older checkpoint. */
import { expect } from 'chai';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, waitForConvergence } from '../scenario-helpers.js';

const SECRET = `ann@sim/${'x'.repeat(43)}`;
const ANN_IDENTITY = { user: 'ann', secret: () => Buffer.from(SECRET), trust: null };

describe("a restarted node without contact to the coordination group's leader", () => {
  let cluster: SimulatedCluster;
  const sendAdminRequest = async (command: string, argument: unknown) => {
    const client = await cluster.client('ann', { nodes: [cluster.address('n3')], follow: false }, ANN_IDENTITY);
    return await client.admin(command, argument, { node: 'n3', timeout_ms: 2000 });
  };

  beforeEach(async () => {
    cluster = new SimulatedCluster(1);
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    const operator = await cluster.result(cluster.client('operator'));
    await cluster.result(operator.command('user.set', ['ann', [['operate', '', '']], 0, hashSecret(SECRET), 0]));
    // A replica comparison makes every replica write a checkpoint, which still contains the user's old permissions.
    await cluster.result(operator.admin('compare', { group: 'c' }, { node: 'n1' }));
    await cluster.result(operator.command('user.set', ['ann', [['read', 'all', '']], 1, null, 0]));
    await waitForConvergence(cluster, 'c');
    cluster.kill('n3');
    cluster.isolate('n3');
    cluster.start('n3');
    await cluster.advance(1000);
  });

  it('does not grant a permission that was revoked after its checkpoint', async () => {
    expect((await expectFailure(cluster, sendAdminRequest('cache', { flush: true }))).code).to.equal('NO_LEADER');
    cluster.heal();
    await waitForConvergence(cluster, 'c');
    expect((await expectFailure(cluster, sendAdminRequest('cache', { flush: true }))).code).to.equal('FORBIDDEN');
  });

  it('still reports its status to a user', async () => {
    expect((await cluster.result(sendAdminRequest('status', null))).node).to.equal('n3');
  });
});
