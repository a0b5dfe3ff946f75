/** Tests which history a cluster drops at a shard's limit, and how it reports that. */
import { expect } from 'chai';
import { findLimitWarnings } from '../../../../node/process/monitoring/limit-usage.js';
import { QUEUE_LIMITS } from '../../../../node/services/queues/core/limits.js';
import { collectLimitWarnings, describeLimit } from '../../../../tui/health/limit-problems.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

describe('a cluster whose shard reaches its limit of completed jobs', () => {
  it('keeps the small queue, and reports the large one across a failover', async () => {
    const cluster = new SimulatedCluster(1, { limits: { queue: { ...QUEUE_LIMITS, completed_jobs_max: 5 } } });
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    const client = await cluster.result(cluster.client('worker'));
    const complete = async (name: string, count: number) => {
      const queue = client.queue(name);
      await cluster.result(queue.settings({ keep_completed: 100 }));
      for (let i = 0; i < count; i++) {
        await cluster.result(queue.produce(i));
        for (const message of await cluster.result(queue.consume())) await cluster.result(message.ack());
      }
    };
    const problems = () =>
      collectLimitWarnings(
        cluster.ids.map((id) => {
          const { node } = cluster.machine(id);
          return { near_limits: node ? findLimitWarnings(node.groups) : [] };
        }),
      ).map((warning) => describeLimit(warning).description);

    await complete('invoices', 1);
    await complete('photos', 9);
    expect(await cluster.result(client.queue('invoices').counts())).to.include({ completed: 1 });

    cluster.kill('n1');
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(problems()).to.have.length(1);
    expect(problems()[0]).to.match(/^queue photos .* \(5 dropped before their retention ended\): .*keep-completed/);
  });
});
