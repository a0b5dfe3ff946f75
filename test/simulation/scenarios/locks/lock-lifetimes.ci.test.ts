/** Tests how long a client's locks last when it closes, when its event loop is blocked, and with a minimum hold. */
import { expect } from 'chai';
import { Latch } from '../../../../protocol/client/session/latch.js';
import type { Cluster, ConnectOptions, LockList } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { captureWarnings } from '../../../support/client/warnings.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const TTL_MS = 8000;

describe('the lifetime of a lock', () => {
  let cluster: SimulatedCluster;
  let holder: Cluster;
  let other: Cluster;
  let name: string;
  let clients: Cluster[] = [];
  let count = 0;

  async function connect(options: Partial<ConnectOptions> = {}): Promise<Cluster> {
    const client = await cluster.result(cluster.client(`client${++count}`, { ttl_ms: TTL_MS, ...options }));
    clients.push(client);
    return client;
  }

  before(async () => {
    cluster = await startCluster();
  });

  beforeEach(async () => {
    clients = [];
    [holder, other] = [await connect(), await connect()];
    name = `lock${count}`;
  });

  afterEach(() => cluster.result(Promise.all(clients.map((client) => client.close()))));

  const until = (condition: () => boolean) => cluster.until(condition, STEP_TIMEOUT_MS);
  const codeOf = (call: Promise<unknown>) => call.then(() => 'ok').catch((error: ConcordError) => error.code);
  const appliedIndex = () => cluster.replica(leaderOf(cluster, 'c'), 'c')?.applied ?? 0;

  async function isFree(lockName = name): Promise<boolean> {
    const lock = await cluster.result(other.lock(lockName).tryAcquire());
    if (lock !== undefined) await cluster.result(lock.release());
    return lock !== undefined;
  }

  const hasSession = () => cluster.node(leaderOf(cluster, 'c')).groups.sessions.isOpen(holder.session.id);

  /** Starts a function under the locks. `finish` ends it, and returns the code with which `withLock` ends. */
  async function enter(names: string | LockList = name, options: Parameters<Cluster['withLock']>[2] = {}) {
    const [entered, mayEnd] = [new Latch(), new Latch()];
    let signal = AbortSignal.abort();
    const call = holder.withLock(
      names,
      (lock) => {
        signal = lock.signal;
        entered.resolve();
        return mayEnd.promise;
      },
      options,
    );
    const code = codeOf(call);
    await cluster.result(entered.promise);
    const finish = () => {
      mayEnd.resolve();
      return cluster.result(code);
    };
    return { signal, finish };
  }

  /** Blocks the client's event loop for `ms`, and returns what `read` sees before any timer fires or input is read. */
  async function afterBlock<T>(client: Cluster, ms: number, read: () => T | Promise<T>): Promise<T> {
    const process = cluster.processOf(client.clientId);
    process.blockEventLoop();
    try {
      await cluster.advance(ms);
      return await read();
    } finally {
      process.resume();
    }
  }

  describe('close()', () => {
    it('keeps the locks of a running function until it ends', async () => {
      const { signal, finish } = await enter([name, `${name}b`]);
      await cluster.result(holder.close());
      expect([signal.aborted, await isFree(), await isFree(`${name}b`)]).to.deep.equal([true, false, false]);
      expect(await finish()).to.equal('LOCK_LOST');
      expect([await isFree(), await isFree(`${name}b`), hasSession()]).to.deep.equal([true, true, false]);
    });

    it('releases handles, permits, messages and ephemeral keys while a function still runs', async () => {
      await enter();
      await cluster.result(holder.lock(`${name}b`).acquire());
      await cluster.result(holder.election(`${name}c`).campaign(1));
      await cluster.result(holder.semaphore(name).setLimit(1));
      await cluster.result(holder.semaphore(name).acquire());
      await cluster.result(holder.cache().set(name, 1, { ephemeral: true }));
      await cluster.result(holder.queue(name).produce('job'));
      await cluster.result(holder.queue(name).consume());
      await cluster.result(holder.close());
      expect([await isFree(), await isFree(`${name}b`), await isFree(`${name}c`)]).to.deep.equal([false, true, true]);
      await cluster.result(other.semaphore(name).acquire(1, { wait_ms: 0 }));
      expect(await cluster.result(other.cache().get(name))).to.equal(undefined);
      expect((await cluster.result(other.queue(name).dequeue()))?.body).to.equal('job');
    });

    it('frees the lock of a handle after its lock delay while a function still runs', async () => {
      await enter();
      await cluster.result(holder.lock(`${name}b`).acquire({ delay_ms: 5000 }));
      await cluster.result(holder.close());
      expect(await isFree(`${name}b`)).to.equal(false);
      await cluster.advance(5000);
      expect([await isFree(), await isFree(`${name}b`)]).to.deep.equal([false, true]);
    });

    it('ends watches and load leases while a function still runs', async () => {
      const usage = () => {
        const used = holder.groups.map((group) =>
          cluster.replica(leaderOf(cluster, group), group)?.machine.resourceUsage(),
        );
        return (['cache_watches', 'cache_loads'] as const).map((key) => used.some((usage) => usage?.[key]?.held));
      };
      await enter();
      void codeOf(holder.cache().watch(name).next());
      void codeOf(holder.cache().getOrSet(`${name}b`, () => new Latch().promise));
      await until(() => usage().every(Boolean));
      await cluster.result(holder.close());
      expect(usage()).to.deep.equal([false, false]);
    });

    it('keeps the lock for many TTLs, across a failover and a blocked event loop, until the process dies', async () => {
      await enter();
      await cluster.result(holder.close());
      await cluster.advance(3 * TTL_MS);
      const leader = leaderOf(cluster, 'c');
      cluster.kill(leader);
      await cluster.advance(3 * TTL_MS);
      cluster.start(leader);
      expect(await afterBlock(holder, 3 * TTL_MS, isFree)).to.equal(false);
      cluster.killClient(holder.clientId);
      await cluster.advance(1.2 * TTL_MS);
      expect(await isFree()).to.equal(true);
    });

    it('releases the lock of each function when that function ends', async () => {
      const [first, second] = [await enter(), await enter(`${name}b`)];
      await cluster.result(holder.close());
      await first.finish();
      expect([await isFree(), await isFree(`${name}b`), hasSession()]).to.deep.equal([true, false, true]);
      await second.finish();
      expect([await isFree(`${name}b`), hasSession()]).to.deep.equal([true, false]);
    });

    it('reports the client as closed, and refuses calls, while a function still runs', async () => {
      await enter();
      await cluster.result(holder.close());
      await cluster.advance(TTL_MS);
      const calls = [holder.lock(`${name}b`).acquire(), holder.cache().get(name), holder.queue(name).produce(1)];
      expect([holder.connection.state, ...(await cluster.result(Promise.all(calls.map(codeOf))))]).to.deep.equal([
        'closed',
        ...calls.map(() => 'CLOSED'),
      ]);
    });

    it('fails the calls in flight in an outage, and keeps the lock of the function beyond it', async () => {
      const { finish } = await enter();
      const nodes = cluster.groupMembers('c');
      for (const node of nodes) cluster.pause(node);
      const call = codeOf(holder.queue(name).produce(1, { timeout_ms: 600_000 }));
      await cluster.result(holder.close());
      expect(await Promise.race([call, 'pending'])).to.equal('CLOSED');
      for (const node of nodes) cluster.resume(node);
      await cluster.advance(2 * TTL_MS);
      expect([await isFree(), await finish(), await isFree()]).to.deep.equal([false, 'LOCK_LOST', true]);
    });

    it('resolves inside the function, which still has the lock', async () => {
      const closed = new Latch();
      const call = holder.withLock(name, () =>
        holder
          .close()
          .then(closed.resolve)
          .then(() => new Latch().promise),
      );
      await cluster.result(Promise.race([closed.promise, call]));
      expect(await isFree()).to.equal(false);
    });

    it('has released the lock of a function that ends soon, so that the process can exit', async () => {
      const { finish } = await enter();
      const exited = holder.close().then(() => cluster.killClient(holder.clientId));
      await cluster.advance(1000);
      await Promise.all([finish(), exited]);
      expect(await isFree()).to.equal(true);
    });

    it('keeps the lock of a function whose nested call fails', async () => {
      const context = holder.lockContext();
      await enter(name, { context });
      await cluster.result(holder.close());
      const code = await cluster.result(codeOf(holder.withLock(name, () => {}, { context })));
      expect([code, await isFree()]).to.deep.equal(['LOCK_LOST', false]);
    });

    it('keeps a reentered lock until the outer function ends', async () => {
      const context = holder.lockContext();
      const [outer, inner] = [await enter(name, { context }), await enter(name, { context })];
      await cluster.result(holder.close());
      await inner.finish();
      expect(await isFree()).to.equal(false);
      await outer.finish();
      expect(await isFree()).to.equal(true);
    });

    it('cancels the wait of a running function for another lock', async () => {
      const context = holder.lockContext();
      await enter(name, { context });
      const busy = await cluster.result(other.lock(`${name}b`).acquire());
      const waiting = codeOf(context.acquire(`${name}b`));
      await cluster.advance(100);
      await cluster.result(holder.close());
      await cluster.result(busy.release());
      expect([await waiting, await isFree(), await isFree(`${name}b`)]).to.deep.equal(['CLOSED', false, true]);
    });

    it('keeps the minimum hold of a running function', async () => {
      const { finish } = await enter(name, { min_hold_ms: 60_000 });
      await cluster.result(holder.close());
      await finish();
      await cluster.advance(55_000);
      expect(await isFree()).to.equal(false);
      await cluster.advance(5000);
      expect(await isFree()).to.equal(true);
    });

    it('does not extend hold_ms', async () => {
      await enter(name, { hold_ms: 3000 });
      void holder.close();
      await cluster.advance(3100);
      expect(await isFree()).to.equal(true);
    });

    it('keeps a lock in the grace period of its revocation, and releases the other locks', async () => {
      const { finish } = await enter();
      await cluster.result(holder.lock(`${name}b`).acquire());
      await cluster.result(other.command('lock.revoke', [name, 60_000]));
      await cluster.advance(100);
      await cluster.result(holder.close());
      expect([await isFree(), await isFree(`${name}b`)]).to.deep.equal([false, true]);
      await finish();
      expect(await isFree()).to.equal(true);
    });

    it('keeps the leadership of run() until its function ends', async () => {
      const mayEnd = new Latch();
      let signal: AbortSignal | undefined;
      const run = holder.election(name).run('first', (leadership) => {
        signal = leadership.signal;
        return mayEnd.promise;
      });
      await until(() => signal !== undefined);
      const leader = await cluster.result(other.election(name).leader());
      await cluster.result(holder.close());
      expect(signal?.aborted).to.equal(true);
      expect(await cluster.result(other.election(name).leader())).to.include({ value: 'first', token: leader?.token });
      mayEnd.resolve();
      await cluster.result(run);
      expect(await isFree()).to.equal(true);
    });

    it('does not take back a leadership that was revoked just before', async () => {
      const entered = new Latch();
      void holder.election(name).run('first', () => {
        entered.resolve();
        return new Latch().promise;
      });
      await cluster.result(entered.promise);
      await afterBlock(holder, 0, async () => {
        await cluster.result(other.command('lock.revoke', [name, 0]));
        void holder.close();
      });
      await cluster.result(holder.close());
      expect(await isFree()).to.equal(true);
    });
  });

  describe('an outage that the session survives', () => {
    async function stopAllNodes(): Promise<void> {
      const nodes = cluster.groupMembers('c');
      for (const node of nodes) cluster.kill(node);
      await cluster.advance(2 * TTL_MS);
      for (const node of nodes) cluster.start(node);
      await until(() => holder.session.state === 'open');
      await cluster.advance(1000);
    }

    it('aborts the signal of a function, and releases its lock only when it ends', async () => {
      const { signal, finish } = await enter();
      await cluster.result(holder.lock(`${name}b`).acquire());
      await stopAllNodes();
      expect([signal.aborted, await isFree(), await isFree(`${name}b`)]).to.deep.equal([true, false, true]);
      expect(await finish()).to.equal('LOCK_LOST');
      await cluster.advance(100);
      expect(await isFree()).to.equal(true);
    });

    it('releases a handle after its lock delay, or when the application releases it', async () => {
      await cluster.result(holder.lock(name).acquire({ delay_ms: 5 * TTL_MS }));
      const second = await cluster.result(holder.lock(`${name}b`).acquire({ delay_ms: 5 * TTL_MS }));
      await stopAllNodes();
      expect(await cluster.result(codeOf(second.release()))).to.equal('LOCK_LOST');
      await cluster.advance(100);
      expect([await isFree(), await isFree(`${name}b`)]).to.deep.equal([false, true]);
      await cluster.advance(5 * TTL_MS);
      expect(await isFree()).to.equal(true);
    });

    it('does not let the lock delay of a lost handle release a lock that its owner has acquired again', async () => {
      const context = holder.lockContext();
      await cluster.result(context.acquire(name, { delay_ms: 3 * TTL_MS }));
      await stopAllNodes();
      const again = await enter(name, { context });
      expect([await again.finish(), await isFree()]).to.deep.equal(['ok', true]);
      await enter(name, { context });
      await cluster.advance(3 * TTL_MS);
      expect(await isFree()).to.equal(false);
    });

    it('fails a nested call of the function, which keeps its lock', async () => {
      const context = holder.lockContext();
      await enter(name, { context });
      await stopAllNodes();
      const code = await cluster.result(codeOf(holder.withLock(name, () => {}, { context })));
      expect([code, await isFree()]).to.deep.equal(['LOCK_LOST', false]);
    });
  });

  describe('a blocked event loop', () => {
    it('keeps its lock for max_blocked_ms', async () => {
      const limited = await connect({ ttl_ms: 1000, max_blocked_ms: 5000 });
      const { signal } = await cluster.result(limited.lock(name).acquire());
      await cluster.advance(10_000);
      expect(await afterBlock(limited, 5000, async () => [signal.aborted, await isFree()])).to.deep.equal([
        false,
        false,
      ]);
    });

    it('loses its locks, permits and leaderships after max_blocked_ms and the TTL', async () => {
      const limited = await connect({ ttl_ms: 1000, max_blocked_ms: 5000 });
      await cluster.result(limited.semaphore(name).setLimit(1));
      const holds = [
        limited.lock(name).acquire(),
        limited.semaphore(name).acquire(),
        limited.election(`${name}b`).campaign(1),
      ];
      const signals = (await cluster.result(Promise.all(holds))).map(({ signal }) => signal);
      const read = async () => [...signals.map(({ aborted }) => aborted), await isFree()];
      expect(await afterBlock(limited, 6500, read)).to.deep.equal([true, true, true, true]);
    });

    it('cannot be limited to an invalid max_blocked_ms', async () => {
      for (const max_blocked_ms of [-1, Number.NaN, '5000' as never])
        expect(await codeOf(connect({ max_blocked_ms }))).to.equal('INVALID');
    });

    it('sees that hold_ms has expired', async () => {
      const lock = await cluster.result(holder.lock(name).acquire({ hold_ms: 1000 }));
      const { signal } = lock;
      expect(await afterBlock(holder, 950, () => signal.aborted)).to.equal(false);
      expect(await afterBlock(holder, 100, () => [signal.aborted, lock.state])).to.deep.equal([true, 'lost']);
    });

    it('counts hold_ms from the grant, and not from the start of the wait', async () => {
      const first = await cluster.result(other.lock(name).acquire());
      const waiting = holder.lock(name).acquire({ hold_ms: 1000 });
      await cluster.advance(5000);
      await cluster.result(first.release());
      const { signal } = await cluster.result(waiting);
      expect(await afterBlock(holder, 900, () => signal.aborted)).to.equal(false);
    });

    it('sees that hold_ms has expired while the grant was unread', async () => {
      const first = await cluster.result(other.lock(name).acquire());
      const state = holder
        .lock(name)
        .acquire({ hold_ms: 1000 })
        .then((lock) => lock.state);
      await cluster.advance(500);
      void first.release();
      await afterBlock(holder, 2000, () => {});
      expect(await cluster.result(state)).to.equal('lost');
    });

    it('sees that the grace period of a revocation has ended', async () => {
      const { signal } = await cluster.result(holder.election(name).campaign(1));
      await cluster.result(other.command('lock.revoke', [name, 1000]));
      await cluster.advance(100);
      expect(await afterBlock(holder, 800, () => signal.aborted)).to.equal(false);
      expect(await afterBlock(holder, 200, () => signal.aborted)).to.equal(true);
    });
  });

  describe('withLock() with a list', () => {
    it('passes the first lock, whose context has all, and releases all', async () => {
      const names = [name, `${name}b`];
      const seen = holder.withLock(names, (lock) => [lock.name, lock.context.held.map((held) => held.name)]);
      expect(await cluster.result(seen)).to.deep.equal([name, names]);
      expect([await isFree(), await isFree(`${name}b`)]).to.deep.equal([true, true]);
    });

    it('aborts the signal if a later lock is lost, and keeps the first until the function ends', async () => {
      const { signal, finish } = await enter([name, `${name}b`]);
      let abortCount = 0;
      signal.addEventListener('abort', () => abortCount++);
      await cluster.result(other.command('lock.revoke', [`${name}b`, 0]));
      await cluster.advance(100);
      expect([abortCount, await isFree()]).to.deep.equal([1, false]);
      expect([await finish(), await isFree()]).to.deep.equal(['LOCK_LOST', true]);
    });

    it('sees the expiry of a later lock right after a blocked event loop', async () => {
      const { signal } = await enter([name, `${name}b`]);
      await cluster.result(other.command('lock.revoke', [`${name}b`, 1000]));
      await cluster.advance(100);
      expect(await afterBlock(holder, 1000, () => signal.aborted)).to.equal(true);
    });

    it('is the only call that accepts a list in place of a name', async () => {
      const list = [name, `${name}b`] as never;
      const [lock, election] = [holder.lock(list), holder.election(list)];
      const calls = [lock.acquire(), lock.tryAcquire(), lock.holders(), election.campaign(1), election.leader()];
      const codes = Promise.all([...calls, holder.semaphore(list).acquire()].map(codeOf));
      expect(new Set(await cluster.result(codes))).to.deep.equal(new Set(['INVALID']));
    });
  });

  describe('nested calls', () => {
    it('reenter the lock with its context, but not with the lock as their options', async () => {
      const codes = holder.withLock(name, async (lock) => [
        await codeOf(holder.withLock(name, () => {}, { context: lock.context })),
        await codeOf(holder.withLock(name, () => {}, Object.assign(lock, { wait_ms: 0 }))),
        await codeOf(other.withLock(name, () => {}, { context: lock.context })),
      ]);
      await captureWarnings(() => cluster.result(codes));
      expect(await codes).to.deep.equal(['ok', 'WOULD_BLOCK', 'INVALID']);
    });

    it('time out with the holder and a pointer to contexts, only if the client holds another lock', async () => {
      await cluster.result(other.lock(`${name}b`).acquire());
      const timeOut = () =>
        expectFailure(
          cluster,
          holder.withLock(`${name}b`, () => {}, { wait_ms: 10 }),
        );
      expect((await timeOut()).hint).not.to.include('context');
      await enter();
      const { code, message, hint } = await timeOut();
      expect(code).to.equal('LOCK_TIMEOUT');
      expect(message).to.include(other.clientId).and.include('lock.context');
      expect(hint).to.include('lock.context');
    });
  });

  describe('running once', () => {
    it('keeps the lock unavailable for min_hold_ms after its release and the end of the client', async () => {
      await cluster.result(holder.withLock(name, () => {}, { min_hold_ms: 5000 }));
      await cluster.result(holder.close());
      expect(await cluster.result(other.lock(name).tryAcquire({ wait_ms: 4000 }))).to.equal(undefined);
      await cluster.advance(1000);
      expect(await isFree()).to.equal(true);
    });

    it('drops the minimum hold of a grant that a cancellation or close() has overtaken', async () => {
      await cluster.result(holder.withLock(name, () => {}));
      const cancel = new AbortController();
      for (const abandon of [() => cancel.abort(), () => void holder.close()]) {
        const index = appliedIndex();
        const signal = cancel.signal.aborted ? undefined : cancel.signal;
        const code = codeOf(holder.lock(name).acquire({ min_hold_ms: 60_000, ...(signal && { signal }) }));
        await until(() => appliedIndex() > index);
        abandon();
        await cluster.advance(500);
        expect([(await code) === 'ok', await isFree()]).to.deep.equal([false, true]);
      }
    });

    it('lists the holders without a session or a log entry', async () => {
      expect(await cluster.result(other.lock(name).holders())).to.deep.equal([]);
      const { token, context } = await cluster.result(holder.lock(name).acquire({ note: 'billing' }));
      await cluster.advance(1000);
      const index = appliedIndex();
      const [found] = await cluster.result(other.lock(name).holders());
      const { clientId, session } = holder;
      expect(found).to.include({
        clientId,
        session: session.id,
        owner: context.owner,
        mode: 'x',
        token,
        note: 'billing',
      });
      expect(found).to.include(cluster.processIdentityOf(clientId));
      expect(found?.held_ms).to.be.at.least(900);
      expect([appliedIndex(), other.session.id]).to.deep.equal([index, 0]);
    });
  });

  it('is limited by wait_ms, which every waiting call advises for `timeout`', async () => {
    const lock = await cluster.result(holder.lock(name).acquire());
    const options = { timeout: 1000 } as never;
    for (const call of [
      () => holder.withLock(name, () => {}, options),
      () => holder.lock(name).acquire(options),
      () => holder.lock(name).tryAcquire(options),
      () => lock.context.acquire(name, options),
      () => lock.convert('s', options),
      () => holder.semaphore(name).acquire(1, options),
      () => holder.election(name).campaign(1, options),
    ])
      expect((await expectFailure(cluster, call())).message).to.include('use wait_ms');
  });
});
