/** Counts what BullMQ workers cost while they wait and for a lone job, and tests what a long wait must still notice. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import type { Job, Processor, Queue, WorkerOptions } from 'bullmq';
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { explainEntry } from '../../../../node/state-machine/explain.js';
import { IDLE_CONFIRM_MS } from '../../../../protocol/client/session/lanes/idle-confirmation.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { leaderOf, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';
import {
  ALL_PERMISSIONS,
  DisruptedCluster,
  ErrorLog,
  REPORT_LIMIT_MS,
  secretOf,
} from '../sessions/long-running-fixture.js';

const OPTIONS = { connection: {} };
/** Long enough for each worker to have registered, to have confirmed that response, and to wait. */
const SETTLE_MS = IDLE_CONFIRM_MS + 500;
const JOB_INTERVAL_MS = 300;
const JOBS = 10;

const isWork = (entry: string) => entry.includes('fetch');

describe('a fleet of BullMQ workers', () => {
  let cluster: SimulatedCluster;
  let queue: Queue;
  let started: string[];
  let errors: string[];

  beforeEach(async () => {
    cluster = await startCluster();
    [started, errors] = [[], []];
    queue = new (await startProcess('producer')).Queue('q0', OPTIONS);
    await cluster.result(queue.waitUntilReady());
    // Waits for the queue to write its metadata. A later write would cost a worker one cache miss.
    await cluster.result(queue.getMeta());
  });
  afterEach(() => expect(errors).to.deep.equal([]));

  async function startProcess(name: string) {
    return loadBullMQ(cluster, await cluster.result(cluster.client(name)));
  }

  /** Starts a process with a worker on each of `queues` queues, and returns the first worker. */
  async function startWorkers(name: string, options: Partial<WorkerOptions> = {}, job_ms = 20, queues = 1) {
    const { Worker } = await startProcess(name);
    const processor: Processor = async () => {
      started.push(name);
      if (job_ms > 0) await new Promise<void>((resolve) => cluster.processOf(name).after(job_ms, resolve));
    };
    const [first] = Array.from({ length: queues }, (_, i) =>
      new Worker(`q${i}`, processor, { ...OPTIONS, ...options }).on('error', ({ message }) => errors.push(message)),
    );
    await cluster.advance(SETTLE_MS);
    return first as InstanceType<typeof Worker>;
  }

  const add = (): Promise<Job> => cluster.result(queue.add('job', {}));
  /** The nodes' own caches send `line.watch`. */
  const countReads = () =>
    cluster.ids
      .flatMap((id) => cluster.node(id).groups.readCounts.rows())
      .filter(({ operation }) => operation !== 'line.watch')
      .reduce((sum, { count }) => sum + count, 0);
  const countCommits = () => cluster.replica(leaderOf(cluster), 's0')?.counts.entriesPerProposal.count ?? 0;

  async function costOf(action: () => Promise<unknown>) {
    const before = { index: cluster.raftChecker.committed('s0'), reads: countReads(), commits: countCommits() };
    await action();
    const entries = cluster.raftChecker.entries('s0').filter(({ at }) => at.index > before.index);
    return {
      entries: entries.map(({ entry }) => explainEntry(entry).command),
      reads: countReads() - before.reads,
      commits: countCommits() - before.commits,
    };
  }

  async function addLoneJobs(): Promise<void> {
    for (let i = 0; i < JOBS; i++) {
      await add();
      await cluster.advance(JOB_INTERVAL_MS);
    }
  }

  describe('while it is idle', () => {
    it('writes no log entry, and reads once per process and stalled interval', async () => {
      for (const name of ['a', 'b']) await startWorkers(name, { concurrency: 5 }, 20, 30);
      // The registrations subscribe after their first interval.
      await cluster.advance(2 * SETTLE_MS);
      const { entries, reads } = await costOf(() => cluster.advance(120_000));
      expect({ entries, reads }).to.deep.equal({ entries: [], reads: 2 * 4 });
    });

    it('writes no log entry for a worker that fetches manually', async () => {
      const worker = new (await startProcess('a')).Worker('q0', null, OPTIONS);
      let calls = 0;
      const fetching = (async () => {
        for (; ; calls++) if (await worker.getNextJob('token')) return;
      })();
      // The client confirms its first fetch once that call has ended.
      await cluster.until(() => calls > 0, STEP_TIMEOUT_MS);
      await cluster.advance(SETTLE_MS);
      expect((await costOf(() => cluster.advance(60_000))).entries).to.deep.equal([]);
      expect(calls).to.be.within(12, 14);
      await add();
      await cluster.result(fetching);
    });

    it('requeues a stalled job at the first check after its lock has expired', async () => {
      const stuck = new (await startProcess('stuck')).Worker('q0', null, { ...OPTIONS, lockDuration: 50_000 });
      const job = await add();
      await cluster.result(stuck.getNextJob('token'));
      const stalled: string[] = [];
      (await startWorkers('a', {}, 20, 3)).on('stalled', (id) => stalled.push(id));
      await cluster.advance(55_000);
      expect(started).to.deep.equal([]);
      await cluster.advance(5000);
      expect([stalled, started]).to.deep.equal([[job.id], ['a']]);
    });
  });

  describe('with a lone job', () => {
    const cases = [
      { workers: 1, concurrency: 1, job_ms: 20, entries: 3, commits: 2 },
      { workers: 1, concurrency: 5, job_ms: 0, entries: 3, commits: 2 },
      { workers: 1, concurrency: 5, job_ms: 20, entries: 4, commits: 3 },
      { workers: 3, concurrency: 5, job_ms: 20, entries: 3, commits: 2 },
      { workers: 3, concurrency: 5, job_ms: 200, entries: 4, commits: 3 },
      { workers: 3, concurrency: 1, job_ms: 200, entries: 4, commits: 3 },
    ];
    for (const { workers, concurrency, job_ms, entries, commits } of cases)
      it(`needs ${entries} entries in ${commits} commits (${workers} workers, concurrency ${concurrency}, ${job_ms} ms)`, async () => {
        for (let i = 0; i < workers; i++) await startWorkers(`w${i}`, { concurrency }, job_ms);
        // A worker publishes its id with its first job.
        await addLoneJobs();
        const cost = await costOf(addLoneJobs);
        expect(started).to.have.length(2 * JOBS);
        expect(cost.entries, cost.entries.slice(0, 10).join('; ')).to.have.length(entries * JOBS);
        expect(cost.commits).to.equal(commits * JOBS);
      });

    it('needs 2 entries per job while jobs follow each other closely', async () => {
      await startWorkers('a', {}, 0);
      const addJobs = async () => {
        for (let i = 0; i < JOBS; i++) await add().then(() => cluster.advance(20));
      };
      await addJobs();
      expect((await costOf(addJobs)).entries).to.have.length(2 * JOBS);
    });

    it('does not fetch for a delayed job or a duplicate', async () => {
      await startWorkers('a');
      const { entries } = await costOf(async () => {
        await cluster.result(queue.add('job', {}, { jobId: 'later', delay: 60_000 }));
        await cluster.result(queue.add('job', {}, { jobId: 'later' }));
        await cluster.advance(JOB_INTERVAL_MS);
      });
      expect(entries).to.have.length(2);
    });
  });

  describe('while it is busy', () => {
    const WORKERS = 12;
    const BUSY_JOBS = 100;
    let producers: Queue[];

    beforeEach(async () => {
      producers = [queue];
      for (const name of ['p1', 'p2', 'p3']) producers.push(new (await startProcess(name)).Queue('q0', OPTIONS));
      for (let i = 0; i < WORKERS; i++) await startWorkers(`w${i}`, { concurrency: 5 });
      // A worker publishes its id with its first job.
      for (let i = 0; i < WORKERS; i++) {
        await cluster.result((producers[i % producers.length] as Queue).add('job', {}));
        await cluster.advance(JOB_INTERVAL_MS);
      }
      started = [];
      // As on a loaded machine, further jobs arrive while a woken worker's fetch is on its way.
      cluster.network.delay_ms = { min: 1, spread: 2 };
    });

    for (const rate of [5, 20, 40])
      it(`needs at most 3.1 entries per job at ${rate} jobs/s`, async () => {
        const random = cluster.streams.get('arrivals');
        const { entries } = await costOf(async () => {
          for (let i = 0; i < BUSY_JOBS; i++) {
            void producers[i % producers.length]?.add('job', {});
            await cluster.advance((-Math.log(1 - random.uint32() / 2 ** 32) * 1000) / rate);
          }
          await cluster.advance(JOB_INTERVAL_MS);
        });
        expect(started).to.have.length(BUSY_JOBS);
        expect(entries.length).to.be.at.most(3.1 * BUSY_JOBS);
      });

    it('wakes one worker for each of several simultaneous jobs before they commit', async () => {
      for (const producer of producers) void producer.add('job', {});
      const { entries } = await costOf(() => cluster.advance(JOB_INTERVAL_MS));
      expect([new Set(started).size, entries.length]).to.deep.equal([producers.length, 3 * producers.length]);
    });
  });

  it('needs one entry for a woken worker whose job is gone, and wakes that worker for the next job', async () => {
    await startWorkers('a');
    cluster.processOf('a').blockEventLoop();
    await cluster.result((await add()).remove());
    cluster.processOf('a').resume();
    expect((await costOf(() => cluster.advance(SETTLE_MS))).entries.filter(isWork)).to.have.length(1);
    await add();
    await cluster.advance(100);
    expect(started).to.deep.equal(['a']);
  });

  it('starts a backlog in growing steps, also while a new worker publishes its id', async () => {
    await cluster.result(queue.addBulk(Array.from({ length: 100 }, () => ({ name: 'job', data: {} }))));
    const { entries } = await costOf(() => startWorkers('a', { concurrency: 100 }, 60_000));
    expect(started).to.have.length(100);
    expect(entries.filter(isWork).length).to.be.at.most(12);
  });

  describe('with listeners', () => {
    /** Returns the events that one of the listeners has emitted 10 ms, 30 ms and 70 ms after a job was added. */
    async function eventsOverTime(listeners: number, job_ms: number): Promise<string[]> {
      const { QueueEvents } = await startProcess('listeners');
      const [first] = Array.from({ length: listeners }, () => new QueueEvents('q0', OPTIONS));
      await startWorkers('a', {}, job_ms);
      await addLoneJobs();
      const events: string[] = [];
      for (const name of ['waiting', 'active', 'completed'] as const) first?.on(name, () => events.push(name));
      await add();
      const seen: string[] = [];
      for (const ms of [10, 20, 40]) seen.push(await cluster.advance(ms).then(() => events.splice(0).join()));
      return seen;
    }

    it('sends each event immediately to a few', async () => {
      expect(await eventsOverTime(7, 20)).to.deep.equal(['waiting,active', 'completed', '']);
    });

    it("sends all of a short job's events in one page to a crowd", async () => {
      expect(await eventsOverTime(8, 20)).to.deep.equal(['', 'waiting,active,completed', '']);
    });

    it("does not keep a crowd waiting for a long job's end", async () => {
      expect(await eventsOverTime(8, 200)).to.deep.equal(['', '', 'waiting,active']);
    });
  });

  describe('after a long wait', () => {
    const faults = {
      'blocks its event loop': () => cluster.processOf('a').blockEventLoop(),
      'is killed': () => cluster.killClient('a'),
    };
    for (const [fault, inject] of Object.entries(faults))
      it(`runs a job on the second worker if the first ${fault}`, async () => {
        for (const name of ['a', 'b']) await startWorkers(name);
        await cluster.advance(20_000);
        inject();
        await add();
        await cluster.advance(JOB_INTERVAL_MS + 100);
        expect(started).to.deep.equal(['b']);
      });

    it('passes over a worker that was paused without waiting for it', async () => {
      const first = await startWorkers('a');
      await startWorkers('b');
      await cluster.result(first.pause(true));
      await cluster.advance(6000);
      await add();
      await cluster.advance(100);
      expect(started).to.deep.equal(['b']);
    });

    it('obeys a global rate limit that was set during the wait', async () => {
      for (const name of ['a', 'b', 'c']) await startWorkers(name);
      await cluster.result(queue.setGlobalRateLimit(1, 60_000));
      await addLoneJobs();
      expect(started).to.have.length(1);
    });

    it('runs a job after a failover, which costs one entry per worker', async () => {
      await startWorkers('a', {}, 20, 30);
      const before = cluster.raftChecker.committed('s0');
      cluster.kill(leaderOf(cluster));
      await cluster.advance(STEP_TIMEOUT_MS);
      expect(cluster.raftChecker.committed('s0') - before).to.be.below(40);
      await add();
      await cluster.advance(100);
      expect(started).to.deep.equal(['a']);
    });

    it('emits `drained` only after the last job of a backlog', async () => {
      const counts: number[] = [];
      (await startWorkers('a')).on('drained', () => counts.push(started.length));
      await cluster.result(queue.addBulk(Array.from({ length: JOBS }, () => ({ name: 'job', data: {} }))));
      await cluster.advance(SETTLE_MS);
      expect(counts).to.deep.equal([JOBS]);
    });

    it("fails a settlement after the user's timeout, although its command would wait for longer", async () => {
      const { Worker } = loadBullMQ(cluster, await cluster.result(cluster.client('a')), { timeout_ms: 1000 });
      let outcome = '';
      new Worker(
        'q0',
        async (job, token = '') => {
          for (const id of cluster.ids) cluster.network.block('a', id);
          await job.moveToCompleted('done', token, true).catch(({ message }: Error) => (outcome = message));
          await new Promise(() => {});
        },
        OPTIONS,
      );
      await cluster.advance(SETTLE_MS);
      await add();
      await cluster.advance(1500);
      expect(outcome).to.include('may have taken effect: no response within 1000 ms');
    });

    it('closes at the start of an outage without fetching again', async () => {
      const worker = await startWorkers('a');
      worker.removeAllListeners('error').on('error', () => {});
      for (const id of cluster.ids) cluster.kill(id);
      await cluster.advance(200);
      let isClosed = false;
      void worker.close().then(() => (isClosed = true));
      await cluster.until(() => isClosed, STEP_TIMEOUT_MS);
    });

    it('keeps the result of a job whose worker is closed while the settlement is in flight', async () => {
      const worker = await startWorkers('a');
      const job = await add();
      await cluster.until(() => started.length > 0, STEP_TIMEOUT_MS);
      await cluster.advance(20.1);
      await cluster.result(worker.close());
      expect(await cluster.result(job.getState())).to.equal('completed');
      expect(await cluster.result((await add()).getState())).to.equal('waiting');
    });
  });
});

