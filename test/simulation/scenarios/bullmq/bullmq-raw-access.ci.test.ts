/** Tests what an application finds in place of BullMQ's Redis client and Redis keys. */
import { inspect } from 'node:util';
import { QueueKeys } from 'bullmq';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { errorOf } from '../../../support/client/bullmq/scenario.js';
import { captureWarnings } from '../../../support/client/warnings.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { startCluster } from '../scenario-helpers.js';
import { DisruptedCluster } from '../sessions/long-running-fixture.js';

const OPTIONS = { connection: {} };

describe('raw access to the BullMQ backend', () => {
  let cluster: SimulatedCluster;
  let library: ReturnType<typeof loadBullMQ>;

  beforeEach(async () => {
    cluster = await startCluster();
    library = loadBullMQ(cluster, await cluster.result(cluster.client('app')));
  });

  const openQueue = (name = 'mail') => new library.Queue(name, OPTIONS).on('error', () => {});
  const clientOf = (owner: { getBackend(): unknown }) => cluster.result<Redis>(Object(owner.getBackend()).client);

  it('passes a readiness probe on each class, until the object closes', async () => {
    for (const owner of [
      openQueue(),
      new library.Worker('mail', async () => {}, OPTIONS),
      new library.FlowProducer(OPTIONS),
      new library.QueueEvents('mail', { ...OPTIONS, autorun: false }),
      new library.QueueEventsProducer('mail', OPTIONS),
    ]) {
      const client = await clientOf(owner);
      expect([client.status, await cluster.result(client.ping())]).to.eql(['ready', 'PONG']);
      expect(await cluster.result(client.info())).to.match(/^concord_version:.+\r$/m);
      expect(await Object(owner.getBackend()).connection.client).to.equal(client);
      await cluster.result(owner.close());
      expect((await clientOf(owner)).status).to.equal('end');
      expect(await errorOf(client.ping())).to.include('closed');
    }
  });

  it('passes the probe of a user who can only use one queue', async () => {
    const secured = await DisruptedCluster.open();
    cluster = secured;
    library = loadBullMQ(secured, await secured.connectAsAnn());
    await secured.grant([['write', 'queue', '{bull}mail']]);
    const client = await clientOf(openQueue());
    expect(await cluster.result(client.info())).to.include('server_name:concord');
  });

  for (const killed of [
    ['n1', 'n2'],
    ['n1', 'n2', 'n3'],
  ])
    it(`fails the probe without a quorum, and emits the changes (${killed.length} nodes down)`, async () => {
      const [client, unprobed] = [await clientOf(openQueue()), openQueue()];
      const events = new Set<string>();
      for (const event of ['reconnecting', 'error', 'ready']) client.on(event, () => events.add(event));
      for (const node of killed) cluster.kill(node);
      expect(await cluster.result(errorOf(client.ping()))).to.include('Concord cluster is unavailable');
      await cluster.advance(5000);
      expect([client.status, (await clientOf(unprobed)).status]).to.eql(['reconnecting', 'reconnecting']);
      expect(await errorOf(client.info())).to.include('Concord cluster is unavailable');
      for (const node of killed) cluster.start(node);
      await cluster.advance(10_000);
      expect(await cluster.result(client.ping('hello'))).to.equal('hello');
      expect([...events]).to.eql(['reconnecting', 'error', 'ready']);
    });

  it('refuses every other command of ioredis, and names the alternative', async () => {
    const client = await clientOf(openQueue());
    const advice = /Concord .* a Redis client of your own/;
    for (const name of [...Redis.prototype.getBuiltinCommands(), 'getBuffer', 'call'])
      if (!['ping', 'info', 'quit', 'multi'].includes(name))
        expect(await errorOf(Object(client)[name]('key'))).to.match(advice);
    expect(() => client.multi()).to.throw(advice);
    expect(String(await new Promise((resolve) => client.get('key', resolve)))).to.match(advice);
  });

  it('warns once of reading queue.keys, and never of using or logging a queue', async () => {
    const unwanted = await captureWarnings(async () => {
      const queue = openQueue();
      await cluster.result(new library.FlowProducer(OPTIONS).add({ name: 'a', queueName: 'mail' }));
      const values = [queue, await clientOf(queue), await cluster.result(queue.getJobs())];
      expect(inspect(values, { depth: 5 }) + JSON.stringify(values)).to.include('ConcordProbeClient');
    });
    const warnings = await captureWarnings(() => {
      for (const name of ['a', 'b']) expect({ ...openQueue(name).keys }).to.eql(new QueueKeys().getKeys(name));
    });
    expect([unwanted.length, warnings.length]).to.eql([0, 1]);
    expect(warnings[0]).to.include('removeJobScheduler()');
  });
});
