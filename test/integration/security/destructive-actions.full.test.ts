/** Tests which calls of the library and of BullMQ leave an audit record, with real nodes. */
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { until } from '../../support/until.js';

const HOUR_MS = 3_600_000;

describe('the audit of destructive actions', () => {
  let tlsCluster: CertifiedCluster;
  let client: Cluster;

  before(async () => {
    tlsCluster = await CertifiedCluster.make({ election_ms: null });
    client = tlsCluster.operator;
  });
  after(() => tlsCluster[Symbol.asyncDispose]());

  /** The last action of each test is audited, so an unwanted line is in the log before the expected lines are. */
  async function expectActions(name: string, expected: readonly string[], prefix = ''): Promise<void> {
    const actions = () =>
      ['n1', 'n2', 'n3']
        .flatMap((id) => tlsCluster.cluster.node(id).log())
        .flatMap(({ msg, target, action }) => (msg === 'audit' && target === name ? String(action) : []))
        .filter((action) => action.startsWith(prefix));
    await until('the actions are logged', () => actions().length >= expected.length);
    expect(actions()).to.have.members([...expected]);
  }

  it('logs a setting, a pause and the removal of a schedule only if they change something', async () => {
    const queue = client.queue('settings');
    await queue.schedule('nightly', 0, { every_ms: HOUR_MS });
    for (const for_ms of [HOUR_MS, 1000]) {
      await queue.settings({ keep_dead: 5, rate: 10 });
      await queue.pause();
      await queue.pause({ for_ms });
      await queue.unschedule('nightly');
    }
    await queue.purge();
    await expectActions('settings', [
      'queue.configure',
      'queue.configure',
      'queue.pause',
      'queue.unschedule',
      'queue.clear',
    ]);
  });

  it("logs each change of a semaphore's limit", async () => {
    for (const limit of [0, 4, 4, 4, 2, 0]) await client.semaphore('uploads').setLimit(limit);
    await expectActions('uploads', ['sem.set', 'sem.set', 'sem.set']);
  });

  it('logs a purge of several pages once, and no acknowledgement or deletion of one job', async () => {
    const queue = client.queue('backlog');
    for (let i = 0; i < 12; i++) await queue.produceMany(new Array(1000).fill(0));
    await (await queue.consume())[0]?.ack();
    await queue.cancel(2);
    await queue.cancel(3, { completed: true });
    expect(await queue.purge()).to.equal(11_997);
    await queue.purge({ older_than_ms: HOUR_MS });
    await expectActions('backlog', ['queue.clear', 'queue.clean']);
  });

  it('logs the purge of a file, but not its removal', async () => {
    for (const purge of [false, true]) {
      await client.files.put('contract.pdf', Buffer.from('terms'));
      await client.files.remove('contract.pdf', { purge });
    }
    await expectActions('contract.pdf', ['file.remove']);
  });

  it("logs BullMQ's destructive calls, but not its other bulk calls", async () => {
    const app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(client), connection: {} }, 'mail');
    try {
      const { queue } = app;
      await queue.upsertJobScheduler('nightly', { every: HOUR_MS });
      for (let i = 0; i < 2; i++) await queue.removeJobScheduler('nightly');
      await queue.addBulk(Array.from({ length: 1500 }, () => ({ name: 'send', data: {} })));
      await queue.promoteJobs();
      await queue.retryJobs();
      await queue.clean(0, 0, 'failed');
      await queue.obliterate();
      await expectActions('{bull}mail', ['bullmq.schedule', 'bullmq.manage', 'bullmq.manage'], 'bullmq.');
    } finally {
      await app.close();
    }
  });
});
