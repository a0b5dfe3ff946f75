import { expect } from 'chai';
import { makeLeader, startCluster } from '../scenario-helpers.js';

const JOB_COUNT = 12;
const VALUE = Buffer.alloc(60_000);

describe("a subscriber whose own reads keep the node's output to it from draining", () => {
  it('keeps receiving events', async () => {
    const cluster = await startCluster({ shards: 1 });
    await makeLeader(cluster, 'n1', ...cluster.groups);
    const jobs = (await cluster.result(cluster.client('worker'))).queue('jobs');
    const subscriber = await cluster.result(cluster.client('subscriber'));
    await cluster.result(jobs.settings({ keep_ms: 3_600_000 }));
    await cluster.result(subscriber.queue('large').produce(VALUE));
    let eventCount = 0;
    await cluster.result(subscriber.queue('jobs').listen(() => void eventCount++));

    cluster.network.throttle('n1', 'subscriber', 1000);
    let isReading = true;
    const readers = Array.from({ length: 16 }, async () => {
      while (isReading) await subscriber.queue('large').peek();
    });
    for (let i = 0; i < JOB_COUNT; i++) {
      await cluster.result(jobs.produce(i));
      for (const job of await cluster.result(jobs.consume())) await cluster.result(job.ack({ result: VALUE }));
      await cluster.advance(200);
    }
    await cluster.advance(5000);
    expect(eventCount).to.equal(JOB_COUNT);
    isReading = false;
    await cluster.result(Promise.all(readers));
  });
});
