/** Tests `semaphore.setLimit()` against simulated nodes. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster } from '../scenario-helpers.js';

describe("a semaphore's setLimit", () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  before(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
  });

  it('creates the semaphore, serves a waiter when raised, and keeps holders when lowered', async () => {
    const { setLimit, acquire } = client.semaphore('pool');
    expect(await cluster.result(setLimit(1))).to.deep.equal({ limit: 1, free: 1, held: 0 });
    await cluster.result(acquire());
    await cluster.result(Promise.all([acquire(), setLimit(2)]));
    expect(await cluster.result(setLimit(1))).to.deep.equal({ limit: 1, free: 0, held: 2 });
  });

  it('deletes an unused semaphore with the limit 0', async () => {
    const { setLimit, acquire } = client.semaphore('unused');
    await cluster.result(Promise.all([setLimit(1), setLimit(0)]));
    expect((await expectFailure(cluster, acquire())).code).to.equal('NO_SUCH_SEMAPHORE');
  });

  it('is not needed if `acquire` has a valid `limit`', async () => {
    const { acquire } = client.semaphore('exports');
    const permits = await cluster.result(acquire(2, { limit: 2 }));
    expect((await expectFailure(cluster, acquire(1, { limit: 2, wait_ms: 0 }))).code).to.equal('WOULD_BLOCK');
    await cluster.result(permits.release());
    expect((await expectFailure(cluster, acquire())).hint).to.contain('{ limit: 3 }');
    for (const limit of [0, 1.5, 2 ** 32])
      expect((await expectFailure(cluster, acquire(1, { limit }))).message).to.contain('`limit`');
  });

  it('rejects a limit that is not an integer from 0 to 2^32 - 1', async () => {
    for (const limit of [-1, 1.5, 2 ** 32, '3', undefined]) {
      const { message } = await expectFailure(cluster, client.semaphore('pool').setLimit(limit as number));
      expect(message).to.contain('the limit of a semaphore must be an integer from 0 to 4294967295');
    }
  });
});
