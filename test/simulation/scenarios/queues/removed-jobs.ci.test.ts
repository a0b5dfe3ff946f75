/** Tests how workers and waiting callers see removed, purged and redriven jobs, using the real client library. */
import { expect } from 'chai';
import type { Cluster, JobEvent, Queue, Task } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;
const QUIET_WORKER_OPTIONS = { signals: false, onFailure() {} };

describe('job removal', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue;
  let queueCount = 0;

  before(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('client'));
  });
  beforeEach(() => {
    jobs = client.queue(`jobs${queueCount++}`);
  });
  after(() => cluster.closeWorkers());

  /** Starts a worker on two jobs of one message group. Its handlers run until `finish` is called. */
  async function startWorker(options = {}) {
    const tasks: Task[] = [];
    let finish = () => {};
    await cluster.result(jobs.produceMany([1, 2], { group: 'g' }));
    const handler = (_: unknown, task: Task) =>
      new Promise<void>((resolve) => {
        tasks.push(task);
        finish = resolve;
      });
    void jobs.work(handler, { ...QUIET_WORKER_OPTIONS, concurrency: 2, ...options });
    await cluster.until(() => tasks.length > 0, 5000);
    return { tasks, first: tasks[0] as Task, finish };
  }

  it("aborts the handler's signal even without job events, and blocks the message group until the handler ends", async () => {
    const { tasks, first, finish } = await startWorker();
    await cluster.result(jobs.remove(first.id));
    await cluster.advance(2500);
    expect(first.signal.reason).to.include({ code: 'NOT_FOUND' });
    expect(await cluster.result(jobs.counts())).to.include({ ready: 0, delayed: 0, blocked: 1, taken: 0 });
    finish();
    await cluster.until(() => tasks.length === 2, 1000);
  });

  it('unblocks the message group when the handler ends after its extend() was rejected', async () => {
    const { tasks, first, finish } = await startWorker();
    await cluster.result(jobs.purge({ state: 'taken' }));
    expect(await cluster.result(first.extend().catch(({ code }) => code))).to.equal('NOT_FOUND');
    finish();
    await cluster.until(() => tasks.length === 2, 1000);
  });

  it('frees the worker at limit_ms if the handler of a removed job ignores the abort signal', async () => {
    const { tasks, first } = await startWorker({ concurrency: 1, limit_ms: 3000 });
    await cluster.result(jobs.remove(first.id));
    await cluster.until(() => tasks.length === 2, 3500);
  });

  it('does not abort the signal of a job that its own handler has acknowledged', async () => {
    const { first } = await startWorker();
    await cluster.result(first.ack());
    await cluster.advance(2500);
    expect(first.signal.aborted).to.equal(false);
  });

  it('resolves waiting result() calls, and sends a listener one event per job', async () => {
    await cluster.result(jobs.settings({ keep_ms: HOUR_MS }));
    const events: JobEvent[] = [];
    await cluster.result(jobs.listen((event) => events.push(event)));
    const ids = (await cluster.result(jobs.produceMany([1, 2, 3]))).map(({ id }) => id);
    const results = Promise.all(ids.map((id) => jobs.result(id, { wait_ms: HOUR_MS })));
    await cluster.advance(200);
    await cluster.result(jobs.remove(ids[1] as number));
    await cluster.result(jobs.purge());
    expect((await cluster.result(results)).map((report) => report?.kind)).to.deep.equal([
      'purged',
      'removed',
      'purged',
    ]);
    expect(events.map((event) => 'id' in event && event.id)).to.deep.equal([ids[1], ids[0], ids[2]]);
  });

  it('does not make result() wait for a removed job whose event is no longer retained', async () => {
    await cluster.result(jobs.settings({ keep_ms: 100 }));
    const { id } = await cluster.result(jobs.produce(1));
    await cluster.result(jobs.remove(id));
    await cluster.advance(500);
    const startedAt = cluster.time.now();
    expect(await cluster.result(jobs.result(id, { wait_ms: 5000 }))).to.equal(undefined);
    expect(cluster.time.now() - startedAt).to.be.below(5000);
  });

  it('resolves waiting result() calls even if event retention is disabled at the same moment', async () => {
    await cluster.result(jobs.settings({ keep_ms: HOUR_MS }));
    const ids = (await cluster.result(jobs.produceMany([1, 2]))).map(({ id }) => id);
    const results = Promise.all(ids.map((id) => jobs.result(id, { wait_ms: HOUR_MS })));
    await cluster.advance(200);
    await cluster.result(Promise.all([...ids.map((id) => jobs.remove(id)), jobs.settings({ keep_ms: 0 })]));
    expect((await cluster.result(results)).map((report) => report?.kind)).to.deep.equal(['removed', 'removed']);
  });

  it('returns the new result of a redriven job, not its earlier failure', async () => {
    await cluster.result(jobs.settings({ keep_ms: HOUR_MS }));
    const { id } = await cluster.result(jobs.produce(1));
    const [message] = await cluster.result(jobs.consume());
    const early = jobs.result(id, { wait_ms: HOUR_MS });
    await cluster.advance(200);
    await cluster.result(Promise.all([message?.reject('bad'), jobs.redrive()]));
    const late = jobs.result(id, { wait_ms: HOUR_MS });
    await cluster.advance(200);
    void jobs.work(() => 'good', QUIET_WORKER_OPTIONS);
    for (const report of await cluster.result(Promise.all([early, late]))) expect(report).to.include({ value: 'good' });
  });
});
