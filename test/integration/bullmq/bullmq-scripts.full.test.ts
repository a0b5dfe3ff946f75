/** Tests how processes end, and what their end does to their jobs. With BACKEND=redis, Redis proves the expected values. */
import * as library from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { HOUR_MS, namesOf, ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { hasRedis } from '../../support/client/bullmq/servers.js';
import { describeIf } from '../../support/conditional-tests.js';
import { ChildProgram } from '../../support/processes/program.js';
import { startRedis } from '../../support/processes/redis.js';
import { ServerProcesses } from '../../support/processes/server-processes.js';
import { until } from '../../support/until.js';

const USES_REDIS = process.env['BACKEND'] === 'redis';
const importOf = (name: string) => `await import(${JSON.stringify(import.meta.resolve(name))})`;

/** Each script adds two jobs. */
const ENDINGS = {
  'quits the connection of several queues and a flow producer': `
    new Queue('unused', { connection });
    await queue.add('a', {});
    await new FlowProducer({ connection }).add({ name: 'b', queueName: name });
    await connection.quit();`,
  'disconnects its connection': 'await addTwo(); connection.disconnect();',
  'disconnects its queue': 'await addTwo(); await queue.disconnect();',
  "quits the backend's client": 'await addTwo(); await (await queue.getBackend().client).quit();',
  'disconnects a worker without a processor': `
    const worker = new Worker(name, null, { connection });
    await Promise.all([addTwo(), worker.waitUntilReady()]);
    await worker.disconnect();`,
  'quits with calls in flight': `
    await queue.waitUntilReady();
    addTwo();
    await new Promise(setImmediate);
    await connection.quit();`,
};

describeIf({ 'redis-server': hasRedis() }, 'a BullMQ script with its own Redis client', () => {
  let processes: ServerProcesses;
  let nodes: TestCluster;
  let address: { host: string; port: number };
  let app: ScenarioApp;
  let program: ChildProgram;

  before(async () => {
    processes = new ServerProcesses();
    [nodes, { address }] = await Promise.all([startTestCluster({ nodes: 1 }), startRedis(processes, 'scripts', [])]);
  });
  beforeEach(() => {
    const factory = USES_REDIS ? library.createRedisBackend : createBullMQBackend({ nodes: nodes.addresses });
    app = new ScenarioApp({ library, factory, connection: address });
  });
  afterEach(() => {
    program.process.kill('SIGKILL');
    return app.close();
  });
  after(() => Promise.all([nodes?.close(), processes.stopAndDeleteData()]));

  function start(source: string, version = 'bullmq'): void {
    program = ChildProgram.fromSource(`
      process.env.CONCORD_NODES = '${nodes.addresses}';
      ${USES_REDIS ? '' : importOf('../../../protocol/client/adapters/bullmq-register.js')};
      const { FlowProducer, Queue, QueueEvents, Worker } = ${importOf(version)};
      const { Redis } = ${importOf('ioredis')};
      const name = '${app.name}';
      const connection = new Redis(${JSON.stringify({ ...address, maxRetriesPerRequest: null })});
      const queue = new Queue(name, { connection });
      const addTwo = () => Promise.all([queue.add('a', {}), queue.add('b', {})]);
      async function quitAndAwaitEnd() {
        const client = await queue.getBackend().client;
        await Promise.all([new Promise((resolve) => client.once('end', resolve)), connection.quit()]);
      }
      ${source}`);
  }

  async function expectExit(): Promise<void> {
    await until('the script exits', () => program.process.exitCode !== null);
    expect([await program.ended, program.stderr]).to.eql([0, '']);
  }

  for (const [title, source] of Object.entries(ENDINGS))
    it(`exits if it ${title}`, async () => {
      start(source);
      await expectExit();
      expect(await app.queue.count()).to.equal(2);
    });

  for (const version of ['bullmq', 'bullmq-oldest'])
    it(`keeps its client when it closes a QueueEvents, and then exits (${version})`, async () => {
      const source = `
        const events = new QueueEvents(name, { connection });
        await Promise.all([events.waitUntilReady(), addTwo()]);
        await events.close();
        await connection.ping();
        await connection.quit();`;
      start(source, version);
      await expectExit();
    });

  it('keeps running after quit() until its QueueEvents closes', async () => {
    start(`
      const events = new QueueEvents(name, { connection }).on('added', () => events.close(console.log('added')));
      await events.waitUntilReady();
      await quitAndAwaitEnd();
      console.log('ended');`);
    await program.waitForOutput('ended');
    await app.add('a');
    await expectExit();
    expect(program.stdout).to.include('added');
  });

  it("leaves its manually fetched jobs locked, even with tokens that look like BullMQ's own", async () => {
    const tokens = ['plain', `${crypto.randomUUID()}:0`];
    await app.addAll('abc');
    start(`
      const worker = new Worker(name, null, { connection, lockDuration: ${HOUR_MS} });
      for (const token of ${JSON.stringify(tokens)}) await worker.getNextJob(token);
      const ordinary = new Worker(name, () => new Promise(() => ordinary.close(true)), { connection });
      ordinary.on('closed', () => worker.close().then(() => connection.quit()));`);
    await expectExit();
    if (!USES_REDIS) await app.reach('c', 'waiting');
    for (const [i, id] of [...'ab'].entries()) await (await app.get(id)).moveToCompleted(1, tokens[i] ?? '', false);
  });

  for (const version of ['bullmq', 'bullmq-oldest'])
    it(`keeps a running job after close(true), and gives it up after the processor, with ${version}`, async () => {
      await app.add('a');
      const source = `
        const worker = new Worker(name, async () => {
          await worker.close(true);
          await Promise.all([queue.close(), connection.quit()]);
          await new Promise((resolve) => {
            process.once('SIGUSR2', resolve);
            console.log('closed');
          });
        }, { connection, lockDuration: ${HOUR_MS} });
        setInterval(() => {}, 1000);`;
      start(source, version);
      await program.waitForOutput('closed');
      await app.add('b');
      expect(namesOf(await app.completeAll())).to.eql(['b']);
      program.process.kill('SIGUSR2');
      // Redis keeps the lock until it expires.
      if (!USES_REDIS) await app.reach('a', 'waiting');
    });

  if (USES_REDIS) return;

  it('can still use its queue and its worker after its Redis client has ended', async () => {
    start(`
      await quitAndAwaitEnd();
      await queue.add('a', {}, { jobId: 'a' });
      new Worker(name, async () => {}, { connection });`);
    await app.reach('a', 'completed');
  });

  it('fails its waiting call and exits if it quits during an outage', async () => {
    await app.close();
    await nodes.kill('n1');
    start(`
      queue.on('error', () => {}).add('a', {}).catch(({ name }) => console.log(name));
      await connection.quit();`);
    await expectExit();
    expect(program.stdout).to.include('ConnectionClosedError');
  });
});
