/** The expected contents of the data directories and the backup of release 0.3.0. */
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { ReleasedCluster } from './clusters.js';

/**
 * Registers the tests of release 0.3.0's data. Its archive and its backup come from one cluster, so both must pass the
 * same tests.
 */
export function testContentsOfRelease030(released: ReleasedCluster): void {
  it("preserves a queue's retry policy and rate limits", async () => {
    expect(await released.cluster.queue('hooks').settings()).to.include({
      max_deliver: 10,
      backoff: 'fixed',
      rate: 30,
      rate_period_ms: 60_000,
      group_rate: 2,
    });
  });

  it('delivers a job with its headers', async () => {
    const jobs = await released.cluster.queue('hooks').consume({ n: 10 });
    expect(jobs.map(({ body, headers }) => [body, headers])).to.deep.equal([[{ to: 'shop' }, { tenant: 'a' }]]);
  });

  it('still ignores a duplicate of a job that holds a unique key', async () => {
    const search = released.cluster.queue('search');
    expect(await search.produce('again', { unique: 'product 7' })).to.include({ id: 1, duplicate: true });
    expect((await search.peek()).map(({ body }) => body)).to.deep.equal([{ product: 7 }]);
  });

  it("preserves a flow with a child's result, and delivers the parent after its last child", async () => {
    const { cluster } = released;
    const ship = cluster.queue('ship{shop}');
    expect(await ship.counts()).to.include({ ready: 0, blocked: 1 });
    expect(await ship.children(1)).to.deep.equal([
      { queue: 'charge{shop}', id: 1, state: 'completed', value: 'paid' },
      { queue: 'reserve{shop}', id: 1, state: 'ready' },
    ]);
    const [child] = await cluster.queue('reserve{shop}').consume();
    await child?.ack();
    expect((await ship.consume()).map(({ body }) => body)).to.deep.equal([{ order: 7 }]);
  });

  it('preserves a schedule that has not started', async () => {
    const schedules = await released.cluster.queue('sale').schedules();
    expect(schedules).to.have.lengthOf(1);
    expect(schedules[0]).to.deep.include({
      name: 'reminder',
      state: 'pending',
      cron: '0 9 * * *',
      overlap: 'skip',
      start_at: new Date('2090-11-24T00:00:00Z'),
    });
  });

  it('preserves a dead letter with the cause of its error', async () => {
    const dead = await released.cluster.queue('imports').dead();
    expect(dead.map(({ reason }) => reason)).to.deep.equal(['cannot read; caused by: no such file']);
  });

  it('preserves the keys and the job that a transaction wrote', async () => {
    const { cluster } = released;
    expect(await cluster.cache().get('{bank}ada')).to.equal(70);
    expect(await cluster.cache().get('{bank}bob')).to.equal(30);
    expect((await cluster.queue('{bank}receipts').peek()).map(({ body }) => body)).to.deep.equal([30]);
  });

  it('preserves counters, and the expiry of a key', async () => {
    const cache = released.cluster.cache();
    expect(await cache.get('invoice')).to.equal(41);
    expect(await cache.get('temporary')).to.equal(1);
    expect(await cache.ttl('temporary')).to.be.above(0);
  });

  it('preserves all keys of a prefix', async () => {
    const cache = released.cluster.cache();
    const keys: string[] = [];
    for await (const key of cache.keys('k{t}:')) keys.push(key);
    expect(keys).to.deep.equal(Array.from({ length: 6000 }, (_, i) => `k{t}:${i}`).sort());
    for (const n of [0, 3000, 5999]) expect(await cache.get(`k{t}:${n}`)).to.equal(n);
  });

  it('preserves a file', async () => {
    expect(await text(released.cluster.files.get('notes/a.txt'))).to.equal('first');
  });
}
