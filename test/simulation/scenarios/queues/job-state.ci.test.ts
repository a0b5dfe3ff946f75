/** Tests the client library where job features meet, with current nodes and with a member of release 0.3.0. */
import { expect } from 'chai';
import type { Cluster, Handler, Message, Queue } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

const QUIET = { signals: false, onFailure() {} };
const HOUR_MS = 3_600_000;
const DEBOUNCED = { unique: 'key', onDuplicate: 'debounce', delay_ms: 1000, max_wait_ms: 1500 } as const;
const NO_JOBS = { ready: 0, delayed: 0, blocked: 0, taken: 0, dead: 0 };

const untilAborted: Handler = (_, { signal }) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));

describe('the state of jobs', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let observer: Cluster;
  let jobs: Queue;
  let tag = 0;
  const nameOf = (queue: string) => `${queue}{t${tag}}`;
  /** Reads through another client, whose read cannot wait behind the commands of `client`. */
  const counts = (queue = 'jobs') => observer.queue(nameOf(queue)).counts();
  const consume = async (queue = jobs) =>
    (await cluster.result(queue.consume({ visibility_ms: HOUR_MS })))[0] as Message;
  /** Runs `stop` while the cluster cannot commit, and expects it to wait for the cluster. */
  const expectToWaitForCluster = async (stop: () => Promise<unknown>) => {
    let hasResolved = false;
    cluster.pause('n1');
    const stopping = stop().then(() => {
      hasResolved = true;
    });
    await cluster.advance(50);
    const hasResolvedEarly = hasResolved;
    cluster.resume('n1');
    await cluster.result(stopping);
    expect(hasResolvedEarly, 'resolved before the cluster responded').to.equal(false);
  };

  before(async () => {
    cluster = new SimulatedCluster(1);
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('client'));
    observer = await cluster.result(cluster.client('observer'));
  });
  beforeEach(() => {
    tag++;
    jobs = client.queue(nameOf('jobs'));
  });
  after(() => cluster.closeWorkers());

  async function startWorker(handler: Handler, options = {}) {
    const worker = jobs.work(handler, { ...QUIET, ...options });
    await cluster.until(() => worker.progress.running === 1, STEP_TIMEOUT_MS);
    return { worker };
  }

  it('resolves close() only after the aborted and the prefetched jobs are requeued', async () => {
    await cluster.result(jobs.produceMany([1, 2, 3]));
    const { worker } = await startWorker(untilAborted, { prefetch: 2 });
    await expectToWaitForCluster(() => worker.close({ drain_ms: 0 }));
    const states = (await cluster.result(jobs.peek())).map(({ state, failures }) => `${state} ${failures}`);
    expect(states).to.deep.equal(['ready 0', 'ready 0', 'ready 0']);
  });

  for (const method of ['close', 'pause'] as const)
    it(`resolves ${method}() only after the jobs of a response in transit are requeued`, async () => {
      await cluster.result(jobs.produceMany([1, 2]));
      const worker = jobs.work(untilAborted, { ...QUIET, concurrency: 2 });
      await expectToWaitForCluster(() => worker[method]());
      expect(await cluster.result(counts())).to.include({ ready: 2, taken: 0 });
    });

  for (const method of ['close', 'pause'] as const)
    it(`resolves ${method}() only after a nack that a throwing handler did not await`, async () => {
      let fail = () => {};
      await cluster.result(jobs.produce(1));
      const { worker } = await startWorker(async (_, task) => {
        await new Promise<void>((resolve) => {
          fail = resolve;
        });
        void task.nack({ delay_ms: HOUR_MS });
        throw new Error('failed');
      });
      const stopping = worker[method]();
      await cluster.advance(100);
      await expectToWaitForCluster(() => {
        fail();
        return stopping;
      });
      expect(await cluster.result(counts())).to.include({ delayed: 1, taken: 0 });
    });

  it('lets a returned prefetched job expire', async () => {
    await cluster.result(jobs.produceMany([1, 2], { expire_ms: 1000 }));
    const { worker } = await startWorker(untilAborted, { prefetch: 1 });
    await cluster.result(worker.close({ drain_ms: 0 }));
    await cluster.advance(2000);
    expect((await cluster.result(jobs.peek())).map(({ body }) => body)).to.deep.equal([1]);
  });

  const failingAcks: Record<string, (message: Message) => Promise<unknown>> = {
    'ack({ produce })': (message) => message.ack({ produce: [{ queue: nameOf('next'), body: 0 }] }),
    'a transaction': (message) => client.transaction({ ack: [message] }),
  };
  for (const [name, ack] of Object.entries(failingAcks))
    it(`unblocks the message group of a cancelled job after ${name} of a consumed message fails`, async () => {
      await cluster.result(jobs.produceMany([1, 2], { group: 'g' }));
      const message = await consume();
      await cluster.result(jobs.cancel(message.id));
      expect(await expectFailure(cluster, ack(message))).to.include({ code: 'NOT_FOUND' });
      await cluster.advance(200);
      expect(await cluster.result(counts())).to.include({ ready: 1, blocked: 0 });
    });

  it("unblocks the message group of a cancelled job after its handler's transaction has a conflict", async () => {
    const started: unknown[] = [];
    await cluster.result(jobs.produceMany([1, 2], { group: 'g' }));
    const worker = jobs.work(async (body, task) => {
      if (started.push(body) > 1) return;
      await jobs.cancel(task.id);
      await client.transaction({ check: [{ key: nameOf('key'), version: 7 }], ack: [task] });
    }, QUIET);
    await cluster.until(() => started.length === 2, 1000);
    await cluster.result(worker.close());
  });

  it('deletes the schedules, jobs, settings and pauses of a queue', async () => {
    await cluster.result(jobs.produceMany([1, 2, 3, 4], { group: (_, i) => (i > 0 ? 'g' : undefined) }));
    await cluster.result((await consume()).reject('dead'));
    await consume();
    await cluster.result(jobs.produce(5, { delay_ms: HOUR_MS }));
    await cluster.result(jobs.schedule('hourly', 0, { every_ms: HOUR_MS }));
    const defaults = await cluster.result(jobs.settings());
    await cluster.result(jobs.settings({ concurrency: 2, keep_ms: HOUR_MS, paused: true }));
    await cluster.result(jobs.pause({ for_ms: HOUR_MS }));
    expect(await cluster.result(jobs.delete())).to.deep.equal({ jobs: 5, schedules: 1 });
    expect(await cluster.result(counts())).to.include(NO_JOBS);
    expect(await cluster.result(jobs.settings())).to.deep.equal(defaults);
    expect(await cluster.result(jobs.throttling())).to.include({ paused_ms: 0 });
  });

  it('redrives up to `n` dead letters, and then the rest', async () => {
    await cluster.result(jobs.produceMany([1, 2, 3]));
    for (let i = 0; i < 3; i++) await cluster.result((await consume()).reject('dead'));
    expect([await cluster.result(jobs.redrive({ n: 1 })), await cluster.result(jobs.redrive())]).to.deep.equal([1, 2]);
  });

  const waysToDebounce: Record<string, () => Promise<unknown>> = {
    produce: () => jobs.produce(1, DEBOUNCED),
    produceMany: () => jobs.produceMany([1], DEBOUNCED),
    'a transaction': () => client.transaction({ produce: [{ queue: nameOf('jobs'), body: 1, ...DEBOUNCED }] }),
    async 'ack({ produce })'() {
      const source = client.queue(nameOf('source'));
      await source.produce(0);
      const [message] = await source.consume();
      await message?.ack({ produce: [{ queue: nameOf('jobs'), body: 1, ...DEBOUNCED }] });
    },
  };
  for (const [name, debounce] of Object.entries(waysToDebounce))
    it(`limits debouncing to \`max_wait_ms\` in ${name}`, async () => {
      await cluster.result(debounce());
      await cluster.advance(800);
      await cluster.result(debounce());
      await cluster.advance(750);
      expect(await cluster.result(counts())).to.include({ ready: 1, delayed: 0 });
    });

  /** Adds a root in `jobs`, a middle job in `middle`, and its two children in `leaves`. */
  async function addFlow(onDead: 'fail' | 'ignore' = 'fail') {
    const leaves = client.queue(nameOf('leaves'));
    const children = [
      { queue: nameOf('leaves'), body: 1 },
      { queue: nameOf('leaves'), body: 2, onDead },
    ];
    const middle = { queue: nameOf('middle'), body: 0, children };
    const root = await cluster.result(client.flow({ queue: nameOf('jobs'), body: 0, children: [middle] }));
    const [first, second] = (root.children[0]?.children ?? []).map(({ id }) => id) as [number, number];
    return { rootId: root.id, leaves, first, second };
  }

  it('retries all dead jobs of a flow, given any of its jobs', async () => {
    const { leaves, second } = await addFlow();
    for (let i = 0; i < 2; i++) await cluster.result((await consume(leaves)).reject('dead'));
    expect(await cluster.result(leaves.retryFlow(second))).to.equal(4);
    expect(await cluster.result(counts('leaves'))).to.include({ ready: 2 });
    for (const queue of ['middle', 'jobs']) expect(await cluster.result(counts(queue))).to.include({ blocked: 1 });
  });

  it('cancels all jobs of a flow, and a job without a flow alone', async () => {
    const { leaves, first } = await addFlow();
    const { id } = await cluster.result(leaves.produce(3));
    expect(await cluster.result(leaves.cancelFlow(first))).to.equal(4);
    expect(await cluster.result(leaves.cancelFlow(id))).to.equal(1);
    for (const queue of ['leaves', 'middle', 'jobs']) expect(await cluster.result(counts(queue))).to.include(NO_JOBS);
    expect(await expectFailure(cluster, leaves.cancelFlow(first))).to.include({ code: 'NOT_FOUND' });
  });

  it('retries nothing if the removal of a child has failed its parent', async () => {
    const { rootId, leaves, second } = await addFlow();
    await cluster.result(leaves.cancel(second));
    await cluster.result((await consume(leaves)).reject('dead'));
    expect(await expectFailure(cluster, jobs.retryFlow(rootId))).to.include({ code: 'WRONG_STATE', definite: true });
    expect(await cluster.result(counts('leaves'))).to.include({ dead: 1 });
  });

  it('reports a needed child that was removed after its parent had failed', async () => {
    const { rootId, leaves, second } = await addFlow();
    await cluster.result((await consume(leaves)).reject('dead'));
    await cluster.result(leaves.cancel(second));
    const { code, definite, message } = await expectFailure(cluster, jobs.retryFlow(rootId));
    expect([code, definite]).to.deep.equal(['WRONG_STATE', false]);
    expect(message).to.include(`child ${second} of queue ${nameOf('leaves')} was removed`);
  });

  it('retries a flow in which an ignored child has lost its own child', async () => {
    const queue = nameOf('jobs');
    const optional = { queue, body: 2, onDead: 'ignore', children: [{ queue, body: 3, delay_ms: HOUR_MS }] } as const;
    const root = await cluster.result(client.flow({ queue, body: 0, children: [{ queue, body: 1 }, optional] }));
    await cluster.result(jobs.cancel(root.children[1]?.children[0]?.id as number));
    await cluster.result((await consume()).reject('dead'));
    await cluster.result(jobs.retryFlow(root.id));
    await cluster.result((await consume()).ack());
    expect((await consume()).id).to.equal(root.id);
  });

  it('refuses to retry an ignored child that has lost its own child, once its parent has completed', async () => {
    const queue = nameOf('jobs');
    const optional = { queue, body: 1, onDead: 'ignore', children: [{ queue, body: 2 }] } as const;
    const [child] = (await cluster.result(client.flow({ queue, body: 0, children: [optional] }))).children;
    await cluster.result(jobs.cancel(child?.children[0]?.id as number));
    await cluster.result((await consume()).ack());
    expect(await cluster.result(jobs.retryFlow(child?.id as number).catch(({ code }) => code))).to.equal('WRONG_STATE');
  });

  it('retries a flow whose removed child is ignored', async () => {
    const { rootId, leaves, second } = await addFlow('ignore');
    await cluster.result(leaves.cancel(second));
    await cluster.result((await consume(leaves)).reject('dead'));
    expect(await cluster.result(jobs.retryFlow(rootId))).to.equal(3);
  });
});
