/** Tests the handle that `work()` returns, against simulated nodes. */
import { expect } from 'chai';
import { Latch } from '../../../../protocol/client/session/latch.js';
import type { Cluster, Handler, Queue, WorkerHandle, WorkOptions } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe("a worker's handle", () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue<number>;
  let queueCount = 0;
  let worker: WorkerHandle;
  /** One latch for each job that `blockingHandler` has started. */
  let started: Latch[];

  before(async () => {
    cluster = await startCluster();
  });

  beforeEach(async () => {
    client = await cluster.result(cluster.client(`worker${++queueCount}`));
    jobs = client.queue(`jobs${queueCount}`);
    started = [];
  });

  afterEach(() => cluster.result(client.close()));

  const blockingHandler = () => {
    const latch = new Latch();
    started.push(latch);
    return latch.promise;
  };
  const start = (handler: Handler<number> = blockingHandler, options: WorkOptions<number> = {}) => {
    worker = jobs.work(handler, { signals: false, ...options });
    return worker;
  };
  const produce = (count: number) => cluster.result(jobs.produceMany(Array.from({ length: count }, (_, i) => i)));
  const untilStarted = (count: number) => cluster.until(() => started.length === count, STEP_TIMEOUT_MS);
  const counts = () => cluster.result(jobs.counts());
  const attempts = async () =>
    (await cluster.result(jobs.peek())).map(({ state, deliveries, failures }) => [state, deliveries, failures].join());
  const sleep = (ms: number) => new Promise<void>((resolve) => cluster.time.schedule(ms, resolve, cluster.testProcess));
  const finish = async (...latches: (Latch | undefined)[]) => {
    for (const latch of latches) latch?.resolve();
    await cluster.advance(100);
  };

  /** Returns the rejections that the process reports as unhandled after `run`. */
  async function unhandledRejectionsOf(run: () => unknown): Promise<unknown[]> {
    const listeners = process.listeners('unhandledRejection');
    const promises: unknown[] = [];
    process.removeAllListeners('unhandledRejection').on('unhandledRejection', (_, promise) => promises.push(promise));
    try {
      await run();
      await new Promise((resolve) => setImmediate(resolve));
    } finally {
      process.removeAllListeners('unhandledRejection');
      for (const listener of listeners) process.on('unhandledRejection', listener);
    }
    return promises;
  }

  describe('as a promise', () => {
    it('is a native promise that resolves with the counters after the shutdown', async () => {
      await produce(2);
      void start(() => {});
      expect(Object.getPrototypeOf(worker)).to.equal(Promise.prototype);
      await cluster.until(() => worker.progress.done === 2, STEP_TIMEOUT_MS);
      const progress = { running: 0, done: 2, failed: 0 };
      expect(await cluster.result(Promise.all([worker, worker.close()]))).to.deep.equal([progress, progress]);
    });

    it('rejects for an invalid option, and is then closed', async () => {
      void start(blockingHandler, { concurrency: 0 });
      for (const promise of [worker, worker.ready])
        expect((await expectFailure(cluster, promise)).code).to.equal('INVALID');
      await Promise.all([worker.pause(), worker.close()]);
      expect(worker.state).to.equal('closed');
    });

    it('causes exactly one unhandled rejection if a failed start is ignored', async () => {
      const promises = await unhandledRejectionsOf(() => void start(blockingHandler, { concurrency: 0 }).ready);
      expect(promises).to.have.ordered.members([worker]);
    });

    it('causes no unhandled rejection if either the handle or `ready` is caught', async () => {
      const promises = await unhandledRejectionsOf(async () => {
        await start(blockingHandler, { concurrency: 0 }).catch(() => {});
        await start(blockingHandler, { concurrency: 0 }).ready.catch(() => {});
      });
      expect(promises).to.deep.equal([]);
    });
  });

  describe('ready', () => {
    it('resolves once the request for jobs is waiting in the queue', async () => {
      expect(start().state).to.equal('starting');
      await cluster.result(worker.ready);
      expect([worker.state, (await counts()).workers]).to.deep.equal(['running', 1]);
    });

    it('resolves for a worker that is paused from the start', async () => {
      await produce(1);
      await cluster.result(Promise.all([start().pause(), worker.ready]));
      expect([worker.state, started.length]).to.deep.equal(['paused', 0]);
      expect(await counts()).to.include({ ready: 1, taken: 0 });
    });

    it('rejects with CANCELLED if the worker is closed first', async () => {
      await cluster.result(start().close());
      expect((await expectFailure(cluster, worker.ready)).code).to.equal('CANCELLED');
    });
  });

  describe('pause and resume', () => {
    it('withdraws the waiting request, and takes jobs again after resume', async () => {
      await cluster.result(start().ready);
      await cluster.result(worker.pause());
      expect((await counts()).workers).to.equal(0);
      await produce(1);
      expect(await attempts()).to.deep.equal(['ready,0,0']);
      worker.resume();
      await untilStarted(1);
      expect(worker.state).to.equal('running');
    });

    it('returns prefetched jobs immediately and without a failure, and waits for the running handler', async () => {
      await produce(3);
      void start(blockingHandler, { prefetch: 5 });
      await untilStarted(1);
      const pausing = worker.pause();
      await cluster.advance(100);
      expect([worker.state, ...(await attempts())]).to.deep.equal(['pausing', 'taken,1,0', 'ready,1,0', 'ready,1,0']);
      started[0]?.resolve();
      await cluster.result(pausing);
      expect(worker.state).to.equal('paused');
      expect(worker.progress).to.deep.equal({ running: 0, done: 1, failed: 0 });
    });

    it('returns the rest of a batch if its first handler pauses the worker', async () => {
      await produce(3);
      void start(() => worker.pause(), { concurrency: 3 });
      await cluster.until(() => worker.state === 'paused', STEP_TIMEOUT_MS);
      expect(await attempts()).to.deep.equal(['ready,1,0', 'ready,1,0']);
    });

    it('resolves a pending pause at resume', async () => {
      await produce(1);
      void start();
      await untilStarted(1);
      const pausing = worker.pause();
      worker.resume();
      await cluster.result(pausing);
      expect([worker.state, worker.progress.running]).to.deep.equal(['running', 1]);
    });

    it('pauses and resumes while the cluster is unavailable', async () => {
      await cluster.result(start(blockingHandler, { onFailure: () => {} }).ready);
      for (const id of cluster.ids) cluster.kill(id);
      await cluster.result(worker.pause());
      expect(worker.state).to.equal('paused');
      worker.resume();
      cluster.start(...cluster.ids);
      await produce(1);
      await untilStarted(1);
    });
  });

  describe('concurrency', () => {
    it('starts more handlers when raised, and lets the surplus finish when lowered', async () => {
      await produce(8);
      void start();
      await untilStarted(1);
      worker.concurrency = 3;
      await untilStarted(3);
      worker.concurrency = 1;
      await finish(started[0], started[1]);
      expect(started).to.have.lengthOf(3);
      await finish(started[2]);
      expect(started).to.have.lengthOf(4);
    });

    it('replaces a waiting request for more jobs than the new value allows', async () => {
      await cluster.result(start(blockingHandler, { concurrency: 3 }).ready);
      worker.concurrency = 1;
      await cluster.advance(100);
      await produce(3);
      await untilStarted(1);
      expect(await attempts()).to.deep.equal(['taken,1,0', 'ready,0,0', 'ready,0,0']);
    });

    it('rejects an invalid value and keeps the previous one', () => {
      void start(blockingHandler, { concurrency: 2 });
      for (const concurrency of [0, 1.5, 1001, '3', undefined])
        expect(() => Object.assign(worker, { concurrency })).to.throw('must be an integer from 1 to 1000');
      expect(worker.concurrency).to.equal(2);
    });
  });

  describe('close', () => {
    it('lets a later call shorten the drain, which requeues the job without a failure', async () => {
      await produce(1);
      void start();
      await untilStarted(1);
      const closing = worker.close({ drain_ms: 3_600_000 });
      await cluster.advance(100);
      expect(worker.state).to.equal('closing');
      await cluster.result(
        Promise.all([closing, worker.close({ drain_ms: 0 }), worker.close({ drain_ms: 3_600_000 })]),
      );
      expect([worker.state, ...(await attempts())]).to.deep.equal(['closed', 'ready,1,0']);
    });

    it('ends a paused worker, which cannot be resumed', async () => {
      await cluster.result(start().pause());
      await cluster.result(worker.close());
      worker.resume();
      await produce(1);
      expect([worker.state, ...(await attempts())]).to.deep.equal(['closed', 'ready,0,0']);
    });

    it('rejects an invalid option and leaves the worker running', async () => {
      await cluster.result(start().ready);
      for (const options of [{ drain_ms: -1 }, { force: true }, true])
        expect((await expectFailure(cluster, worker.close(options as never))).code).to.equal('INVALID');
      expect(worker.state).to.equal('running');
    });
  });

  describe('in a handler', () => {
    for (const method of ['pause', 'close'] as const)
      for (const limit_ms of [0, 60_000])
        it(`lets an awaited ${method}() wait only for the other handlers, with limit_ms ${limit_ms}`, async () => {
          await produce(2);
          let hasReturned = false;
          const handler = async (job: number) => {
            if (job === 0) return await blockingHandler();
            await sleep(1);
            await worker[method]();
            hasReturned = true;
          };
          void start(handler, { concurrency: 2, limit_ms });
          await cluster.advance(200);
          expect(hasReturned).to.equal(false);
          await finish(started[0]);
          expect([worker.state, worker.progress.done]).to.deep.equal([`${method}d`, 2]);
        });

    it('makes a close() that the handler does not await wait for that handler', async () => {
      await produce(1);
      let doneAtClose: number | undefined;
      void start(async () => {
        void worker.close().then(({ done }) => (doneAtClose = done));
        await sleep(50);
      });
      await cluster.result(worker);
      await cluster.advance(10);
      expect(doneAtClose).to.equal(1);
    });

    it("makes an awaited close() of another worker wait for all of that worker's handlers", async () => {
      await produce(1);
      const other = start();
      await untilStarted(1);
      await produce(1);
      void start(() => other.close());
      await cluster.advance(200);
      expect([other.state, worker.progress.running]).to.deep.equal(['closing', 1]);
      await finish(started[0]);
      expect(worker.progress.done).to.equal(1);
    });
  });
});
