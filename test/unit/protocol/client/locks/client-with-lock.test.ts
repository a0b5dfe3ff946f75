/** Tests `withLock`: the callback runs exclusively, and the lock is released however the callback ends. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import type { Lock } from '../../../../../protocol/client/index.js';
import { useLockClients } from '../../../../support/client/lock-clients.js';

describe('withLock', () => {
  const clients = useLockClients();

  it('never overlaps callbacks for the same lock, within one client or across clients', async () => {
    const { env, service, cluster, otherClient } = clients();
    let active = 0;
    let maxActive = 0;
    const callback = async (lock: Lock) => {
      active++;
      maxActive = Math.max(maxActive, active);
      await new Promise<void>((resolve) => {
        env.scheduler.after(1 + env.randomBelow(5), resolve);
      });
      active--;
      return lock.token;
    };
    const tokens = await env.result(
      Promise.all(Array.from({ length: 20 }, (_, i) => (i % 3 === 0 ? otherClient : cluster).withLock('k', callback))),
    );
    expect(maxActive).to.equal(1);
    expect(new Set(tokens).size).to.equal(20);
    expect(service.holdCount('k')).to.equal(0);
  });

  it('releases the lock and passes on the result or error of the callback', async () => {
    const { env, service, cluster } = clients();
    expect(await env.result(cluster.withLock('k', () => 42))).to.equal(42);
    const failed = cluster.withLock('k', () => {
      throw new RangeError('mine');
    });
    expect(await env.failure<RangeError>(failed)).to.be.instanceOf(RangeError);
    const early = cluster.withLock('k', async (lock) => {
      await lock.release();
      return 'early';
    });
    expect(await env.result(early)).to.equal('early');
    expect(service.holdCount('k')).to.equal(0);
  });

  it('resolves even if the release cannot be confirmed, because the lock was held throughout the callback', async () => {
    const { env, fake, service, cluster } = clients();
    const call = cluster.withLock('k', () => fake.elect('c', ''), { timeout_ms: 500 });
    await env.result(call);
    expect(service.holdCount('k')).to.equal(1);
    fake.elect('c', 'n3');
    await env.until(() => service.holdCount('k') === 0);
  });

  it('does not run the callback if the lock cannot be acquired', async () => {
    const { env, cluster, otherClient, failure } = clients();
    const lock = await env.result(otherClient.lock('k').acquire());
    let ran = false;
    const call = cluster.withLock(
      'k',
      () => {
        ran = true;
      },
      { wait_ms: 100 },
    );
    expect(await failure(call)).to.include({ code: 'LOCK_TIMEOUT' });
    expect(ran).to.equal(false);
    await env.result(lock.release());
  });
});
