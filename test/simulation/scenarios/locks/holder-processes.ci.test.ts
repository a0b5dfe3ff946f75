/** Tests that a lock's holders and waiters can be traced to their processes. */
import { expect } from 'chai';
import { type LockReader, readLock } from '../../../../protocol/client/locks/lock-details.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader } from '../scenario-helpers.js';

describe("the processes of a lock's holders", () => {
  let cluster: SimulatedCluster;

  async function start(): Promise<void> {
    cluster = new SimulatedCluster(1);
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
  }

  async function hold(name: string): Promise<Cluster> {
    const client = await cluster.result(cluster.client(name, { clientId: 'api' }));
    await cluster.result(client.lock('deploy').acquire({ mode: 's' }));
    return client;
  }

  async function listHolders(read: LockReader) {
    const { value } = await cluster.result(readLock(read, 'deploy'));
    return value?.holders.map(({ client, host, pid }) => [client, host, pid]);
  }

  it('distinguishes holders that share a client name, and forgets the process of an ended session', async () => {
    await start();
    const a = await hold('a');
    const b = await hold('b');
    expect(await listHolders(a.read.bind(a))).to.deep.equal([
      ['api', 'host-a', 4711],
      ['api', 'host-b', 4711],
    ]);
    const { id } = b.session;
    await cluster.result(b.close());
    expect(cluster.node('n1').groups.sessions.processOf(id)).to.equal(undefined);
  });

  it('truncates a host name and replaces its control characters', async () => {
    await start();
    cluster.processIdentityOf = () => ({ host: `\u001b[2J${'h'.repeat(300)}`, pid: 1 });
    const a = await hold('a');
    expect(await listHolders(a.read.bind(a))).to.deep.equal([['api', `?[2J${'h'.repeat(60)}`, 1]]);
  });
});
