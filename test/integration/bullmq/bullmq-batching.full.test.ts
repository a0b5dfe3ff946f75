/** Counts the commands that concurrent BullMQ calls share. */

import { once } from 'node:events';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import * as library from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Client } from '../../../protocol/client/cluster.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { LIMITS } from '../../../protocol/limits.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { errorOf, HOUR_MS, ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { until } from '../../support/until.js';

const range = (length: number) => [...Array(length).keys()];

describe('concurrent calls of the BullMQ backend', () => {
  let nodes: TestCluster;
  let cluster: Cluster;
  let app: ScenarioApp;
  let countCommands: (operation: string) => number;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
  });
  beforeEach(async () => {
    cluster = await nodes.connect({ timeout_ms: 30_000 });
    const request = mock.method(cluster as Client, 'request');
    countCommands = (operation) => request.mock.calls.filter((call) => call.arguments[0] === operation).length;
    app = new ScenarioApp({ library, factory: createBullMQBackend(cluster), connection: {} });
  });
  afterEach(() => app.close());
  after(() => nodes?.close());

  const fill = (count: number) => app.queue.addBulk(range(count).map((i) => ({ name: `${i}`, data: {} })));
  const openQueues = (count: number) => range(count).map((i) => app.openQueue(app.name + i, { skipMetasUpdate: true }));

  /** The worker's jobs never end. */
  function startWorker(options: Partial<library.WorkerOptions>) {
    const jobs: library.Job[] = [];
    return { jobs, worker: app.worker((job) => new Promise(() => jobs.push(job)), options) };
  }

  it('add the jobs of separate callbacks to 16 queues with one command', async () => {
    const queues = openQueues(16);
    await Promise.all(
      range(64).map((i) => setImmediate().then(() => queues[i % 16]?.add('a', {}, { priority: i, jobId: `j${i}` }))),
    );
    expect(countCommands('bullmq.add')).to.equal(1);
    expect(await Promise.all(queues.map((queue) => queue.count()))).to.eql(Array(16).fill(4));
  });

  it('reject only the jobs of a full queue', async () => {
    await cluster.queue(`{bull}${app.name}1`).settings({ max_messages: 1 });
    const errors = await Promise.all(openQueues(3).flatMap((queue) => range(2).map(() => errorOf(queue.add('a', {})))));
    expect(errors.map((error) => error === 'no error')).to.eql([true, true, true, false, true, true]);
  });

  it('start 200 jobs with at most 16 commands', async () => {
    await fill(210);
    const { jobs } = startWorker({ concurrency: 200 });
    await until('all slots are busy', () => jobs.length === 200);
    expect(countCommands('bullmq.work')).to.be.within(1, 16);
    expect(await app.queue.getWaitingCount()).to.equal(10);
  });

  it('share a burst of slow jobs among the workers', async () => {
    await fill(20);
    const workers = range(2).map(() => startWorker({ concurrency: 100, autorun: false }));
    await Promise.all(workers.map(({ worker }) => worker.waitUntilReady()));
    for (const { worker } of workers) void worker.run();
    await until('all jobs run', () => workers.flatMap(({ jobs }) => jobs).length === 20);
    for (const { jobs } of workers) expect(jobs.length).to.be.at.least(6);
  });

  it('return the jobs that a worker with a lowered concurrency does not take', async () => {
    await fill(30);
    const { jobs, worker } = startWorker({ concurrency: 100, limiter: { max: 19, duration: HOUR_MS } });
    worker.concurrency = 14;
    await until('the other jobs wait', async () => jobs.length === 14 && (await app.queue.getWaitingCount()) === 16);
    const [next] = await app.queue.getWaiting(0, 0);
    expect([next?.name, next?.attemptsStarted, next?.processedOn, await app.queue.getRateLimitTtl(15)]).to.eql([
      '14',
      0,
      undefined,
      0,
    ]);
  });

  it('deliver nothing to an idle worker that no longer asks for jobs', async () => {
    const { worker } = startWorker({});
    await once(worker, 'drained');
    mock.method(worker.getBackend(), 'moveToActive', () => new Promise(() => {}));
    await app.add('a');
    expect(await app.states('a')).to.eql(['waiting']);
  });

  it('continue after the cancellation of a command that has returned a time instead of jobs', async () => {
    const send = (signal = new AbortController().signal) =>
      cluster.command('bullmq.work', [0, [], []], { queue: '{bull}limited', signal });
    await send();
    const controller = new AbortController();
    const cancelled = errorOf(send(controller.signal));
    controller.abort();
    expect(await cancelled).to.include('cancelled');
    // A command without an end would keep the lane's window from moving on.
    await Promise.all(range(LIMITS.window_max).map(() => send()));
  });

  it("wait their turn beyond the client's limit of requests", async () => {
    await app.add('a');
    expect(new Set(await app.states(Array(17_000).fill('a')))).to.eql(new Set(['waiting']));
  });
});
