/** Tests how the BullMQ backend connects, reports outages and closes. */
import { once } from 'node:events';
import * as library from 'bullmq';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { errorOf, HOUR_MS, namesOf, ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const BACKEND_URL = new URL('../../../protocol/client/adapters/bullmq.js', import.meta.url).href;

describe('the connection of the BullMQ backend', () => {
  let nodes: TestCluster;
  const apps: ScenarioApp[] = [];

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
  });
  afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));
  after(() => nodes?.close());

  /** No call ends by its timeout during a test. */
  const createFactory = () => createBullMQBackend({ nodes: nodes.addresses, timeout_ms: HOUR_MS });

  function createApp(
    connection: library.ConnectionOptions = {},
    name?: string,
    factory = createFactory(),
  ): ScenarioApp {
    const app = new ScenarioApp({ library, factory, connection }, name);
    apps.push(app);
    return app;
  }

  it('rejects an invalid address synchronously, and a promise in place of a client', () => {
    expect(() => createBullMQBackend({ nodes: ['redis://cache'] })).to.throw('invalid node address');
    expect(() => createBullMQBackend(Promise.resolve() as never)).to.throw('takes { nodes }');
  });

  it('finishes the calls in flight when a script closes its queues, and lets the script exit', async () => {
    const app = createApp();
    const program = ChildProgram.fromSource(`
      const { FlowProducer, Queue } = await import(${JSON.stringify(import.meta.resolve('bullmq'))});
      const { createBullMQBackend } = await import(${JSON.stringify(BACKEND_URL)});
      const factory = createBullMQBackend({ nodes: ${JSON.stringify(nodes.addresses)} });
      const [queue, flows] = [new Queue('${app.name}', {}, factory), new FlowProducer({}, factory)];
      const job = queue.add('a', {});
      flows.add({ name: 'b', queueName: queue.name });
      await Promise.all([queue.close(), flows.close()]);
      const state = await (await job).getState();
      process.on('beforeExit', () => console.log('exits with', state));`);
    await program.waitForOutput('exits with waiting');
    expect(namesOf(await app.completeAll())).to.have.members(['a', 'b']);
  });

  it('ends both disconnect() and close() if they wait for the same call', async () => {
    const app = createApp();
    const [job] = await Promise.all([app.add('a'), app.queue.disconnect(), app.queue.close()]);
    expect(job.id).to.equal('a');
  });

  it('separates the queues and flows of Redis databases, however the option is given', async () => {
    const staging = createApp({ db: 1 });
    await staging.flows().add(staging.node('parent', {}, [staging.node('child')]));
    const connections = [{}, { db: 2 }, { url: 'redis://localhost/1' }, new Redis({ db: 1, lazyConnect: true })];
    const counts = await Promise.all(
      connections.map((connection) => createApp(connection, staging.name).queue.count()),
    );
    await staging.completeNext(7);
    expect(counts).to.eql([0, 0, 2, 2]);
    expect(await (await staging.take()).getChildrenValues()).to.eql({ [`bull:${staging.name}:child`]: 7 });
    expect(staging.queue.getBackend()).to.include({ concordQueue: `{bull@1}${staging.name}` });
  });

  it('refuses a queue, worker, flow or parent of a second Redis server, unless its prefix differs', async () => {
    const europe = createApp({ host: 'europe' });
    const america = createApp({ host: 'america' });
    const refusal = `cannot open the queue {bull}${europe.name} for the Redis server america:6379`;
    america.openQueue(europe.name, { prefix: 'us' });
    expect(() => america.openQueue(europe.name)).to.throw(refusal);
    expect(() => america.worker(async () => {}, {}, europe.name)).to.throw(refusal);
    expect(await errorOf(america.flows().add(europe.node('a')))).to.include(refusal);
    expect(await errorOf(america.flows().add(america.node('a', {}, [europe.node('b')])))).to.include(refusal);
    expect(await errorOf(america.add('c', { parent: { id: 'a', queue: `bull:${europe.name}` } }))).to.include(refusal);
    expect([await europe.queue.count(), await america.queue.count()]).to.eql([0, 0]);
  });

  it('refuses a second Redis server in another factory of the same cluster, once that factory is connected', async () => {
    const europe = createApp({ host: 'europe' }, undefined, createBullMQBackend(await nodes.connect()));
    await europe.add('a');
    const sharing = createBullMQBackend(await nodes.connect());
    expect(() => createApp({ host: 'america' }, europe.name, sharing)).to.throw('cannot open the queue');
    const america = createApp({ host: 'america' }, europe.name);
    const worker = america.worker(async () => {});
    const [[error], failure] = await Promise.all([once(worker, 'error'), errorOf(america.add('b'))]);
    for (const message of [error.message, failure]) expect(message).to.include('cannot open the queue');
    expect(namesOf(await europe.queue.getWaiting())).to.eql(['a']);
  });

  it('opens one queue with two addresses that are declared as one server', async () => {
    const byName = createApp({ host: 'redis' });
    const factory = createBullMQBackend({ nodes: nodes.addresses, sameServers: [['redis', 'redis.internal']] });
    await byName.add('a');
    expect(await createApp({ host: 'redis.internal' }, byName.name, factory).queue.count()).to.equal(1);
  });

  it('rejects waitUntilFinished(), and reports an idle worker, if the application closes its client', async () => {
    const client = await nodes.connect({ timeout_ms: 30_000 });
    const app = createApp({}, undefined, createBullMQBackend(client));
    const { events } = await app.listen([]);
    const worker = app.worker(async () => {});
    await once(worker, 'drained');
    const job = await app.add('a', { delay: HOUR_MS });
    const outcome = errorOf(job.waitUntilFinished(events));
    await job.getState();
    const [[error]] = await Promise.all([once(worker, 'error'), client.close()]);
    expect(error.message).to.include('close the workers before the cluster');
    expect(await outcome).to.include('closed');
    expect(await errorOf(job.waitUntilFinished(events))).to.include('close the workers before the cluster');
  });

  it("refuses only a second database with the application's own client, whose queue names have none", async () => {
    const factory = createBullMQBackend(await nodes.connect());
    const app = createApp({ db: 1 }, undefined, factory);
    await app.add('a');
    expect(app.queue.getBackend()).to.include({ concordQueue: `{bull}${app.name}` });
    expect(await createApp({ db: 1 }, app.name, factory).queue.count()).to.equal(1);
    for (const db of [0, 2]) expect(() => createApp({ db }, app.name, factory)).to.throw(`the Redis database ${db}`);
  });

  it("refuses the option repeat, except in the copied options of a scheduler's job", async () => {
    const app = createApp();
    expect(await errorOf(app.add('a', { repeat: { every: 1 } } as never))).to.include('use upsertJobScheduler()');
    const { opts } = await app.queue.upsertJobScheduler('hourly', { every: HOUR_MS });
    expect(await app.add('copy', { ...opts, jobId: 'copy' })).to.include({ id: 'copy' });
  });

  it('reports an outage, closes and fails fast during it, and continues the other calls after it', async () => {
    const [patient, closing, impatient] = [createApp(), createApp(), createApp({ enableOfflineQueue: false })];
    const idle = closing.worker(async () => {});
    await Promise.all([once(idle, 'drained'), closing.listen([]), patient.worker(async () => {}).waitUntilReady()]);
    // A new Queue writes its metadata, and close() would wait for that call until the outage ends.
    await closing.queue.getVersion();
    await nodes.kill('n1');
    const late = createApp({}, patient.name);
    const ended: string[] = [];
    const calls = [late.queue.waitUntilReady(), late.add('a'), patient.add('b')].map((call) =>
      call.then(() => ended.push('call')),
    );
    try {
      expect(await errorOf(impatient.add('refused'))).to.include('the Concord cluster is unavailable');
      await until('each application has an error', () =>
        [patient, late, closing].every(({ errors }) => errors.length > 0),
      );
      await idle.close();
      await closing.close();
      expect(ended).to.eql([]);
    } finally {
      await nodes.start('n1');
    }
    await Promise.all([...calls, patient.reach('a', 'completed'), patient.reach('b', 'completed')]);
    await until('the impatient queue works again', async () => (await impatient.queue.count().catch(() => {})) === 0);
  });

  it('fails fast if it reaches only a follower', async () => {
    await using three = await startTestCluster({ nodes: 3 });
    const cluster = await three.connect({ timeout_ms: 30_000 });
    const app = createApp(
      { enableOfflineQueue: false },
      undefined,
      createBullMQBackend(cluster, { timeout_ms: HOUR_MS }),
    );
    const { node: leader } = await cluster.command('bullmq.add', [0, [], []], { queue: `{bull}${app.name}` });
    for (const node of [leader === 'n1' ? 'n2' : 'n1', leader]) await three.kill(node);
    expect(await errorOf(app.add('a'))).to.include('the Concord cluster is unavailable');
    await app.close();
  });

  it('fails a call with the reason for which the cluster refuses the client', async () => {
    const app = createApp({}, undefined, createBullMQBackend({ nodes: nodes.addresses, cluster: 'other' }));
    expect(await app.add('a').catch(({ code }) => code)).to.equal('WRONG_CLUSTER');
  });

  it("lets the event loop run between a refused worker's attempts", async () => {
    const worker = createApp().worker(async () => {}, {}, 'q'.repeat(300));
    const steps: string[] = [];
    worker.on('error', () => (steps.push('error') < 100 ? setImmediate(() => steps.push('turn')) : worker.close()));
    await until('the worker has retried', () => steps.length >= 8);
    expect(steps.slice(4, 8)).to.eql(['error', 'turn', 'error', 'turn']);
  });
});
