/** Counts the round trips of concurrent BullMQ calls, and checks that the calls keep their order. */

import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import * as library from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Client } from '../../../protocol/client/cluster.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { LINE_STATUS } from '../../../protocol/schema/services/cache.js';
import { bullMQKeyOf } from '../../../protocol/schema/services/queues/bullmq-format.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { errorOf, HOUR_MS, namesOf, ScenarioApp, TOKEN } from '../../support/client/bullmq/scenario.js';

const CALL_COUNT = 100;
const range = (length: number) => [...Array(length).keys()];
const bulkOf = (count: number, opts: (i: number) => library.JobsOptions = () => ({})) =>
  range(count).map((i) => ({ name: `${i}`, data: {}, opts: opts(i) }));

describe('the round trips of concurrent BullMQ calls', () => {
  let nodes: TestCluster;
  let cluster: Cluster;
  let app: ScenarioApp;
  let flows: ReturnType<ScenarioApp['flows']>;
  /** Delayed jobs with generated ids. */
  let jobs: library.Job[];

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
  });
  beforeEach(async () => {
    cluster = await nodes.connect({ timeout_ms: 30_000 });
    app = new ScenarioApp({ library, factory: createBullMQBackend(cluster), connection: {} });
    flows = app.flows();
    jobs = await app.queue.addBulk(bulkOf(CALL_COUNT, () => ({ delay: HOUR_MS })));
    await Promise.all([flows.waitUntilReady(), app.queue.jobScheduler, app.queue.getMeta()]);
  });
  afterEach(() => app.close());
  after(() => nodes?.close());

  /** Holds the requests and releases them together, so only a request that waits for a response starts a round. */
  async function countRounds(call: (i: number) => Promise<unknown>): Promise<number> {
    const held: (() => Promise<unknown>)[] = [];
    const client = cluster as Client;
    for (const name of ['request', 'command', 'read'] as const) {
      const send = client[name].bind(client) as (...args: unknown[]) => Promise<unknown>;
      const hold = (...args: unknown[]) =>
        new Promise((resolve, reject) => held.push(() => send(...args).then(resolve, reject)));
      mock.method(client, name, hold);
    }
    const calls: Promise<unknown>[] = [];
    for (const i of range(CALL_COUNT)) await setImmediate(calls.push(call(i)));
    let rounds = 0;
    let isDone = false;
    const done = Promise.all(calls).finally(() => {
      isDone = true;
    });
    for (; !isDone; await setImmediate()) {
      if (held.length > 0) rounds++;
      await Promise.all(held.splice(0).map((send) => send()));
    }
    await done;
    return rounds;
  }

  const add = (options: library.JobsOptions = {}) => app.queue.add('new', {}, options);
  const jobAt = (i: number) => jobs[i] as library.Job;
  const getJob = (i: number) => app.queue.getJob(String(jobAt(i).id));
  const upsert = (id: string, every = HOUR_MS) => app.queue.upsertJobScheduler(id, { every });
  const CALLS: Record<string, (i: number) => Promise<unknown>> = {
    add: () => add(),
    'add with a jobId': (i) => add({ jobId: `job${i}` }),
    'add with a delay': () => add({ delay: HOUR_MS }),
    'add with deduplication': (i) => add({ deduplication: { id: `d${i % 3}`, ttl: HOUR_MS } }),
    addBulk: () => app.queue.addBulk(bulkOf(10)),
    getJob,
    getState: (i) => jobAt(i).getState(),
    getJobCounts: () => app.queue.getJobCounts(),
    getJobs: () => app.queue.getJobs(['delayed'], 2, 4),
    isPaused: () => app.queue.isPaused(),
    remove: (i) => jobAt(i).remove(),
    updateData: (i) => jobAt(i).updateData(i),
    promote: (i) => jobAt(i).promote(),
    changePriority: (i) => jobAt(i).changePriority({ priority: i }),
    upsertJobScheduler: (i) => upsert(`s${i % 3}`),
    removeJobScheduler: (i) => app.queue.removeJobScheduler(`s${i % 3}`),
  };

  for (const [name, call] of Object.entries(CALLS))
    it(`are at most 4 for ${name}, between adds and between reads`, async () => {
      expect(await countRounds((i) => (i % 2 ? call(i) : i < CALL_COUNT / 2 ? add() : getJob(i)))).to.be.within(1, 4);
    });

  it('are 1 for flows', async () => {
    expect(await countRounds((i) => flows.add(app.node(`p${i}`, {}, [app.node(`c${i}`)])))).to.equal(1);
  });

  it('are 2 for plain adds, which share 2 commands', async () => {
    expect(await countRounds(() => add())).to.equal(2);
    expect(Object((cluster as Client).request).mock.callCount()).to.equal(2);
  });

  it('take no detour through a follower for a read', async () => {
    await using three = await startTestCluster({ nodes: 3 });
    const client = await three.connect();
    for (const queue of range(8).map((i) => `{p${i}}mail`)) {
      const { node } = await client.command('bullmq.add', [0, [], []], { queue });
      expect((await client.read('bullmq.status', [], { queue })).node).to.equal(node);
    }
  });

  it('show each read exactly the changes before it', async () => {
    const counts = range(20).map(() => Promise.all([add(), app.queue.getWaitingCount()]).then(([, count]) => count));
    expect(await Promise.all(counts)).to.eql(range(20).map((i) => i + 1));
  });

  it('add no job of a bulk after the later call that makes room for it', async () => {
    await cluster.queue(`{bull}${app.name}`).settings({ max_messages: CALL_COUNT + 1 });
    const backend = app.queue.getBackend();
    const entries = ['a', 'b'].map((jobId) => ({ job: { ...jobAt(0).asJSON(), opts: {} }, jobId }));
    const [error] = await Promise.all([errorOf(backend.addJobs(entries)), backend.remove('1', true)]);
    expect(error).to.include('full');
    expect(await app.queue.getRanges(['waiting'])).to.eql(['a']);
  });

  it('add the neighbours of an invalid job, before a later read', async () => {
    const backend = app.queue.getBackend();
    const entries = ['a', '', 'b'].map((id) => ({
      job: { ...jobAt(0).asJSON(), opts: { deduplication: { id } } },
      jobId: '',
    }));
    const [error, [count]] = await Promise.all([
      errorOf(backend.addJobs(entries)),
      backend.getCounts(['waiting']),
      backend.pause(true),
    ]);
    expect([error, count]).to.eql(['a deduplication id must not be empty', 2]);
  });

  it('keep a scheduler and a deduplicated job before later jobs, after reads of their keys', async () => {
    await cluster.cache().get(bullMQKeyOf(`{bull}${app.name}`, 'deduplication', 'd'));
    await app.queue.getJobScheduler('s');
    const scheduled = upsert('s');
    await setImmediate();
    await Promise.all([scheduled, app.add('d', { deduplication: { id: 'd', ttl: HOUR_MS } }), jobAt(0).promote()]);
    expect(namesOf(await app.queue.getWaiting())).to.eql(['s', 'd', '0']);
  });

  it("need no recall for a scheduler's key, which the cache reads and writes without holding it", async () => {
    const key = bullMQKeyOf(`{bull}${app.name}`, 'scheduler', 's');
    const cache = cluster.cache<number>();
    await cache.set(key, 1, { durability: 'memory' });
    await cache.update(key, (value = 0) => value + 1, { durability: 'memory' });
    expect(await cache.get(key)).to.equal(2);
    const { value } = await cluster.read('line.find', [], { key });
    expect(LINE_STATUS.toFields(value as never)).to.deep.include({ owner: 0, sharers: [] });
  });

  it('show each read of a scheduler the upsert before it', async () => {
    const reads: Promise<unknown>[] = [];
    for (const hours of [1, 2, 3]) {
      void upsert('s', hours * HOUR_MS);
      await setImmediate();
      await setImmediate(reads.push(app.queue.getJobScheduler('s').then((found) => Number(found?.every) / HOUR_MS)));
    }
    expect(await Promise.all(reads)).to.eql([1, 2, 3]);
  });

  it('return all of a job that takes two reads, although a later call removes it', async () => {
    const text = 'x'.repeat(900_000);
    await app.add('large', {}, text);
    await (await app.take()).moveToCompleted(text, TOKEN, false);
    const [, job] = await Promise.all([add(), app.queue.getJob('large'), app.queue.remove('large')]);
    expect(job?.returnvalue === text).to.equal(true);
  });

  it('finish the removal of a large flow before a read, and before an add with its id', async () => {
    const children = range(600).map((i) => app.node(`c${i}`));
    await flows.add(app.node('parent', {}, children));
    const [, count] = await Promise.all([app.queue.remove('parent'), app.queue.getWaitingCount(), app.queue.pause()]);
    expect(count).to.equal(0);
    await flows.add(app.node('parent', {}, children));
    await Promise.all([app.queue.remove('parent'), app.add('parent', {}, 'again'), app.queue.resume()]);
    expect((await app.get('parent')).data).to.equal('again');
  });
});
