/** Tests holds whose `hold_ms` has expired on the client, but not yet in the cluster, whose time excludes outages. */
import { expect } from 'chai';
import type { LockMode } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader } from '../scenario-helpers.js';

const hold_ms = 3000;

for (const mode of ['x', 's'] as const)
  describe(`a context whose ${mode} hold has expired during an outage`, () => {
    async function holdAndStop(lockMode: LockMode) {
      const cluster = new SimulatedCluster(1);
      cluster.start(...cluster.ids);
      await makeLeader(cluster, 'n1', 'c');
      const client = await cluster.result(cluster.client('a', { ttl_ms: 60_000 }));
      const context = client.lockContext();
      const [expiring] = await cluster.result(context.acquire('k', { mode: lockMode, hold_ms }));
      for (const id of cluster.ids) cluster.kill(id);
      const restartAfterExpiry = async () => {
        await cluster.advance(hold_ms + 100);
        expect(expiring?.state).to.equal('lost');
        cluster.start(...cluster.ids);
      };
      return { cluster, client, context, restartAfterExpiry };
    }

    it('acquires the lock again without the earlier time limit', async () => {
      const { cluster, client, context, restartAfterExpiry } = await holdAndStop(mode);
      await restartAfterExpiry();
      const [lock] = await cluster.result(context.acquire('k', { mode }));
      await cluster.advance(2 * hold_ms);
      expect(lock?.state).to.equal('held');
      expect(await cluster.result(client.lock('k').holders())).to.have.length(1);
    });

    it('fails a reentry that was in flight, which would end with the expired hold', async () => {
      const { cluster, context, restartAfterExpiry } = await holdAndStop(mode);
      const reentry = context.acquire('k', { mode, timeout_ms: 30_000 });
      await restartAfterExpiry();
      expect((await expectFailure(cluster, reentry)).code).to.equal('LOCK_LOST');
    });
  });
