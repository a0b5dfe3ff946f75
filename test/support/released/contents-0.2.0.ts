/** The expected contents of the data directories and the backup of release 0.2.0. */
import { createHash } from 'node:crypto';
import { buffer, text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { ReleasedCluster } from './clusters.js';

/**
 * Registers the tests of release 0.2.0's data. Its archive and its backup come from one cluster, so both must pass the
 * same tests.
 */
export function testContentsOfRelease020(released: ReleasedCluster): void {
  it('preserves waiting messages and a paused queue', async () => {
    const { cluster } = released;
    expect((await cluster.queue().peek()).map(({ body }) => body)).to.deep.equal([5]);
    const paused = cluster.queue('paused');
    expect(await paused.settings()).to.include({ paused: true });
    expect(await paused.peek()).to.have.lengthOf(1);
    expect(await paused.consume()).to.deep.equal([]);
  });

  it('preserves queue settings and schedules', async () => {
    const reports = released.cluster.queue('reports');
    expect(await reports.settings()).to.include({ rate: 10, concurrency: 3, max_deliver: 7 });
    const schedules = await reports.schedules();
    expect(schedules).to.have.lengthOf(1);
    expect(schedules[0]).to.include({ name: 'yearly', cron: '0 3 29 2 *', timezone: 'Europe/Berlin', missed: 'skip' });
  });

  it('delivers the messages of each message group in order', async () => {
    const orders = released.cluster.queue<{ n: number }>('orders');
    expect(await orders.counts()).to.include({ ready: 2 });
    for (const expected of [[1, 4], [2], [3], []]) {
      const messages = await orders.consume({ n: 10 });
      expect(messages.map(({ body }) => body.n)).to.deep.equal(expected);
      await Promise.all(messages.map((message) => message.ack()));
    }
  });

  it('preserves a dead letter with its reason and stack trace', async () => {
    const dead = await released.cluster.queue('broken').dead();
    expect(dead.map(({ reason }) => reason)).to.deep.equal(['no paper']);
    expect(dead[0]?.stack).to.match(/\bat /);
  });

  it('preserves the permits of a semaphore', async () => {
    expect((await released.cluster.read('sem.find', ['pool'])).value).to.deep.equal([3, 3, [], 0]);
  });

  it('preserves all keys', async () => {
    const cache = released.cluster.cache();
    expect(await cache.get('city')).to.equal('Tromsø');
    const keys: string[] = [];
    for await (const key of cache.keys('k{t}:')) keys.push(key);
    expect(keys).to.deep.equal(Array.from({ length: 5999 }, (_, i) => `k{t}:${i + 1}`).sort());
    for (const n of [1, 3000, 5999]) expect(await cache.get(`k{t}:${n}`)).to.equal(n);
  });

  it('preserves a file with its content type and metadata', async () => {
    const { files } = released.cluster;
    const stat = await files.stat('img/a.png');
    expect(stat).to.deep.include({ size: 70_000, contentType: 'image/png', metadata: { owner: 'ada' } });
    const bytes = await buffer(files.get('img/a.png'));
    expect(createHash('sha256').update(bytes).digest('hex')).to.equal(stat?.sha256);
  });

  it('preserves a file that was built by appends', async () => {
    const lines = (await text(released.cluster.files.get('logs/all.log'))).trimEnd().split('\n');
    expect(lines).to.have.lengthOf(21);
    expect(lines.at(-1)).to.equal('last');
  });
}
