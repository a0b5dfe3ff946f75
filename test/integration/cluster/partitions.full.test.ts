/** Tests a tenant with 30,000 waiting jobs through the client library and a real node, whose rows are on disk. */
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';

const BACKLOG = 30_000;
const BATCH = new Array<string>(1000).fill('big');

describe('a tenant with 30,000 waiting jobs', function () {
  this.timeout(180_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await startTestCluster({ nodes: 1 });
  });
  after(() => cluster.close());

  it("keeps its limit, and lets another tenant's job start within one round, also after a restart", async () => {
    const client = await cluster.connect({ timeout_ms: 60_000 });
    const jobs = client.queue<string>('tenants');
    for (let added = 0; added < BACKLOG; added += BATCH.length) await jobs.produceMany(BATCH, { partition: 'big' });
    await cluster.stop('n1');
    await cluster.start('n1');
    let completed = 0;
    for (const limit of [5, 0]) {
      await jobs.settings({ partition_concurrency: limit });
      for (let round = 0; round < 50; round++) {
        await jobs.produce('small', { partition: 'small' });
        const messages = await jobs.consume({ n: 20 });
        const tenants = messages.map(({ body }) => body);
        expect(tenants.slice(0, 2)).to.have.members(['big', 'small']);
        expect(tenants).to.have.length(limit === 0 ? 20 : limit + 1);
        await Promise.all(messages.map((message) => message.ack()));
        completed += messages.length - 1;
      }
    }
    expect(await jobs.partition('big')).to.include({ ready: BACKLOG - completed, taken: 0 });
  });
});
