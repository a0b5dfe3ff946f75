/** Tests how many log entries a worker needs, when its confirmations are logged, and prefetching. */
import { expect } from 'chai';
import { explainEntry } from '../../../../node/state-machine/explain.js';
import type { Cluster, Handler, WorkOptions } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, STEP_TIMEOUT_MS, startCluster, waitForLeader } from '../scenario-helpers.js';

const SESSION_TTL_MS = 2000;
const NEVER = new Promise<never>(() => {});

describe("a worker's commands", () => {
  let cluster: SimulatedCluster;
  let producer: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    producer = await cluster.result(cluster.client('producer'));
    await cluster.result(producer.queue('warm').enqueue(0));
  });

  afterEach(() => cluster.closeWorkers());

  const jobs = () => producer.queue<number>('jobs');
  const produce = (count: number) => cluster.result(jobs().produceMany(Array.from({ length: count }, (_, i) => i)));
  const committed = () => cluster.raftChecker.committed('s0');
  /** Describes the sessions' commands that were committed after log index `from`. */
  const commandsSince = (from: number) =>
    cluster.raftChecker
      .entries('s0')
      .filter(({ at }) => at.index > from)
      .map(({ entry }) => explainEntry(entry))
      .flatMap(({ kind, command }) => (kind === 'command' ? [command] : []));
  const sleep = (ms: number, client = 'worker') =>
    new Promise<void>((resolve) => cluster.processOf(client).after(ms, resolve));
  const startWorker = async (handler: Handler<number>, options: WorkOptions<number> = {}, name = 'worker') => {
    const client = await cluster.result(cluster.client(name, { ttl_ms: SESSION_TTL_MS }));
    const stop = new AbortController();
    const ended = client.queue<number>('jobs').work(handler, { signals: false, signal: stop.signal, ...options });
    return { client, ended, stop: () => stop.abort() };
  };
  const failureCounts = async () => {
    const { value } = await cluster.result(producer.read('queue.peek', ['', 9, 0, 100], { queue: 'jobs' }));
    return value.map(([, , , , failures]) => failures);
  };

  describe('log entries', () => {
    for (const options of [{ concurrency: 1 }, { concurrency: 10 }, { concurrency: 1, prefetch: 10 }])
      it(`needs one entry per job or fewer, results included, with ${JSON.stringify(options)}`, async () => {
        await cluster.result(jobs().settings({ keep_ms: 60_000 }));
        const [first] = await produce(100);
        const before = committed();
        let done = 0;
        await startWorker((job) => job + 1, { ...options, onProgress: (progress) => (done = progress.done) });
        await cluster.until(() => done === 100, STEP_TIMEOUT_MS);
        // The first command only fetches.
        expect(commandsSince(before).length - 1).to.be.at.most(
          options.concurrency === 1 && !options.prefetch ? 100 : 20,
        );
        expect(await cluster.result(jobs().result(first?.id ?? 0))).to.include({ kind: 'completed', value: 1 });
      });

    it('needs two entries for a job that an idle worker completes: the produce and the ack', async () => {
      await startWorker(() => {}, { concurrency: 64 });
      await cluster.advance(200);
      const before = committed();
      await produce(1);
      await cluster.advance(200);
      expect(commandsSince(before)).to.deep.equal([
        'jobs: produce 0',
        'jobs: ack 1.1, consume --n 64 --wait 24h (with confirmation)',
      ]);
    });

    it('needs two entries, and two commits in sequence, for a job whose result is awaited', async () => {
      const sync_ms = 10;
      await cluster.result(jobs().settings({ keep_ms: 60_000 }));
      await startWorker((job) => job + 1, { concurrency: 64 });
      // For its first result, the worker reads whether the queue retains results.
      await produce(1);
      await cluster.advance(200);
      for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms: sync_ms });
      const [before, startedAt_ms] = [committed(), cluster.time.now()];
      const call = async () => jobs().result((await jobs().produce(1)).id, { wait_ms: 5000 });
      expect(await cluster.result(call())).to.include({ kind: 'completed', value: 2 });
      // Time is simulated, so the latency shows how many syncs the call waited for.
      expect(Math.floor((cluster.time.now() - startedAt_ms) / sync_ms)).to.equal(2);
      await cluster.advance(200);
      expect(commandsSince(before)).to.have.lengthOf(2);
    });

    it('leaves no record of its empty long polls in the shard', async () => {
      // Only a worker with a running job polls. An idle worker waits for a day.
      await produce(1);
      const { client } = await startWorker(() => sleep(100_000), { concurrency: 2 });
      await cluster.advance(95_000);
      expect(cluster.replica('n1', 's0')?.machine.pendingCount(client.session.id)).to.equal(1);
    });
  });

  describe('confirmation', () => {
    it('is logged alone after 50 ms if the session sends no other command', async () => {
      await produce(1);
      let startedAt = 0;
      await startWorker(() => {
        startedAt = committed();
        return NEVER;
      });
      await cluster.until(() => startedAt > 0, STEP_TIMEOUT_MS);
      await cluster.advance(45);
      expect(commandsSince(startedAt)).to.deep.equal([]);
      await cluster.advance(50);
      expect(commandsSince(startedAt)).to.deep.equal(['confirm ']);
    });

    it('is logged without that delay if the worker disconnects', async () => {
      await produce(1);
      let [startedAt, crashedAt_ms] = [0, 0];
      await startWorker(async () => {
        await sleep(1);
        [startedAt, crashedAt_ms] = [committed(), cluster.time.now()];
        cluster.killClient('worker');
      });
      const lastIndex = () => cluster.replica('n1', 's0')?.raft.log.last ?? 0;
      await cluster.until(() => startedAt > 0 && lastIndex() > startedAt, STEP_TIMEOUT_MS);
      expect(cluster.time.now() - crashedAt_ms).to.be.below(15);
      await cluster.advance(3 * SESSION_TTL_MS);
      expect(await failureCounts()).to.deep.equal([1]);
    });

    it('is sent again if the leader dies before logging it', () => killLeaderInHandler(0));

    it('of a prefetched job is sent again if the leader dies before logging it', () => killLeaderInHandler(5));

    async function killLeaderInHandler(prefetch: number): Promise<void> {
      await makeLeader(cluster, 'n2', 'c');
      await produce(1);
      let starts = 0;
      await startWorker(
        () => {
          if (++starts === 1) cluster.kill('n1');
          return NEVER;
        },
        { prefetch },
      );
      await waitForLeader(cluster, 's0', 'n1');
      // An unconfirmed job would be requeued after 30 s.
      await cluster.advance(35_000);
      expect(await cluster.result(jobs().counts())).to.include({ taken: 1, ready: 0 });
      expect(starts).to.equal(1);
    }
  });

  describe('acks', () => {
    it('completes the other jobs of a command if one job was removed', async () => {
      await cluster.result(jobs().settings({ keep_ms: 60_000 }));
      const [removed, kept] = await produce(2);
      const pause = sleep(300, 'producer');
      await startWorker((job) => pause.then(() => job), { concurrency: 2, onFailure: () => {} });
      await cluster.advance(200);
      await cluster.result(jobs().remove(removed?.id ?? 0));
      await cluster.advance(500);
      expect(await cluster.result(jobs().result(kept?.id ?? 0))).to.include({ kind: 'completed', value: 1 });
    });

    it('acks a finished job if the client closes in the same loop iteration', async () => {
      await produce(1);
      let closed: Promise<void> | undefined;
      const { client } = await startWorker(async () => {
        await sleep(1);
        void (async () => {
          for (let i = 0; i < 10; i++) await undefined;
          closed = client.close();
        })();
      });
      await cluster.until(() => closed !== undefined, STEP_TIMEOUT_MS);
      await cluster.result(closed as Promise<void>);
      expect(await failureCounts()).to.deep.equal([]);
    });

    it('splits results that do not fit one command', async () => {
      await cluster.result(jobs().settings({ keep_ms: 60_000 }));
      const produced = await produce(20);
      const before = committed();
      const { ended, stop } = await startWorker(() => 'x'.repeat(60_000), { concurrency: 20 });
      const last = await cluster.result(jobs().result(produced.at(-1)?.id ?? 0, { wait_ms: 5000 }));
      expect(last).to.include({ kind: 'completed', value: 'x'.repeat(60_000) });
      // An oversized command would also complete the jobs, by falling back to separate acks.
      expect(commandsSince(before).filter((command) => command.includes('ack 5 messages'))).to.have.lengthOf(4);
      stop();
      expect(await cluster.result(ended)).to.include({ done: 20, failed: 0 });
    });
  });

  describe('prefetch', () => {
    it('runs at most `concurrency` handlers, in queue order, with `prefetch` more jobs in flight', async () => {
      await produce(20);
      const started: number[] = [];
      await startWorker((job) => sleep(1000 + started.push(job)), { concurrency: 2, prefetch: 5 });
      await cluster.advance(500);
      expect(started).to.deep.equal([0, 1]);
      expect(await cluster.result(jobs().counts())).to.include({ taken: 7 });
      await cluster.until(() => started.length === 20, 2 * STEP_TIMEOUT_MS);
      expect(started).to.deep.equal(Array.from({ length: 20 }, (_, i) => i));
    });

    it('starts the job timeout when the handler starts', async () => {
      await produce(4);
      const { ended, stop } = await startWorker(() => sleep(900), { prefetch: 3, limit_ms: 1000 });
      await cluster.advance(4500);
      stop();
      expect(await cluster.result(ended)).to.include({ done: 4, failed: 0 });
    });

    it('returns the jobs that a slow handler delays, and does not fetch them again', async () => {
      await produce(4);
      await startWorker(() => NEVER, { prefetch: 3 });
      await cluster.advance(22_000);
      expect(await cluster.result(jobs().counts())).to.include({ taken: 1, ready: 3 });
      expect(await failureCounts()).to.deep.equal([0, 0, 0, 0]);
    });

    it('does not start a job that the shard requeued while a handler blocked the event loop', async () => {
      await produce(3);
      const runs: string[] = [];
      await startWorker(
        async (job) => {
          runs.push(`worker ${job}`);
          await sleep(1);
          cluster.processOf('worker').blockEventLoop();
          await sleep(1);
        },
        { prefetch: 2 },
      );
      await cluster.advance(100);
      await startWorker((job) => void runs.push(`other ${job}`), {}, 'other');
      await cluster.advance(32_000);
      cluster.processOf('worker').resume();
      await cluster.advance(1000);
      expect(runs).to.deep.equal(['worker 0', 'other 1', 'other 2']);
    });

    it('returns its prefetched jobs at the start of a graceful shutdown', async () => {
      await produce(5);
      const { ended, stop } = await startWorker(() => sleep(2000), { prefetch: 4 });
      await cluster.advance(500);
      stop();
      await cluster.advance(200);
      expect(await cluster.result(jobs().counts())).to.include({ taken: 1, ready: 4 });
      expect(await cluster.result(ended)).to.include({ done: 1, failed: 0 });
    });

    it('starts no job while it cannot send the confirmation', async () => {
      await produce(3);
      let starts = 0;
      await startWorker(() => sleep(200 + ++starts), { prefetch: 2 });
      await cluster.until(() => starts === 1, STEP_TIMEOUT_MS);
      for (const id of cluster.ids) cluster.kill(id);
      await cluster.advance(1000);
      expect(starts).to.equal(1);
    });

    it('dead-letters a poison message, and counts no failure for the jobs prefetched behind it', async () => {
      await produce(4);
      const failuresByJob = new Map<number, number>();
      for (let i = 0; i < 6; i++) {
        const handler: Handler<number> = async (job, task) => {
          failuresByJob.set(job, task.failures);
          if (job > 0) return;
          await sleep(1, `worker${i}`);
          cluster.killClient(`worker${i}`);
          await NEVER;
        };
        await startWorker(handler, { prefetch: 3 }, `worker${i}`);
        await cluster.advance(3 * SESSION_TTL_MS);
      }
      await startWorker((job, task) => void failuresByJob.set(job, task.failures), { prefetch: 3 });
      await cluster.advance(500);
      expect(await cluster.result(jobs().counts())).to.include({ dead: 1, ready: 0, taken: 0 });
      expect([1, 2, 3].map((job) => failuresByJob.get(job))).to.deep.equal([0, 0, 0]);
    });

    it('rejects a value that is not an integer from 0 to 1,000', async () => {
      for (const prefetch of [-1, 1.5, 1001, '5' as never]) {
        const error = await jobs()
          .work(() => {}, { prefetch })
          .catch((reason: Error) => reason);
        expect(String(error)).to.include('`prefetch` must be an integer from 0 to 1000');
      }
    });
  });
});