describe('idle BullMQ workers during an upgrade from the previous release', () => {
  it('run each job before and after the rules switch, and report no error', async () => {
    const cluster = new SimulatedCluster(1, {});
    cluster.machine('n3').entriesVersion = OLDEST_PEER_ENTRY_VERSION;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    const { Queue, Worker } = loadBullMQ(cluster, await cluster.result(cluster.client('a')));
    const queue = new Queue('q0', OPTIONS);
    const errors = new ErrorLog();
    let runs = 0;
    for (let i = 0; i < 3; i++) new Worker('q0', async () => runs++, OPTIONS).on('error', errors.onError);
    const runJobs = async () => {
      await cluster.advance(SETTLE_MS);
      for (const expected of [runs + 1, runs + 2, runs + 3]) {
        await cluster.result(queue.add('job', {}));
        await cluster.advance(100);
        expect(runs).to.equal(expected);
      }
      return cluster.replica('n1', 's0')?.machine.rules.version;
    };
    expect(await runJobs()).to.equal(OLDEST_PEER_ENTRY_VERSION);
    cluster.kill('n3');
    cluster.machine('n3').entriesVersion = NEWEST_ENTRY_VERSION;
    cluster.start('n3');
    expect(await runJobs()).to.equal(NEWEST_ENTRY_VERSION);
    expect(errors.codes).to.deep.equal([]);
  });
});

