/** Tests the requests that a node queues, and starts later, because their user shares the node with another user. */
import { expect } from 'chai';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { ALL_PERMISSIONS, DisruptedCluster, secretOf } from '../sessions/long-running-fixture.js';

const READS = 1000;

describe('a burst of cache reads while another user is active', () => {
  it('is served without waiting for unrelated input', async () => {
    const cluster = await DisruptedCluster.open();
    const secret = secretOf('bob');
    await cluster.result(cluster.operator.command('user.set', ['bob', ALL_PERMISSIONS, 0, hashSecret(secret), 0]));
    const ann = await cluster.connectAsAnn();
    const bob = await cluster.connect({ user: 'bob', secret: () => Buffer.from(secret), trust: null });
    await cluster.result(ann.cache().set('key', 1));
    for (const client of [ann, ann, ann, bob]) await cluster.result(client.cache().get('key'));
    let served = 0;
    const read = () => ann.cache().get('key');
    for (let i = 0; i < READS; i++) void read().then(() => served++);
    await cluster.advance(30);
    expect(served).to.equal(READS);
  });
});
