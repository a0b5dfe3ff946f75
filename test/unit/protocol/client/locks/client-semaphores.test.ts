/** Tests client semaphores: permits are granted up to the limit, can be released, and are lost with the session. */
import { expect } from 'chai';
import { beforeEach, describe, it } from 'mocha';
import { DirectSession } from '../../../../support/client/direct-session.js';
import { useLockClients } from '../../../../support/client/lock-clients.js';

describe('client semaphores', () => {
  const clients = useLockClients();

  beforeEach(() => {
    const { fake } = clients();
    new DirectSession(fake).run(fake.groups.c, 'sem.set', ['s', 3]);
  });

  const findSemaphore = () => {
    const [, , holders = [], waiterCount = 0] = clients().fake.groups.c.read('sem.find', ['s']) ?? [];
    return { holders, waiterCount };
  };
  const heldPermits = () => findSemaphore().holders.reduce((sum, [, , , permits]) => sum + permits, 0);

  it('grants permits up to the limit, and serves a waiter once permits are released', async () => {
    const { env, cluster, failure } = clients();
    const two = await env.result(cluster.semaphore('s').acquire(2));
    expect(two).to.include({ name: 's', permits: 2, state: 'held' });
    expect(await failure(cluster.semaphore('s').acquire(2, { wait_ms: 0 }))).to.include({ code: 'WOULD_BLOCK' });
    const next = cluster.semaphore('s').acquire(2);
    await env.until(() => findSemaphore().waiterCount === 1);
    await env.result(two.release());
    const runInScope = async () => {
      await using permits = await next;
      expect(permits.permits).to.equal(2);
      expect(heldPermits()).to.equal(2);
    };
    await env.result(runInScope());
    expect(heldPermits()).to.equal(0);
  });

  it('uses a new owner for each acquisition, so that permits are released independently', async () => {
    const { env, cluster } = clients();
    const acquire = () => env.result(cluster.semaphore('s').acquire());
    const [one, two] = [await acquire(), await acquire()];
    await env.result(one.release());
    expect(heldPermits()).to.equal(1);
    expect(two.state).to.equal('held');
  });

  it('releases permits that were granted to a cancelled request', async () => {
    const { env, fake, cluster, failure } = clients();
    await env.result(cluster.lock('warm').acquire());
    fake.node('n1').dropsResponses = true;
    const controller = new AbortController();
    const call = failure(cluster.semaphore('s').acquire(1, { signal: controller.signal }));
    await env.until(() => heldPermits() === 1);
    controller.abort();
    expect(await call).to.include({ code: 'CANCELLED' });
    fake.node('n1').dropsResponses = false;
    fake.node('n1').resetConnections();
    await env.until(() => heldPermits() === 0);
  });

  it('marks permits as lost when the session ends', async () => {
    const { env, fake, cluster, failure } = clients();
    const permits = await env.result(cluster.semaphore('s').acquire());
    fake.expireSession(cluster.session.id);
    await env.until(() => permits.state === 'lost');
    expect(permits.signal.aborted).to.equal(true);
    expect(await failure(permits.release())).to.include({ code: 'LOCK_LOST' });
  });
});
