/** Tests the locks of one owner: reentrant acquisition, acquiring several locks together, upgrades and downgrades. */
import { expect } from 'chai';
import { beforeEach, describe, it } from 'mocha';
import type { Lock } from '../../../../../protocol/client/index.js';
import { LOCK_MODES } from '../../../../../protocol/schema/services/locks.js';
import { useLockClients } from '../../../../support/client/lock-clients.js';

describe('client locks of one owner', () => {
  const clients = useLockClients();

  describe('lock contexts', () => {
    it('re-acquires a lock that it holds, and keeps the lock until the last handle is released', async () => {
      const { env, service, cluster } = clients();
      const context = cluster.lockContext();
      const [first] = await env.result(context.acquire('k'));
      const second = await env.result(cluster.lock('k').acquire({ context }));
      expect(second.token).to.equal(first?.token);
      expect(context.held).to.deep.equal([first, second]);
      await env.result(second.release());
      expect(first?.state).to.equal('held');
      expect(service.holdCount('k')).to.equal(1);
      await env.result(Promise.all(context.held.map((lock) => lock.release())));
      expect(service.holdCount('k')).to.equal(0);
      expect(context.held).to.deep.equal([]);
    });

    it('acquires several locks together, each in its own mode, and returns them in request order', async () => {
      const { env, cluster } = clients();
      const context = cluster.lockContext();
      const locks = await env.result(context.acquire(['b', ['a', 's'], 'c'], { mode: 'u' }));
      expect(locks.map(({ name, mode }) => [name, mode])).to.deep.equal([
        ['b', 'u'],
        ['a', 's'],
        ['c', 'u'],
      ]);
    });

    it('excludes other contexts of the same process', async () => {
      const { env, cluster, failure } = clients();
      await env.result(cluster.lockContext().acquire('k'));
      expect(await failure(cluster.lockContext().acquire('k', { wait_ms: 0 }))).to.include({ code: 'WOULD_BLOCK' });
    });

    it('reuses its start index (`birth`) in retries after a deadlock, until it has released all locks', async () => {
      const { env, fake, service, cluster, otherClient, failure } = clients();
      // The rival is the older owner, so the cluster resolves the deadlock by failing the request of `context`.
      const rival = otherClient.lockContext();
      await env.result(rival.acquire('b'));
      const context = cluster.lockContext();
      const [a] = await env.result(context.acquire('a'));
      const rivalRequest = rival.acquire('a');
      await env.until(() => service.waiterCount === 1);
      const deadlock = await failure(context.acquire('b'));
      expect(deadlock).to.include({ code: 'DEADLOCK' });
      const { birth } = deadlock.details;
      expect(birth).to.be.above(0);
      if (a !== undefined) await env.result(a.release());
      await env.result(rivalRequest);
      expect(await failure(context.acquire('a', { wait_ms: 100 }))).to.include({ code: 'LOCK_TIMEOUT' });
      await env.result(Promise.all(rival.held.map((lock) => lock.release())));
      const [reacquired] = await env.result(context.acquire('a'));
      await env.result(cluster.lock('z').acquire());
      if (reacquired !== undefined) await env.result(reacquired.release());
      await env.result(context.acquire('a'));
      const births = fake.groups.c.argumentsOf('lock.acquire', cluster.session.id).map(([, , , , , sent]) => sent);
      expect(births).to.deep.equal([0, 0, birth, birth, 0, 0]);
    });
  });

  describe('lock conversion', () => {
    let lock: Lock;

    beforeEach(async () => {
      const { env, cluster } = clients();
      lock = await env.result(cluster.lock('k').acquire({ mode: 's' }));
    });

    it('changes the mode, and issues a new token when entering or leaving exclusive mode', async () => {
      const { env } = clients();
      const { token } = lock;
      await env.result(lock.convert('u'));
      expect(lock).to.include({ mode: 'u', token });
      await env.result(lock.convert('x'));
      expect(lock.mode).to.equal('x');
      expect(lock.token).to.be.above(token);
      const exclusiveToken = lock.token;
      await env.result(lock.convert('s'));
      expect(lock.token).to.be.above(exclusiveToken);
      expect(lock.fence).to.equal(`k:${lock.token}`);
    });

    it('reverts a cancelled upgrade that the cluster had already granted', async () => {
      const { env, fake, service, failure } = clients();
      fake.node('n1').dropsResponses = true;
      const controller = new AbortController();
      const call = failure(lock.convert('x', { signal: controller.signal }));
      await env.until(() => service.mode('k') === LOCK_MODES.x);
      controller.abort();
      expect(await call).to.include({ code: 'CANCELLED' });
      fake.node('n1').dropsResponses = false;
      fake.node('n1').resetConnections();
      await env.until(() => service.mode('k') === LOCK_MODES.s);
      await env.pass(50);
      expect(lock).to.include({ mode: 's', state: 'held', token: service.token('k') });
    });

    it('applies a downgrade immediately, and completes it even after the call times out', async () => {
      const { env, fake, service, failure } = clients();
      await env.result(lock.convert('x'));
      fake.node('n1').dropsResponses = true;
      expect(await failure(lock.convert('s', { timeout_ms: 300 }))).to.include({ code: 'TIMEOUT' });
      expect(lock.mode).to.equal('s');
      fake.node('n1').dropsResponses = false;
      fake.node('n1').resetConnections();
      await env.pass(500);
      expect(lock).to.include({ mode: 's', token: service.token('k') });
    });

    it('fails with LOCK_LOST if the cluster no longer has the lock', async () => {
      const { revokeUnnoticed, failure } = clients();
      await revokeUnnoticed('k');
      expect(await failure(lock.convert('x'))).to.include({ code: 'LOCK_LOST' });
      expect(lock.state).to.equal('lost');
    });
  });
});
