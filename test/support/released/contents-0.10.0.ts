/** The expected contents of the data directories and the backup of release 0.10.0. */
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { ReleasedCluster } from './clusters.js';

export function testContentsOfRelease0100(released: ReleasedCluster): void {
  it('preserves the jobs of a restored queue, in the order of their priorities', async () => {
    const orders = released.cluster.queue<{ n: number }>('orders');
    expect(await orders.counts()).to.include({ ready: 3, delayed: 1 });
    for (const n of [3, 2, 1]) expect((await orders.dequeue())?.body.n).to.equal(n);
  });

  it('preserves durable keys, and does not return a deleted key', async () => {
    const cache = released.cluster.cache();
    expect(await cache.get('invoice')).to.equal(41);
    expect(await cache.get('city')).to.equal('Ålesund');
    expect(await cache.get('customer:7')).to.equal(undefined);
  });

  it('has a moved file only at its new path', async () => {
    const { files } = released.cluster;
    expect(await text(files.get('users/ada.png'))).to.equal('avatar');
    expect(await files.stat('uploads/1')).to.equal(undefined);
  });

  it('preserves a job that was in flight', async () => {
    expect((await released.cluster.queue('mail').get(1))?.body).to.equal('in flight');
  });
}
