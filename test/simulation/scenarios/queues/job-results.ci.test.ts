/** Tests job results, progress and rate limits from the client library through simulated nodes. */
import { expect } from 'chai';
import { RESULT_RETRY_MS_MAX } from '../../../../protocol/client/queues/workers/result-retries.js';
import type {
  Cluster,
  Handler,
  JobEvent,
  Queue,
  Task,
  WorkFailure,
  WorkOptions,
} from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('job results and events', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue;
  let jobEvents: JobEvent[];
  let warnings: string[];
  let rejections: unknown[];
  const onWarning = ({ message }: Error) => void warnings.push(message);
  const onRejection = (error: unknown) => void rejections.push(error);
  let defaultWarningListeners: NodeJS.WarningListener[];

  beforeEach(async () => {
    cluster = await startCluster({ segment_bytes: 256 << 10 });
    client = await cluster.result(cluster.client('a'));
    jobs = client.queue('jobs');
    [jobEvents, warnings, rejections] = [[], [], []];
    defaultWarningListeners = process.listeners('warning');
    process.removeAllListeners('warning').on('warning', onWarning).on('unhandledRejection', onRejection);
    await cluster.result(jobs.settings({ keep_ms: 600_000 }));
    await cluster.result(jobs.listen((event) => void jobEvents.push(event)));
  });

  afterEach(async () => {
    await flushProcessEvents();
    process.off('warning', onWarning).off('unhandledRejection', onRejection);
    for (const listener of defaultWarningListeners) process.on('warning', listener);
    expect(rejections).to.deep.equal([]);
  });

  const flushProcessEvents = () => new Promise((resolve) => setImmediate(resolve));
  const sleep = (ms: number) => new Promise<void>((resolve) => cluster.time.schedule(ms, resolve, cluster.testProcess));
  const eventSummaries = () => jobEvents.map((event) => (event.kind === 'progress' ? event.value : event.kind));

  /** Runs a worker until one job has completed or failed. */
  async function runOneJob(handler: Handler, options: WorkOptions = {}, body: unknown = 1) {
    const stop = new AbortController();
    const { id } = await cluster.result(jobs.produce(body));
    const work = jobs.work(handler, { ...options, signals: false, signal: stop.signal });
    await cluster.until(
      () => jobEvents.some((event) => 'id' in event && event.id === id && event.kind !== 'progress'),
      3 * STEP_TIMEOUT_MS + RESULT_RETRY_MS_MAX,
    );
    stop.abort();
    const counts = await cluster.result(work);
    await cluster.advance(100);
    await flushProcessEvents();
    return { counts, report: await cluster.result(jobs.result(id)) };
  }

  it("preserves Date values in a job's body, progress and result", async () => {
    const body = { at: [new Date(-1500)] };
    const { report } = await runOneJob((job, task) => task.progress(job).then(() => job), {}, body);
    expect(eventSummaries()).to.deep.equal([body, 'completed']);
    expect(report).to.deep.include({ value: body }).and.not.to.have.property('resultError');
  });

  it('completes a job once if its result cannot be encoded, and reports the reason', async () => {
    const failures: WorkFailure[] = [];
    const { report, counts } = await runOneJob(() => ({ rows: new Map() }), {
      onFailure: (event) => failures.push(event),
    });
    for (const event of [report, ...jobEvents]) {
      expect(event).to.include({ kind: 'completed', value: undefined });
      expect(event).to.have.property('resultError').that.contains('a Map at rows');
    }
    expect(counts).to.include({ done: 1, failed: 0 });
    expect(failures).to.have.length(1);
    expect(failures[0]).to.nested.include({ completed: true, 'error.code': 'INVALID' });
  });

  it('warns that a job with an oversized result has completed', async () => {
    const { report } = await runOneJob(() => Buffer.alloc(17_000_000));
    expect(report).to.have.property('resultError').that.contains('17000005 bytes, and the limit is 16 MiB');
    expect(warnings.join()).to.match(
      /^queue jobs: message 1 completed, but its result was not stored: the job's result has/,
    );
  });

  it('completes a job and reports the reason if the disks have no space for its result', async () => {
    const filler = client.queue('filler');
    const fillDisks = async () => {
      for (const id of cluster.ids) cluster.disk(id).faults.setFreeSpace(0);
      while (await filler.enqueue(Buffer.alloc(8000)).catch(() => 0));
      // The leader admits results until the followers, too, have measured and reported their full disks.
      await sleep(2000);
      return 'x'.repeat(5000);
    };
    const { report } = await runOneJob(fillDisks, { onFailure() {} });
    expect(report).to.have.property('resultError').that.contains('have free disk space');
  });

  it('delivers unawaited progress in order before the completion, and ignores progress after it', async () => {
    let finishedTask: Task | undefined;
    await runOneJob((_, task) => {
      finishedTask = task;
      for (const percent of [10, 50, 100]) void task.progress(percent);
    });
    await cluster.result(finishedTask?.progress(101) ?? Promise.reject());
    expect([eventSummaries(), warnings]).to.deep.equal([[10, 50, 100, 'completed'], []]);
  });

  it("delivers unawaited progress before the job's failure", async () => {
    const handler: Handler = (_, task) => {
      void task.progress(10);
      throw new Error('no');
    };
    await runOneJob(handler, { onFailure() {} });
    expect(eventSummaries()).to.deep.equal([10, 'failed']);
  });

  it('coalesces thousands of progress updates during a failover, and delivers the latest value', async () => {
    const promises = new Set<unknown>();
    await runOneJob(async (_, task) => {
      cluster.kill(leaderOf(cluster));
      for (let i = 1; i <= 5000; i++) {
        promises.add(task.progress(i));
        if (i % 100 === 0) await sleep(1);
      }
    });
    expect(eventSummaries().slice(-2)).to.deep.equal([5000, 'completed']);
    expect(jobEvents.length).to.be.below(100);
    expect(promises.size).to.be.below(500);
  });

  it('warns once if unawaited progress() calls cannot store their values, and rejects awaited ones', async () => {
    let codes: unknown[] = [];
    const values = [new Set(), 'x'.repeat(70_000)];
    await runOneJob(async (_, task) => {
      codes = await Promise.all(values.map((value) => task.progress(value).catch(({ code }) => code)));
      await flushProcessEvents();
      codes.push(warnings.length);
      for (const value of values) void task.progress(value);
    });
    expect([codes, eventSummaries(), warnings.length]).to.deep.equal([['INVALID', 'TOO_BIG', 0], ['completed'], 1]);
    expect(warnings[0]).to.contain('progress() of message 1 failed and was not awaited: cannot store a Set');
  });

  it('retries a job whose unawaited nack failed, even if the handler keeps running', async () => {
    const handler: Handler = async (_, task) => {
      void task.nack({ delay_ms: -1 });
      await sleep(100);
    };
    await runOneJob(handler, { onFailure() {} });
    expect(eventSummaries()).to.deep.equal(['failed']);
  });

  it('causes no unhandled rejection for unawaited calls on a message that was redelivered', async () => {
    await cluster.result(jobs.produce(1));
    const [stale] = await cluster.result(jobs.consume({ visibility_ms: 100 }));
    await cluster.result(jobs.consume({ wait_ms: 5000 }));
    if (stale === undefined) throw new Error('no message');
    void [stale.ack(), stale.ack({ result: 1 }), stale.nack(), stale.extend(), stale.reject()];
    expect(await expectFailure(cluster, stale.extend())).to.include({ code: 'STALE_RECEIPT' });
  });

  it('causes no unhandled rejection or warning for unawaited task calls after the client has closed', async () => {
    let task: Task | undefined;
    await cluster.result(jobs.produce(1));
    const handler: Handler = (_, startedTask) => {
      task = startedTask;
      return new Promise(() => {});
    };
    const work = jobs.work(handler, { signals: false });
    await cluster.until(() => task !== undefined, STEP_TIMEOUT_MS);
    await cluster.result(Promise.all([client.close(), work]));
    void [task?.progress(1), task?.extend(), task?.nack(), task?.reject(), task?.ack()];
    await cluster.advance(100);
    await flushProcessEvents();
    expect(warnings).to.deep.equal([]);
  });

  it('turns exceptions in listeners into process warnings', async () => {
    const fail = () => {
      throw Object.create(null);
    };
    await cluster.result(jobs.listen(async () => fail()));
    await runOneJob(fail, { onFailure: fail, onProgress: async () => fail() });
    const names = warnings.map((warning) => /^queue jobs: (.*) threw: /.exec(warning)?.[1]);
    expect(names).to.have.members(['a listener', 'onFailure', 'onProgress']);
  });

  it('enforces the rate limit across a pause, redeliveries, dequeues and a restart of all nodes', async () => {
    await cluster.result(jobs.settings({ rate: 10 }));
    await cluster.result(jobs.produceMany(Array(100).fill(1)));
    const times: number[] = [];
    const consumeFor = async (ms: number) => {
      for (const end = cluster.time.now() + ms; cluster.time.now() < end;) {
        const messages = await jobs.consume({ n: 5, wait_ms: 500 });
        for (const _ of messages) times.push(cluster.time.now());
        await messages[0]?.nack({ release: true });
        if ((await jobs.dequeue()) !== undefined) times.push(cluster.time.now());
      }
    };
    await cluster.result(consumeFor(500));
    await cluster.result(jobs.pause().then(() => sleep(1100).then(() => jobs.resume())));
    await cluster.result(consumeFor(800));
    for (const id of cluster.ids) cluster.kill(id);
    cluster.start(...cluster.ids);
    await cluster.result(consumeFor(2500));
    expect(Math.max(...times.map((from) => times.filter((t) => t >= from && t < from + 1000).length))).to.equal(10);
  });
});
