/** Tests that listings without a limit are complete or fail, and that too much input is refused before it is read. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster } from '../scenario-helpers.js';

const range = (count: number) => Array.from({ length: count }, (_, i) => i);

describe('the size of a call', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  before(async () => {
    cluster = await startCluster({ segment_bytes: 4 << 20 });
    client = await cluster.result(cluster.client('a'));
  });

  it('does not limit dead() and completed(), and marks the first page of peek()', async () => {
    const queue = client.queue('fifty');
    await cluster.result(queue.settings({ keep_completed: 100 }));
    await cluster.result(queue.produceMany(range(100)));
    const messages = await cluster.result(queue.consume({ n: 100 }));
    await cluster.result(Promise.all(messages.map((message, i) => (i < 50 ? message.reject() : message.ack()))));
    const listings = [queue.dead(), queue.completed(), queue.peek(), queue.peek({ offset: 30 }), queue.dead({ n: 3 })];
    const results = await cluster.result(Promise.all(listings));
    expect(results.map((jobs) => `${jobs.length}${'hasMore' in jobs ? '+' : ''}`).join()).to.equal('50,50,20+,20,3');
  });

  it('fails a listing of more than 10,000 jobs without `n`, and names that option', async function () {
    this.timeout(60_000);
    const queue = client.queue('many');
    for (const _ of range(11)) {
      await cluster.result(queue.produceMany(range(1000)));
      await cluster.result(Promise.all((await cluster.result(queue.consume({ n: 1000 }))).map((job) => job.reject())));
    }
    const { code, message } = await expectFailure(cluster, queue.dead());
    expect([code, message.includes('`n`')]).to.deep.equal(['TOO_BIG', true]);
    expect(await cluster.result(queue.dead({ n: 20_000 }))).to.have.length(11_000);
  });

  it('refuses an endless iterable', async () => {
    function* repeat<T>(item: T): Generator<T> {
      for (;;) yield item;
    }
    const calls = [
      client.queue('endless').produceMany(repeat(1)),
      client.cache().getMany(repeat('key')),
      client.cache().deleteMany(repeat('key')),
      client.cache().setMany(repeat(['key', 1] as const)),
    ];
    const errors = await Promise.all(calls.map((call) => call.catch(({ code }) => code)));
    expect(errors).to.deep.equal(['INVALID', 'TOO_BIG', 'TOO_BIG', 'TOO_BIG']);
  });

  it('refuses 1,000 references to one large body, which it encodes once per call', async () => {
    let encodedCount = 0;
    const body = {
      toJSON() {
        encodedCount++;
        return Buffer.alloc(4 << 20);
      },
    };
    const jobs = range(999).map(() => ({ queue: 'large', body }));
    const calls = [
      client.queue('large').produceMany(jobs.map((job) => job.body)),
      client.flow({ queue: 'large', body: null, children: jobs }),
      client.transaction({ produce: jobs }),
    ];
    const errors = await Promise.all(calls.map((call) => call.catch(({ code }) => code)));
    expect([errors, encodedCount]).to.deep.equal([calls.map(() => 'TOO_BIG'), calls.length]);
  });
});
