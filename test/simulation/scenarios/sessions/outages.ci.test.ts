/** Tests the jobs and locks of a session that survives an outage of the whole cluster. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { expect } from 'chai';
import { Latch } from '../../../../protocol/client/session/latch.js';
import type { Cluster, Lock, Task, WorkOptions } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const TTL_MS = 8000;

describe('an outage that the session survives', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let name: string;
  let count = 0;

  before(async () => {
    cluster = await startCluster();
  });
  beforeEach(async () => {
    name = `outage${++count}`;
    client = await cluster.result(cluster.client(name, { ttl_ms: TTL_MS }));
  });
  afterEach(() => cluster.result(client.close()));

  async function stopClusterFor(ms: number): Promise<void> {
    const session = client.session.id;
    for (const id of cluster.ids) cluster.kill(id);
    await cluster.advance(ms);
    cluster.start(...cluster.ids);
    await cluster.until(() => client.session.state === 'open', STEP_TIMEOUT_MS);
    expect(client.session.id).to.equal(session);
  }

  /** Runs a job with one attempt, whose first delivery awaits `first` and obeys its signal. Returns how the job ends. */
  async function runJob(
    options: WorkOptions = {},
    first = (signal: AbortSignal): Promise<unknown> => once(signal, 'abort'),
  ) {
    const [queue, started] = [client.queue(name), new Latch()];
    await cluster.result(queue.settings({ max_deliver: 1, keep_completed: 1 }));
    const { id } = await cluster.result(queue.produce(1));
    const handler = async (_: unknown, { signal, deliveries }: Task<unknown>) => {
      started.resolve();
      if (deliveries === 1) await first(signal);
      signal.throwIfAborted();
    };
    void queue.work(handler, { signals: false, onFailure() {}, ...options }).catch(() => {});
    await cluster.result(started.promise);
    await cluster.advance(100);
    await stopClusterFor(45_000);
    await cluster.advance(5000);
    return await cluster.result(queue.get(id));
  }

  it('requeues the job of an aborted handler without a failure', async () => {
    expect(await runJob()).to.include({ state: 'completed', deliveries: 2, failures: 0 });
  });

  const wait = (ms: number) => new Promise<void>((resolve) => cluster.testProcess.after(ms, resolve));
  const write = () => wait(1000).then(() => client.cache().set(name, 1));
  const interruptions: Record<string, () => Promise<unknown>> = {
    'a call has timed out': write,
    'an error has such a call as its cause': () => write().catch((cause) => Promise.reject(new Error('no', { cause }))),
    'a lock counts as lost': () => client.withLock(name, ({ signal }) => once(signal, 'abort')),
  };
  for (const [condition, first] of Object.entries(interruptions))
    it(`requeues a job without a failure if its handler throws because ${condition}`, async () => {
      expect(await runJob({}, first)).to.include({ state: 'completed', deliveries: 2, failures: 0 });
    });

  it('fails a job whose handler throws an error of its own during it', async () => {
    const first = () => wait(20_000).then(() => Promise.reject(new Error('declined')));
    expect(await runJob({}, first)).to.include({ state: 'dead', failures: 1 });
  });

  it('fails a job whose limit_ms ends during it', async () => {
    expect(await runJob({ limit_ms: 20_000 })).to.include({ state: 'dead', failures: 1 });
  });

  it('enforces limit_ms while the worker waits for the confirmation of its delivery', async () => {
    const [queue, started] = [client.queue(name), new Latch()];
    await cluster.result(queue.settings({ max_deliver: 1, keep_completed: 1 }));
    const { id } = await cluster.result(queue.produce(1));
    const handler = () => {
      started.resolve();
      return new Promise<void>((resolve) => cluster.processOf(name).after(20_100, resolve));
    };
    void queue.work(handler, { signals: false, onFailure() {}, limit_ms: 20_000 }).catch(() => {});
    await cluster.result(started.promise);
    await stopClusterFor(25_000);
    await cluster.advance(5000);
    expect(await cluster.result(queue.get(id))).to.include({ state: 'dead', failures: 1 });
  });

  /** Starts a `withLock()` whose function calls `last` after an outage. The result stages that, and returns the end. */
  function startUnderLock(last: (lock: Lock) => unknown): () => Promise<string> {
    const [started, mayEnd] = [new Latch(), new Latch()];
    const outcome = client
      .withLock(name, async (lock) => {
        started.resolve();
        await mayEnd.promise;
        await last(lock);
      })
      .then(
        () => 'ok',
        ({ code }: ConcordError) => code,
      );
    return async () => {
      await cluster.result(started.promise);
      await stopClusterFor(TTL_MS + 1000);
      mayEnd.resolve();
      return await cluster.result(outcome);
    };
  }
  const runUnderLock = (last: (lock: Lock) => unknown) => startUnderLock(last)();

  it('lets withLock() succeed, and release the lock, if the function cannot have seen a loss', async () => {
    expect(await runUnderLock(({ token }) => token)).to.equal('ok');
    expect(await cluster.result(client.lock(name).holders())).to.deep.equal([]);
  });

  it('lets withLock() succeed if only an unrelated function has read its signal', async () => {
    const started = new Latch();
    void client.withLock(`${name}:other`, ({ signal }) => {
      signal.throwIfAborted();
      started.resolve();
      return new Latch().promise;
    });
    await cluster.result(started.promise);
    expect(await runUnderLock(() => {})).to.equal('ok');
  });

  it('lets withLock() succeed if an earlier function, which has ended, had scheduled it', async () => {
    let startLater = (): ReturnType<typeof startUnderLock> => expect.fail();
    await cluster.result(
      client.withLock(name, ({ signal }) => {
        signal.throwIfAborted();
        startLater = AsyncLocalStorage.bind(() => startUnderLock(() => {}));
      }),
    );
    expect(await startLater()()).to.equal('ok');
  });

  const enclosures: Record<string, (inner: (signal: () => unknown) => Promise<void>) => unknown> = {
    'withLock()': (inner) => client.withLock(`${name}:outer`, (lock) => inner(() => lock.signal)).catch(() => {}),
    election: (inner) =>
      void client.election(`${name}:outer`).run(1, ({ signal }) => inner(() => signal), { onError() {} }),
  };
  for (const [kind, enclose] of Object.entries(enclosures))
    it(`fails withLock() if the function has read the signal of an enclosing ${kind}`, async () => {
      const { promise, resolve } = Promise.withResolvers<ReturnType<typeof startUnderLock>>();
      enclose((readSignal) => {
        resolve(startUnderLock(readSignal));
        return new Latch().promise;
      });
      expect(await (await cluster.result(promise))()).to.equal('LOCK_LOST');
    });

  const failures: Record<string, { prepare?: () => unknown; last?: (lock: Lock) => unknown }> = {
    'the function has read the signal': { last: ({ signal }) => signal },
    'the function has read the state': { last: ({ state }) => state },
    'the function has listed the locks of its context': { last: ({ context }) => context.held },
    'a call on the lock was refused': { last: (lock) => lock.convert('s').catch(() => {}) },
    'a listener has got the loss': { prepare: () => client.onLockNews(() => {}) },
    'the client has released another hold': { prepare: () => cluster.result(client.lock(`${name}:2`).acquire()) },
    'the lock was revoked': { last: () => client.command('lock.revoke', [name, 0]) },
    'the client has closed': { last: () => void client.close() },
  };
  for (const [condition, { prepare, last = () => {} }] of Object.entries(failures))
    it(`fails withLock() if ${condition}`, async () => {
      await prepare?.();
      expect(await runUnderLock(last)).to.equal('LOCK_LOST');
    });
});
