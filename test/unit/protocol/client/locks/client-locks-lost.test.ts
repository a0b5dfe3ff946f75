/**
 * Tests lock loss: the client reports it in time, from its own clock if necessary, and releases lost locks if the
 * session survives.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import {
  type Cluster,
  type ConcordError,
  type ConnectOptions,
  connect,
  type Lock,
  type LockEvent,
} from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { LockState } from '../../../../support/client/lock-state.js';

const TTL_MS = 10_000;
/** How long a holder can rely on one keepalive: the session TTL minus the allowed clock drift. */
const LEASE_MS = (TTL_MS * 0.95) / 1.05;

describe('client lock loss', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let service: LockState;
  let cluster: Cluster;
  let lock: Lock;

  const connectClient = (options: Partial<ConnectOptions> = {}) =>
    env.result(connect({ nodes: fake.addresses, env, ttl_ms: TTL_MS, ...options }));
  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);
  const LOCK_LOST_ERROR = { code: 'LOCK_LOST', definite: true };

  beforeEach(async () => {
    env = new FakeEnv(29);
    fake = new FakeCluster(env);
    service = new LockState(fake.groups.c);
    cluster = await connectClient();
    lock = await env.result(cluster.lock('k').acquire());
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('reports the loss no later than the earliest time at which the lease can expire', async () => {
    let aborted_ms = 0;
    lock.signal.addEventListener('abort', () => {
      aborted_ms = env.scheduler.now();
    });
    await env.pass(7000);
    fake.elect('c', '');
    const leaderLost_ms = env.scheduler.now();
    await env.until(() => aborted_ms > 0);
    expect(aborted_ms - leaderLost_ms).to.be.within(LEASE_MS - TTL_MS / 3 - 1, LEASE_MS + 1);
    expect(lock.state).to.equal('lost');
    expect(lock.signal.reason).to.include(LOCK_LOST_ERROR);
    expect(() => lock.signal.throwIfAborted()).to.throw('lock k is lost');
  });

  it('fails every later call on a lost lock without contacting a node', async () => {
    fake.elect('c', '');
    await env.until(() => lock.state === 'lost');
    const before = env.scheduler.now();
    expect(await errorOf(lock.release())).to.include(LOCK_LOST_ERROR);
    expect(await errorOf(lock.convert('s'))).to.include(LOCK_LOST_ERROR);
    expect(await errorOf(Promise.resolve(lock[Symbol.asyncDispose]()))).to.include(LOCK_LOST_ERROR);
    expect(env.scheduler.now()).to.equal(before);
  });

  it('still runs queue commands while the session is suspended', async () => {
    fake.elect('c', '');
    await env.until(() => lock.state === 'lost');
    expect(await env.result(cluster.queue().enqueue('still'))).to.equal(1);
    expect(cluster.session.state).to.equal('suspended');
  });

  describe('after the process was paused for longer than its lease', () => {
    beforeEach(() => {
      env.pauseClient();
    });

    const resumeAfterLease = async () => {
      await env.pass(2 * TTL_MS);
      env.resumeClient();
    };

    it('marks the lock as lost on first access, even before any timer has run', async () => {
      await resumeAfterLease();
      expect(lock.state).to.equal('lost');
      expect(lock.signal.aborted).to.equal(true);
    });

    it('aborts the lock signal on first access, even if the signal was obtained before the pause', async () => {
      const { signal } = lock;
      let wasAborted = false;
      signal.addEventListener('abort', () => {
        wasAborted = true;
      });
      await resumeAfterLease();
      expect(() => signal.throwIfAborted()).to.throw('lock k is lost');
      expect(signal.aborted).to.equal(true);
      expect(wasAborted).to.equal(true);
    });

    it('fails with LOCK_LOST if the first call after the pause is a release', async () => {
      await resumeAfterLease();
      expect(await errorOf(lock.release())).to.include(LOCK_LOST_ERROR);
    });

    it('notifies abort listeners as soon as the first timer runs', async () => {
      let wasAborted = false;
      lock.signal.addEventListener('abort', () => {
        wasAborted = true;
      });
      await resumeAfterLease();
      const before = env.scheduler.now();
      await env.until(() => wasAborted);
      expect(env.scheduler.now()).to.equal(before);
    });

    it('releases the lost lock before acquiring a new lock, if the session has survived', async () => {
      await resumeAfterLease();
      await env.result(cluster.lock('next').acquire());
      expect(service.operations).to.deep.equal(['lock.acquire k', 'lock.release k', 'lock.acquire next']);
    });

    it('keeps the lock if the pause turns out to be shorter than the lease', async () => {
      await env.pass(TTL_MS / 2);
      env.resumeClient();
      expect(lock.state).to.equal('held');
      await env.pass(100);
      expect(lock.signal.aborted).to.equal(false);
    });
  });

  describe('when contact is restored before the session expires', () => {
    it('sends one release per acquisition of each lost lock, before any later request', async () => {
      const context = cluster.lockContext();
      await env.result(context.acquire(['a', 'b']));
      await env.result(context.acquire('a'));
      fake.elect('c', '');
      await env.until(() => lock.state === 'lost');
      expect(context.held).to.deep.equal([]);
      const next = context.acquire(['a', 'k'], { timeout_ms: 60_000 });
      await env.pass(1000);
      fake.elect('c', 'n2');
      const [a, k] = await env.result(next);
      const tail = service.operations.slice(-5);
      expect(tail.slice(0, 4).sort()).to.deep.equal(
        ['lock.release k', 'lock.release a', 'lock.release b', 'lock.release a'].sort(),
      );
      expect(tail[4]).to.equal('lock.acquire a,k');
      expect([a?.state, k?.state]).to.deep.equal(['held', 'held']);
      expect([service.holdCount('a'), service.holdCount('b'), service.holdCount('k')]).to.deep.equal([1, 0, 1]);
    });

    it('keeps a lost lock in the lost state', async () => {
      fake.elect('c', '');
      await env.until(() => lock.state === 'lost');
      fake.elect('c', 'n2');
      await env.until(() => cluster.session.state === 'open');
      expect(lock.state).to.equal('lost');
      await env.until(() => service.holdCount('k') === 0);
    });
  });

  describe('a grant that arrives while the session is suspended', () => {
    let call: Promise<Lock>;
    let controller: AbortController;

    /** Drops keepalives but not commands, and requests a lock. Returns a function that restores keepalives. */
    const suspendSessionAndAcquire = async (timeout_ms = 60_000) => {
      controller = new AbortController();
      const { intercept } = fake.node('n1');
      fake.node('n1').intercept = (message) => message.kind === 'keepalive';
      await env.until(() => lock.state === 'lost');
      call = cluster.lock('n').acquire({ timeout_ms, wait_ms: 0, signal: controller.signal });
      await env.until(() => service.holdCount('n') === 1);
      await env.pass(100);
      return () => {
        fake.node('n1').intercept = intercept;
      };
    };

    it('returns the lock once the session lease is confirmed', async () => {
      let held: Lock | undefined;
      const restoreKeepalives = await suspendSessionAndAcquire();
      call.then(
        (lock) => {
          held = lock;
        },
        () => {},
      );
      await env.pass(1000);
      expect(held).to.equal(undefined);
      restoreKeepalives();
      const granted = await env.result(call);
      expect(granted.state).to.equal('held');
      expect(cluster.session.state).to.equal('open');
    });

    it('releases the lock if the call times out before the session lease is confirmed', async () => {
      const restoreKeepalives = await suspendSessionAndAcquire(1000);
      expect(await errorOf(call)).to.include({ code: 'LOCK_LOST' });
      await env.until(() => service.holdCount('n') === 0);
      restoreKeepalives();
    });

    it('releases the lock if the caller cancels the call', async () => {
      const restoreKeepalives = await suspendSessionAndAcquire();
      controller.abort();
      expect(await errorOf(call)).to.include({ code: 'CANCELLED' });
      await env.until(() => service.holdCount('n') === 0);
      restoreKeepalives();
    });
  });

  describe('when the session has ended', () => {
    it('marks locks as lost as soon as it learns of the expiry, and opens a new session for the next command', async () => {
      const { id } = cluster.session;
      fake.expireSession(id);
      await env.until(() => lock.state === 'lost', TTL_MS / 3 + 100);
      const next = await env.result(cluster.lock('k').acquire());
      expect(cluster.session.id).to.be.above(id);
      expect(next.state).to.equal('held');
      expect(lock.state).to.equal('lost');
      expect(service.operations.filter((item) => item.startsWith('lock.release'))).to.deep.equal([]);
    });

    it('fails waiting lock requests with SESSION_EXPIRED', async () => {
      const other = await connectClient();
      await env.result(other.lock('w').acquire());
      const call = errorOf(cluster.lock('w').acquire());
      await env.until(() => service.waiterCount >= 1);
      await env.pass(20);
      fake.expireSession(cluster.session.id);
      expect(await call).to.include({ code: 'SESSION_EXPIRED' });
      await env.result(other.close());
    });

    it('completes a release in flight successfully', async () => {
      fake.commitsBlocked = true;
      const call = lock.release();
      await env.pass(10);
      fake.expireSession(cluster.session.id);
      fake.commitsBlocked = false;
      fake.commit();
      await env.result(call);
      expect(lock.state).to.equal('released');
    });
  });

  it('marks locks as lost when the client is closed', async () => {
    const { signal } = lock;
    const waiting = errorOf(cluster.lock('k').acquire());
    const closed = cluster.close();
    expect(lock.state).to.equal('lost');
    expect(await waiting).to.include({ code: 'CLOSED' });
    await env.result(closed);
    expect(signal.aborted).to.equal(true);
    expect(service.holdCount('k')).to.equal(0);
    expect(await errorOf(lock.release())).to.include(LOCK_LOST_ERROR);
  });

  it('rejects `withLock` with LOCK_LOST after the callback ends, with the callback error as the cause', async () => {
    fake.elect('c', '');
    const callbackError = new Error('mine');
    let ended = false;
    const waitForAbort = (signal: AbortSignal) =>
      new Promise<void>((resolve) => {
        signal.addEventListener('abort', () => env.scheduler.after(500, resolve));
      });
    const call = cluster.withLock('w', async (held) => {
      await waitForAbort(held.signal);
      ended = true;
      throw callbackError;
    });
    fake.elect('c', 'n1');
    await env.until(() => service.holdCount('w') === 1);
    await env.pass(100);
    fake.elect('c', '');
    const error = await errorOf(call);
    expect(error).to.include({ code: 'LOCK_LOST' });
    expect(error.cause).to.equal(callbackError);
    expect(ended).to.equal(true);
  });

  it('notifies listeners once per lost lock, even if it was acquired several times', async () => {
    const events: LockEvent[] = [];
    cluster.onLockNews((item) => events.push(item));
    const context = cluster.lockContext();
    await env.result(context.acquire('a'));
    await env.result(context.acquire('a'));
    fake.elect('c', '');
    await env.until(() => lock.state === 'lost');
    await env.pass(10);
    expect(events.map(({ kind, lock }) => [kind, lock])).to.deep.equal([
      ['lost', 'k'],
      ['lost', 'a'],
    ]);
    expect(events[1]?.owner).to.equal(context.owner);
  });
});
