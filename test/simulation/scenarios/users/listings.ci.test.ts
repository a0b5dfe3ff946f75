/**
 * Tests that permission-filtered listings, blocked jobs and the certificate authorities of secrets survive a failover
 * of all groups.
 */

import { expect } from 'chai';
import { addSecret, listSecrets } from '../../../../protocol/client/admin/user-secrets.js';
import type { CallResponse, Cluster } from '../../../../protocol/client/types.js';
import { type Permission, parsePermissions } from '../../../../protocol/schema/primitives/permissions.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { generateSecret, hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, waitForConvergence, waitForLeader } from '../scenario-helpers.js';

const SECRET = `ann@sim/${'x'.repeat(43)}`;
const CA_FINGERPRINT = Buffer.alloc(16, 7);
const CONNECT_OPTIONS = { timeout_ms: 30_000 };

describe('listings after a failover of all Raft groups', () => {
  let cluster: SimulatedCluster;
  let operator: Cluster;
  let ann: Cluster;

  /** Creates a key, a file, two grouped jobs and a lock with a waiter, all under one name. */
  async function createResources(name: string): Promise<void> {
    await operator.cache().set(name, 1, { durability: 'quorum' });
    await operator.files.put(name, Buffer.from('text'));
    await operator.queue(name).produceMany([1, 2], { group: 'g' });
    await operator.lock(name).acquire();
    operator
      .lock(name)
      .acquire({ wait_ms: 600_000 })
      .catch(() => {});
  }

  before(async () => {
    cluster = new SimulatedCluster(1, { shards: 1 });
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    for (const group of cluster.groups) await makeLeader(cluster, 'n1', group);
    operator = await cluster.result(cluster.client('operator', CONNECT_OPTIONS));
    const rights = packPermissions(
      parsePermissions('read key=own* file=own* queue=own* lock=own*'.split(' ')) as Permission[],
    );
    await cluster.result(operator.command('user.set', ['ann', rights, 0, hashSecret(SECRET), 0]));
    await cluster.result(addSecret(operator, generateSecret('ann', { tls_name: 'sim', authorityId: CA_FINGERPRINT })));
    for (const name of ['foreign', 'own']) await cluster.result(createResources(name));
    await cluster.advance(200);
    cluster.kill('n1');
    for (const group of cluster.groups) await waitForLeader(cluster, group, 'n1');
    cluster.start('n1');
    const identity = { user: 'ann', secret: () => Buffer.from(SECRET), trust: null };
    ann = await cluster.result(cluster.client('ann', CONNECT_OPTIONS, identity));
  });

  it('shows a restricted user only the resources that they may read', async () => {
    const shard = { group: 's0' };
    const listings = {
      'line.keys': ann.read('line.keys', ['', '', 10], shard),
      'line.list': ann.read('line.list', ['*', '', 10], shard),
      'queue.list': ann.read('queue.list', ['*', '', 10], shard),
      'file.list': ann.read('file.list', ['', '', 10]),
      'lock.list': ann.read('lock.list', ['*', 0, 10]),
      'lock.waits': ann.read('lock.waits', [10]),
    };
    for (const [operation, listing] of Object.entries(listings)) {
      const rows = (await cluster.result<CallResponse<readonly (readonly unknown[])[]>>(listing)).value;
      const names = rows.map((row) => row.find((field) => field === 'own' || field === 'foreign'));
      expect(names, operation).to.deep.equal(['own']);
    }
  });

  it('shows a job that waits for its message group as blocked in peek()', async () => {
    const jobs = await cluster.result(ann.queue('own').peek());
    expect(jobs.map(({ state }) => state)).to.deep.equal(['ready', 'blocked']);
  });

  it('keeps the certificate authority recorded for a secret, on all replicas', async () => {
    const { users } = await cluster.result(listSecrets(operator));
    expect(users).to.deep.equal([['ann', [CA_FINGERPRINT.toString('hex'), null]]]);
    expect(await waitForConvergence(cluster)).to.equal(true);
  });
});
