import { EventEmitter, once } from 'node:events';
import { expect } from 'chai';
import { startTestCluster } from 'concord/testing';
import { ORDERS, REPORT, REVENUE, Shop } from './shop.mjs';

describe('the shop', function () {
  this.timeout(60_000);
  let testCluster;
  let cluster;
  let shop;

  beforeEach(async () => {
    testCluster = await startTestCluster({ nodes: 1, faults: true });
    cluster = await testCluster.connect();
    shop = new Shop(cluster);
  });

  afterEach(async function () {
    if (this.currentTest.state === 'failed') console.log(await testCluster?.describe());
    await testCluster?.close();
  });

  it('keeps a cart for 15 minutes after its last change', async () => {
    await shop.addToCart('ada', { name: 'tea', price: 300 });
    await shop.addToCart('bob', { name: 'tea', price: 300 });
    await testCluster.advance('14m');
    await shop.addToCart('ada', { name: 'cup', price: 500 });
    await testCluster.advance('1m');

    expect(await shop.checkOut('bob'), 'a cart must expire after 15 minutes').to.equal(undefined);
    expect((await shop.checkOut('ada'))?.total, 'a cart must not expire within 14 minutes').to.equal(800);
  });

  it('turns a cart into one order if the customer checks out twice', async () => {
    await shop.addToCart('ada', { name: 'tea', price: 300 });
    await Promise.all([shop.checkOut('ada'), shop.checkOut('ada')]);

    expect(await cluster.queue(ORDERS).counts()).to.include({ ready: 1 });
  });

  it('books an order once if it is delivered twice', async () => {
    const orders = cluster.queue(ORDERS);
    await orders.settings({ keep_ms: 60_000 }); // For awaitResult().
    shop.bookOrders();

    const order = { id: 'a1', customer: 'ada', total: 300 };
    await orders.awaitResult(await orders.produce(order));
    await orders.awaitResult(await orders.produce(order));

    expect(await cluster.cache().get(REVENUE), 'the order handler must be idempotent').to.equal(300);
  });

  it('discards the report of a writer that has lost its lock, and lets that writer resume', async () => {
    // The test plays the renderer, so the writer stalls between its read and its write until the test answers.
    const renderer = new EventEmitter();
    const writer = new Shop(await testCluster.connect({ clientId: 'writer', ttl_ms: 2000 }));
    const writing = writer
      .publishReports(() => new Promise((finish) => renderer.emit('render', finish)))
      .catch((cause) => Promise.reject(new Error('the writer must survive the loss of its lock', { cause })));
    const nextRender = () => Promise.race([once(renderer, 'render'), writing]);
    const [finishStaleReport] = await nextRender();

    await testCluster.partitionClient('writer');
    await cluster.withLock('report', ({ fence }) => cluster.cache().set(REPORT, 'current', { fence }));
    await testCluster.heal();
    finishStaleReport('stale');

    // The writer renders again only after its late write has ended and it has the lock again.
    const [finishNextReport] = await nextRender();
    const report = await cluster.cache().get(REPORT);
    finishNextReport('next');
    expect(report, 'the fence must stop the write of a former lock holder').to.equal('current');
  });
});
