/** Tests that the gateway and invitations follow a cluster whose members change. */
import { expect } from 'chai';
import { createInvitation } from '../../../protocol/client/admin/invitation.js';
import { parseSecret } from '../../../protocol/secrets/secret.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

describe('a secured cluster whose members change', () => {
  it('serves new users through a gateway whose only configured node was removed', async () => {
    await using secured = await CertifiedCluster.make({ nodes: 1 });
    const { cluster, operator } = secured;
    const createUser = (name: string) => secured.createUser(name, 'write queue=mail');
    const [worker, billing, late] = [await createUser('worker'), await createUser('billing'), await createUser('late')];
    const gateway = await new GatewayProcess(cluster.addresses).ready();
    const statusFor = async (secret: string) =>
      (await gateway.call('GET /queues/mail/counts', undefined, { authorization: `Bearer ${secret}` })).status;
    try {
      expect(await statusFor(worker)).to.equal(200);
      await cluster.join('n2');
      await until('n2 is a member', () => operator.members.some(({ id, connected }) => id === 'n2' && connected));
      await operator.command('member.leave', ['n1']);
      await until('n1 has exited', () => cluster.node('n1').pid === 0);
      expect(await statusFor(worker)).to.equal(200);
      expect(await statusFor(billing)).to.equal(200);
      expect(await statusFor(billing.replace('billing', 'stranger'))).to.equal(401);

      // The gateway closes the clients of removed users, which are all that it has.
      for (const name of ['worker', 'billing']) await operator.command('user.remove', [name]);
      for (const name of ['worker', 'billing'])
        await until(`${name} is refused`, () => gateway.stderr.includes(`user ${name} is refused`));
      expect((await gateway.call('GET /health/ready')).status).to.equal(200);
      expect(await statusFor(late)).to.equal(200);
    } finally {
      await gateway.stop();
    }
  });

  it('returns to its configured address for a user who logged in while no node was there', async () => {
    await using secured = await CertifiedCluster.make({ nodes: 1 });
    const { cluster, operator } = secured;
    const [configured = ''] = cluster.addresses;
    const createUser = (name: string) => secured.createUser(name, 'write queue=mail');
    const [worker, billing] = [await createUser('worker'), await createUser('billing')];
    const gateway = await new GatewayProcess([configured]).ready();
    const isServed = async (secret: string) =>
      (await gateway.call('GET /queues/mail/counts', undefined, { authorization: `Bearer ${secret}` })).status === 200;
    try {
      expect(await isServed(worker)).to.equal(true);
      await cluster.join('n2');
      await until('n2 is a member', () => operator.members.some(({ id, connected }) => id === 'n2' && connected));
      await operator.command('member.leave', ['n1']);
      await until('n1 has exited', () => cluster.node('n1').pid === 0);
      expect(await isServed(billing)).to.equal(true);

      // As if a DNS name in `--connect` led to members that have all moved at once.
      await cluster.stop('n2');
      await cluster.node('n2').start({ listen: configured });
      await until('the first user is served', () => isServed(worker));
      await until('the second user is served', () => isServed(billing));
    } finally {
      await gateway.stop();
    }
  });

  it('names the addresses that do not respond only in its log, once for each change of readiness', async () => {
    await using secured = await CertifiedCluster.make({ nodes: 1 });
    const { cluster } = secured;
    const [configured = ''] = cluster.addresses;
    const gateway = await new GatewayProcess([configured]).ready();
    try {
      // To a gateway without clients, a stopped node looks like a replaced one.
      await cluster.stop('n1');
      const { hint } = await gateway.json('GET /health/ready');
      expect(hint)
        .to.match(/restart the gateway.*--connect/)
        .and.not.to.include(configured);
      await cluster.start('n1');
      await until('the gateway is ready', async () => (await gateway.call('GET /health/ready')).status === 200);
      await until('the gateway logs its readiness', () => gateway.stderr.includes('is ready again'));
      expect(gateway.stderr).to.include(configured);
      expect(gateway.stderr.match(/is (not )?ready/g)).to.deep.equal(['is not ready', 'is ready']);
    } finally {
      await gateway.stop();
    }
  });

  it('accepts an invitation while the first member that it names is down', async () => {
    await using secured = await CertifiedCluster.make();
    const { cluster, operator } = secured;
    const template = parseSecret(await secured.createUser('ann', 'read all'));
    if (template === undefined) throw new Error('the secret is invalid');
    const { nodes, secret } = await createInvitation(operator, template);
    expect(nodes).to.have.members([...cluster.addresses]);
    await cluster.kill(`n${cluster.addresses.indexOf(nodes[0] ?? '') + 1}`);
    const invited = await cluster.client({ nodes, secret: secret.text });
    expect((await invited.admin('invited', {})).value).to.include({ id: 'n4' });
  });
});