describe('an idle BullMQ worker whose permission is revoked', () => {
  it('reports the error, runs no job, and resumes when the permission returns', async () => {
    const cluster = await DisruptedCluster.open();
    const identity = { user: 'ann', secret: () => Buffer.from(secretOf('ann')), trust: null };
    const { Worker } = loadBullMQ(cluster, await cluster.result(cluster.client('a', {}, identity)));
    const queue = new (loadBullMQ(cluster, cluster.operator).Queue)('q0', OPTIONS);
    const errors = new ErrorLog();
    let runs = 0;
    new Worker('q0', async () => runs++, OPTIONS).on('error', errors.onError);
    await cluster.advance(60_000);
    await cluster.grant([['write', 'key', '*']]);
    await cluster.until(() => errors.codes.length > 0, REPORT_LIMIT_MS);
    await cluster.result(queue.add('job', {}));
    await cluster.advance(REPORT_LIMIT_MS);
    expect([errors.distinctCodes, runs]).to.deep.equal([['FORBIDDEN'], 0]);
    await cluster.grant(ALL_PERMISSIONS);
    await cluster.until(() => runs === 1, 60_000);
  });
});

describe('a BullMQ worker of a single node', () => {
  it("starts after the leader has rejected the client's subscription while it loaded its state", async () => {
    const cluster = await startCluster({ nodeIds: ['n1'] });
    const client = await cluster.result(cluster.client('a'));
    await cluster.result(client.cache().register('key', 1, { onError() {} }));
    const replica = cluster.replica('n1', 's0');
    replica?.suspend(replica.machine);
    // The registration subscribes in this time.
    await cluster.advance(4000);
    replica?.resume(replica.applied);
    let isReady = false;
    new (loadBullMQ(cluster, client).Worker)('q0', null, OPTIONS)
      .on('error', () => {})
      .on('ready', () => (isReady = true));
    await cluster.until(() => isReady, STEP_TIMEOUT_MS);
  });
});
