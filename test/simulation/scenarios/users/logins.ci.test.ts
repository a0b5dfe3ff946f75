/** Tests which logins count in `concord_logins_failed_total`, whose alert reports an attack. */
import { expect } from 'chai';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader } from '../scenario-helpers.js';

const secretOf = (character: string) => `ann@sim/${character.repeat(43)}`;

describe('the count of failed logins', () => {
  let cluster: SimulatedCluster;

  beforeEach(async () => {
    cluster = new SimulatedCluster(1);
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    const operator = await cluster.result(cluster.client('operator'));
    await cluster.result(operator.command('user.set', ['ann', [['read', 'all', '']], 0, hashSecret(secretOf('x')), 0]));
  });

  const logIn = (secret: string) =>
    cluster.client(
      'ann',
      { nodes: [cluster.address('n1')], timeout_ms: 8000 },
      { user: 'ann', secret: () => Buffer.from(secret), trust: null },
    );
  const failedCount = () => cluster.node('n1').metrics.rows('concord_logins_failed_total')[0]?.[2];

  it('includes an invalid secret', async () => {
    expect(await expectFailure(cluster, logIn(secretOf('y')))).to.include({ code: 'LOGIN_FAILED' });
    expect(failedCount()).to.equal(1);
  });

  it('excludes a valid secret that a restarted node cannot check without a leader', async () => {
    for (const id of cluster.ids) cluster.kill(id);
    cluster.start('n1');
    await expectFailure(cluster, logIn(secretOf('x')));
    expect(failedCount()).to.equal(0);
  });
});
