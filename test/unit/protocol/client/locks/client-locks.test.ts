/** Tests client locks: mutual exclusion, cancelled requests, and release. */
import { expect } from 'chai';
import { beforeEach, describe, it } from 'mocha';
import type { Lock } from '../../../../../protocol/client/index.js';
import { DirectSession } from '../../../../support/client/direct-session.js';
import { useLockClients } from '../../../../support/client/lock-clients.js';

describe('client locks', () => {
  const clients = useLockClients();

  describe('lock acquisition', () => {
    it('returns a lock with its token, mode and fence', async () => {
      const { env, service, cluster } = clients();
      const lock = await env.result(cluster.lock('k').acquire());
      expect(lock).to.include({ name: 'k', mode: 'x', state: 'held', fence: `k:${lock.token}` });
      expect(lock.token).to.equal(service.token('k'));
      expect(lock.signal.aborted).to.equal(false);
    });

    it('uses a new owner for each call, so that two calls in one process exclude each other', async () => {
      const { env, fake, cluster, failure } = clients();
      await env.result(cluster.lock('k').acquire());
      expect(await failure(cluster.lock('k').acquire({ wait_ms: 0 }))).to.include({ code: 'WOULD_BLOCK' });
      const owners = fake.groups.c.argumentsOf('lock.acquire').map(([owner]) => owner);
      expect(new Set(owners).size).to.equal(owners.length);
    });

    it('waits for `wait_ms` in addition to the call timeout, and then fails with LOCK_TIMEOUT', async () => {
      const { env, cluster, otherClient, failure } = clients();
      const lock = await env.result(cluster.lock('k').acquire());
      const before = env.scheduler.now();
      expect(await failure(otherClient.lock('k').acquire({ wait_ms: 7000, timeout_ms: 500 }))).to.include({
        code: 'LOCK_TIMEOUT',
      });
      expect(env.scheduler.now() - before).to.be.within(7000, 7100);
      const next = otherClient.lock('k').acquire({ wait_ms: 7000, timeout_ms: 500 });
      await env.pass(6000);
      await env.result(lock.release());
      expect((await env.result(next)).token).to.be.above(lock.token);
    });

    it('names the limit if a list has too many locks, and the option if a note is invalid', async () => {
      const { cluster, failure } = clients();
      const names = Array.from({ length: 65 }, (_, i) => `k${i}`);
      expect((await failure(cluster.withLock(names, () => {}))).message).to.include('at most 64 locks, got 65');
      for (const note of [5 as never, 'x'.repeat(256)])
        expect((await failure(cluster.lock('k').acquire({ note }))).message).to.include('`note` must be a string');
    });

    it('rejects invalid options without sending a request', async () => {
      const { service, cluster, otherClient, failure } = clients();
      const invalidOptions = [{ mode: 'y' as 'x' }, { wait_ms: -1 }, { hold_ms: 2 ** 32 }, { note: 'x'.repeat(256) }];
      for (const options of invalidOptions)
        expect(await failure(cluster.lock('k').acquire(options))).to.include({ code: 'INVALID', definite: true });
      const context = otherClient.lockContext();
      expect(await failure(cluster.lock('k').acquire({ context }))).to.include({ code: 'INVALID' });
      expect(service.operations).to.deep.equal([]);
    });
  });

  describe('a cancelled or timed-out lock request', () => {
    let controller: AbortController;

    beforeEach(() => {
      controller = new AbortController();
    });

    it('releases a lock that was granted before the cancellation', async () => {
      const { env, fake, service, cluster, otherClient, failure } = clients();
      await env.result(cluster.lock('warm').acquire());
      fake.node('n1').dropsResponses = true;
      const call = failure(cluster.lock('k').acquire({ signal: controller.signal }));
      await env.until(() => service.holdCount('k') === 1);
      controller.abort();
      expect(await call).to.include({ code: 'CANCELLED', definite: false });
      fake.node('n1').dropsResponses = false;
      fake.node('n1').resetConnections();
      await env.until(() => service.holdCount('k') === 0);
      expect(await env.result(otherClient.lock('k').acquire({ wait_ms: 0 }))).to.include({ state: 'held' });
    });

    it('releases a lock whose grant response did not arrive before the timeout', async () => {
      const { env, fake, service, cluster, failure } = clients();
      await env.result(cluster.lock('warm').acquire());
      fake.node('n1').dropsResponses = true;
      expect(await failure(cluster.lock('k').acquire({ wait_ms: 0, timeout_ms: 300 }))).to.include({ code: 'TIMEOUT' });
      expect(service.holdCount('k')).to.equal(1);
      fake.node('n1').dropsResponses = false;
      fake.node('n1').resetConnections();
      await env.until(() => service.holdCount('k') === 0);
    });

    it('leaves the wait queue if it is still waiting', async () => {
      const { env, service, cluster, otherClient, failure } = clients();
      const lock = await env.result(otherClient.lock('k').acquire());
      const call = failure(cluster.lock('k').acquire({ signal: controller.signal }));
      await env.until(() => service.waiterCount === 1);
      await env.pass(20);
      controller.abort();
      expect(await call).to.include({ code: 'CANCELLED' });
      await env.until(() => service.waiterCount === 0);
      await env.result(lock.release());
      expect(service.holdCount('k')).to.equal(0);
    });

    it('releases all locks of a multi-lock request that was granted just as it was cancelled', async () => {
      const { env, service, cluster, otherClient, failure } = clients();
      const lock = await env.result(otherClient.lock('b').acquire());
      const call = failure(cluster.lockContext().acquire(['a', 'b', 'c'], { signal: controller.signal }));
      await env.until(() => service.waiterCount === 1);
      await env.pass(20);
      const released = lock.release();
      await env.until(() => service.holdCount('a') === 1);
      controller.abort();
      expect(await call).to.include({ code: 'CANCELLED' });
      await env.result(released);
      await env.until(() => ['a', 'b', 'c'].every((name) => service.holdCount(name) === 0));
    });

    it('does not release a lock that the same owner already held', async () => {
      const { env, fake, service, cluster, failure } = clients();
      const context = cluster.lockContext();
      const [lock] = await env.result(context.acquire('k'));
      fake.node('n1').dropsResponses = true;
      const call = failure(context.acquire('k', { signal: controller.signal }));
      await env.until(() => service.holdCount('k') === 2);
      controller.abort();
      await call;
      fake.node('n1').dropsResponses = false;
      fake.node('n1').resetConnections();
      await env.until(() => service.holdCount('k') === 1);
      expect(context.held).to.deep.equal([lock]);
      expect(lock?.state).to.equal('held');
    });
  });

  describe('lock release', () => {
    let lock: Lock;

    beforeEach(async () => {
      const { env, cluster } = clients();
      lock = await env.result(cluster.lock('k').acquire());
    });

    it('grants the lock to the next waiter', async () => {
      const { env, service, otherClient } = clients();
      const next = otherClient.lock('k').acquire();
      await env.until(() => service.waiterCount === 1);
      await env.result(lock.release());
      expect(lock.state).to.equal('released');
      expect((await env.result(next)).state).to.equal('held');
      expect(lock.signal.aborted, 'a released lock is not lost').to.equal(false);
    });

    it('sends only one release for repeated calls', async () => {
      const { env, releaseCount } = clients();
      const all = [lock.release(), lock.release(), lock[Symbol.asyncDispose]()];
      await env.result(Promise.all(all));
      expect(releaseCount()).to.equal(1);
    });

    it('releases at the end of an `await using` scope, and tolerates an earlier release', async () => {
      const { env, service, cluster, releaseCount } = clients();
      const { token } = lock;
      await env.result(lock.release());
      const runInScope = async () => {
        await using held = await cluster.lock('k').acquire();
        await using early = await cluster.lock('early').acquire();
        await early.release();
        expect(held.token).to.be.at.least(token);
        expect(service.holdCount('k')).to.equal(1);
      };
      await env.result(runInScope());
      expect(service.holdCount('k')).to.equal(0);
      expect(releaseCount()).to.equal(3);
    });

    it('completes the release in the background after the call times out', async () => {
      const { env, fake, service, failure } = clients();
      fake.elect('c', '');
      await env.pass(20);
      const error = await failure(lock.release({ timeout_ms: 400 }));
      expect(error).to.include({ code: 'TIMEOUT', definite: false });
      expect(service.holdCount('k')).to.equal(1);
      fake.elect('c', 'n2');
      await env.until(() => service.holdCount('k') === 0);
    });

    it('releases the lock even if the signal is aborted before or during the call', async () => {
      const { env, service, cluster, failure } = clients();
      const controller = new AbortController();
      const call = failure(lock.release({ signal: controller.signal }));
      controller.abort();
      expect(await call).to.include({ code: 'CANCELLED', definite: false });
      await env.until(() => service.holdCount('k') === 0);
      const reacquired = await env.result(cluster.lock('k').acquire());
      await env.result(reacquired.release({ signal: controller.signal }));
      expect(service.holdCount('k')).to.equal(0);
    });

    it('retries after DEADLINE rejections, and releases only once despite a lost connection', async () => {
      const { env, fake, service, releaseCount } = clients();
      await env.pass(20);
      const leader = fake.node('n1');
      let rejectionsLeft = 3;
      leader.intercept = (message, connection) => {
        if (message.kind !== 'command' || rejectionsLeft === 0) return false;
        rejectionsLeft--;
        leader.fail(connection, message.correlation, 'DEADLINE');
        return true;
      };
      const call = lock.release();
      await env.until(() => rejectionsLeft === 0);
      leader.dropsResponses = true;
      await env.until(() => service.holdCount('k') === 0);
      leader.dropsResponses = false;
      leader.resetConnections();
      await env.result(call);
      expect(releaseCount()).to.equal(1);
    });

    it('keeps the lock held if the release is rejected, so that the caller can retry', async () => {
      const { env, fake, service, failure } = clients();
      new DirectSession(fake).run(fake.groups.c, 'lock.find', ['guard'], { fence: 'guard:9' });
      expect(await failure(lock.release({ fence: 'guard:8' }))).to.include({ code: 'FENCED' });
      expect(lock.state).to.equal('held');
      await env.result(lock.release());
      expect(service.holdCount('k')).to.equal(0);
    });

    it('fails with LOCK_LOST if the cluster no longer has the lock', async () => {
      const { revokeUnnoticed, failure } = clients();
      await revokeUnnoticed('k');
      expect(await failure(lock.release())).to.include({ code: 'LOCK_LOST', definite: true });
      expect(lock.state).to.equal('lost');
      expect(lock.signal.aborted).to.equal(true);
    });
  });
});
