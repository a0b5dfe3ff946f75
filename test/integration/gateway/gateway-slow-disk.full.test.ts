/** Tests that HTTP workers get their jobs, only later, while a real node syncs slowly. */
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

describe('the HTTP gateway of a node with a slow disk', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let http: GatewayProcess;
  before(async () => {
    cluster = await startTestCluster({ nodes: 1, faults: true });
    http = await new GatewayProcess(cluster.addresses).ready();
  });
  after(async () => {
    await http.stop();
    await cluster.close();
  });

  it("delivers jobs once to one of many idle workers, even if their confirmation outlasts the request's timeout", async () => {
    const consume = () => http.json('POST /queues/mail/consume?timeout_ms=1000', { n: 2, wait_ms: 60_000 });
    const polls = Array.from({ length: 8 }, consume);
    await until('a worker waits', async () => (await http.json('GET /queues/mail/counts')).workers === 1);
    await cluster.slow('n1', 3500, { disk: true });
    await http.json('POST /queues/mail/jobs/bulk', { jobs: [{ body: 'a' }, { body: 'b' }] });
    const { jobs = [] } = await Promise.race(polls);
    expect(jobs.map(({ deliveries }: { deliveries: number }) => deliveries)).to.deep.equal([1, 1]);
  });
});
