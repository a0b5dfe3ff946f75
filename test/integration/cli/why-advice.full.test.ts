/** Checks that a diagnosis omits nothing that a user must know before following its advice. */
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster, Diagnosis, JobReference, Queue } from '../../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { ScenarioApp, TOKEN } from '../../support/client/bullmq/scenario.js';
import { createCommandContext, runForResult } from '../../support/tui/command-fakes.js';
import { until } from '../../support/until.js';

const HOUR_MS = 3_600_000;

let nodes: TestCluster;
let cluster: Cluster;
let queueCount = 0;
let name: string;
let queue: Queue;

const connect = () => nodes.connect({ timeout_ms: 30_000 });
const run = (line: unknown) => runForResult(createCommandContext(cluster), String(line));
const causesOf = (diagnosis: Diagnosis) => [diagnosis, ...diagnosis.others].map((one) => `${one.scope} ${one.cause}`);

describe('the advice of why', () => {
  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
  });
  beforeEach(async () => {
    cluster = await connect();
    name = `jobs${++queueCount}`;
    queue = cluster.queue(name);
  });
  afterEach(() => cluster.close());
  after(() => nodes?.close());

  it('explains how to find the name of a queue if it finds no job', async () => {
    for (const job of [undefined, 1, { key: 'k' }]) {
      expect((await queue.why(job)).message).to.match(/`queues`.*\{bull\}/);
      expect((await cluster.queue('{shop}typo').why(job)).message).to.match(/`queues`$/);
    }
  });

  it('does not question the name of a paused queue', async () => {
    await queue.pause();
    expect((await queue.why()).others[0]?.message).to.equal(`queue ${name} has no unfinished jobs`);
  });

  it('recommends Number() only for a job id that is a string of digits', async () => {
    const errorOf = (job: unknown) => queue.why(job as JobReference).catch(String);
    for (const job of ['1', { id: '1' }]) expect(await errorOf(job)).to.include('Number(id)');
    for (const job of ['a1', { id: 'a1' }])
      expect(await errorOf(job))
        .to.include('{ key }')
        .and.not.include('Number(');
  });

  for (const limit of ['rate=1/1h', 'concurrency=1', 'partition-rate=1/1h', 'partition-concurrency=1'])
    it(`names the setting of ${limit}, and does not advise turning it off`, async () => {
      await run(`queue ${name} set ${limit}`);
      await queue.produceMany([1, 2], { partition: 'p' });
      await queue.consume();
      for (const { message, command } of [await queue.why(), await queue.why(2)]) {
        expect(message).to.include(`(setting: ${limit.split('=')[0]})`);
        expect(command).to.equal(null);
      }
    });

  it('includes the delay of a debounced job whose predecessor is running', async () => {
    await queue.produce(1, { unique: 'u' });
    const [running] = await queue.consume();
    await queue.produce(2, { unique: 'u', onDuplicate: 'debounce', delay_ms: HOUR_MS });
    const diagnosis = await queue.why(2);
    expect(causesOf(diagnosis)).to.deep.equal(['job unique', 'job delayed', 'queue busy']);
    expect(diagnosis.others[0]?.until_ms).to.be.closeTo(HOUR_MS, 60_000);
    await running?.ack();
    await run(diagnosis.others[0]?.command);
    expect(await queue.consume()).to.have.length(1);
  });

  for (const [evidence, arrange] of Object.entries({
    'a schedule': () => queue.schedule('yearly', 1, { cron: '0 3 1 7 *' }),
    'a worker': () => queue.work(() => {}, { signals: false }).ready,
    'a delayed job': () => queue.produce(1, { delay_ms: HOUR_MS }),
  }))
    it(`does not question the name of a queue with ${evidence}`, async () => {
      await arrange();
      for (const job of [undefined, 9, { key: 'k' }]) expect((await queue.why(job)).message).not.to.include('`queues`');
    });

  it('names the states of a worker that the cluster cannot distinguish', async () => {
    await queue.produceMany([1, 2]);
    await (await queue.consume())[0]?.extend();
    expect((await queue.why(1)).message).to.match(/has been running for \d+m?s, unless its worker has stopped/);
    expect((await queue.why(2)).message).to.include('may be busy, paused');
  });

  it('advises no promotion for a queue whose job waits for a delayed child', async () => {
    await cluster.flow({ queue: name, body: 0, children: [{ queue: name, body: 0, delay_ms: HOUR_MS }] });
    expect(await queue.why()).to.include({ cause: 'children', command: null });
  });

  describe('for a BullMQ queue', () => {
    let app: ScenarioApp;
    const fetch = (options: Partial<bullmq.WorkerOptions>) =>
      app.worker(null, options).getNextJob(TOKEN, { block: false });
    const limitTo = (max: number) => fetch({ limiter: { max, duration: HOUR_MS } });

    beforeEach(() => {
      app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(cluster), connection: {} }, name);
      queue = cluster.queue(`{bull}${name}`);
    });
    afterEach(() => app.close());

    it("does not advise running a scheduler's next job early", async () => {
      const job = await app.queue.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' });
      for (const diagnosis of [await queue.why(), await queue.why({ key: String(job.id) })]) {
        expect(diagnosis).to.include({ cause: 'delayed', command: null });
        expect(diagnosis.message).to.include('scheduler');
      }
    });

    for (const [source, arrange] of Object.entries({
      '`limiter`': () => limitTo(1),
      'global rate limit': () => app.queue.setGlobalRateLimit(1, HOUR_MS).then(() => app.completeNext()),
      'rateLimit()': () => app.queue.rateLimit(HOUR_MS),
    }))
      it(`reports the ${source} instead of missing workers`, async () => {
        await app.addAll('ab');
        await arrange();
        const diagnosis = await queue.why();
        expect(diagnosis).to.deep.include({ cause: 'rate', command: null, others: [] });
        expect(diagnosis.message).to.include(source);
      });

    it('does not blame a limiter that allows more jobs', async () => {
      await app.addAll('ab');
      await limitTo(2);
      expect(causesOf(await queue.why())).to.deep.equal(['queue busy']);
    });

    it('finds an expired lock behind a valid one', async () => {
      await app.addAll('ab');
      await app.take();
      await fetch({ lockDuration: 1 });
      await until('the lock expires', async () => (await queue.why()).cause === 'stalled');
      expect(await queue.why({ key: 'a' })).to.include({ cause: 'running' });
    });

    it('advises no retry for a queue that only retains a failed job', async () => {
      await app.add('a');
      await app.failNext();
      expect(await queue.why()).to.include({ cause: 'dead', command: null });
    });

    it('advises the retry of a failed child that blocks its parent', async () => {
      await app.flows().add(app.node('p', {}, [app.node('c')]));
      await app.failNext();
      await run((await queue.why()).command);
      expect(await app.completeAll()).to.have.length(2);
    });

    it('advises no retry of a parent whose child is still failed', async () => {
      await app.flows().add(app.node('p', {}, [app.node('c', { failParentOnFailure: true })]));
      await app.failNext();
      await app.failNext();
      expect(await queue.why({ key: 'p' })).to.include({ cause: 'dead', command: null });
    });

    it('does not blame a failed child whose removal has released its parent', async () => {
      await app.flows().add(app.node('p', {}, [app.node('c', { removeOnFail: true })]));
      await app.failNext();
      expect(await queue.why()).to.include({ cause: 'no-workers', blocker: null });
    });
  });

  describe('after a worker died with three jobs', () => {
    let started: number[];
    const startWorker = (client: Cluster) =>
      client.queue(name).work((_, task) => void started.push(task.id), { signals: false }).ready;

    beforeEach(async () => {
      started = [];
      await queue.produceMany([1, 2, 3]);
      for (const message of await (await connect()).queue(name).consume({ n: 3 })) await message.extend();
      await cluster.command('session.close', [(await queue.why(1)).worker as number]);
      for (const id of [1, 2, 3])
        await until(`job ${id} waits for an idle worker`, async () => (await queue.why(id)).until_ms !== null);
    });

    it('reports before a promotion that the only worker runs a quarantined job alone', async () => {
      await queue.consume();
      await startWorker(cluster);
      const diagnosis = await queue.why();
      expect(causesOf(diagnosis)).to.deep.equal(['job quarantined', 'queue quarantined']);
      await run((await queue.why(2)).command);
      expect(causesOf(await queue.why(2))).to.deep.equal(['queue quarantined']);
      await startWorker(await connect());
      await until('job 2 starts', () => started.includes(2));
    });

    it('reports a busy worker as reserved only for the jobs behind the first quarantined job', async () => {
      const other = cluster.queue(`other{${name}}`);
      await other.produce(0);
      await other.consume();
      await startWorker(cluster);
      expect(causesOf(await queue.why(1))).to.deep.equal(['job quarantined']);
      expect(causesOf(await queue.why(3))).to.deep.equal(['job quarantined', 'queue quarantined']);
      for (const id of [3, 1]) await queue.promote(id);
      await until('job 1 starts', () => started.length > 0);
      expect(started[0]).to.equal(1);
    });
  });
});
