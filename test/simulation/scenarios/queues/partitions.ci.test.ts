/** Tests partitions from the client library through simulated nodes. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('partitions in the client library', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  before(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
  });

  it("runs at most 5 jobs of a backlogged tenant, and another tenant's job while those still run", async () => {
    const jobs = client.queue<string>('limited');
    await cluster.result(jobs.settings({ partition_concurrency: 5 }));
    await cluster.result(jobs.produceMany(new Array<string>(1000).fill('big'), { partition: (tenant) => tenant }));
    const started: string[] = [];
    const stop = new AbortController();
    const work = jobs.work(
      async (tenant) => {
        started.push(tenant);
        if (tenant === 'big') await new Promise((resolve) => stop.signal.addEventListener('abort', resolve));
      },
      { concurrency: 20, prefetch: 10, signal: stop.signal, signals: false },
    );
    await cluster.advance(1000);
    await cluster.result(jobs.produce('small', { partition: 'small' }));
    await cluster.until(() => started.includes('small'), STEP_TIMEOUT_MS);
    expect(started).to.deep.equal(['big', 'big', 'big', 'big', 'big', 'small']);
    const status = { ready: 995, taken: 5, limit: 'concurrency', rate_limited_ms: 0 };
    expect(await cluster.result(jobs.partition('big'))).to.deep.equal(status);
    const { attributes } = (await cluster.result(jobs.get(6))) ?? {};
    expect(attributes).to.deep.equal({ partition: 'big', partition_limit: 'concurrency' });
    stop.abort();
    await cluster.result(work);
  });

  it('sets the partition of jobs from flows, transactions and acks', async () => {
    const queue = 'sources';
    const jobs = client.queue(queue);
    const partition = 'acme';
    await cluster.result(client.flow({ queue, body: 1, partition, children: [{ queue, body: 2, partition }] }));
    await cluster.result(client.transaction({ produce: [{ queue, body: 3, partition }] }));
    const [child] = await cluster.result(jobs.consume());
    await cluster.result(child?.ack({ produce: [{ queue, body: 4, partition }] }) as Promise<unknown>);
    const status = { ready: 3, taken: 0, limit: null, rate_limited_ms: 0 };
    expect(await cluster.result(jobs.partition(partition))).to.deep.equal(status);
  });

  it('rejects invalid partitions and limits, and changes nothing', async () => {
    const jobs = client.queue('invalid');
    const cases: [() => Promise<unknown>, string][] = [
      [() => jobs.produce(1, { partition: '' }), '`partition` must not be empty'],
      [() => jobs.produce(1, { partition: 'x'.repeat(256) }), '255'],
      [() => jobs.produce(1, { partition: 'a', every_ms: 1000 }), '`every_ms` can be combined only with'],
      [() => jobs.schedule('s', 1, { every_ms: 1000, partition: 'a' } as never), 'a handler that produces the job'],
      [() => jobs.purge({ partition: 'a' } as never), 'partition'],
      [() => jobs.partition(''), 'the partition must not be empty'],
      [() => jobs.settings({ partition_concurrency: -1 }), '`partition_concurrency` must be'],
    ];
    for (const [call, text] of cases) expect((await expectFailure(cluster, call())).message).to.include(text);
    expect(await cluster.result(jobs.counts())).to.include({ ready: 0, delayed: 0 });
  });
});
