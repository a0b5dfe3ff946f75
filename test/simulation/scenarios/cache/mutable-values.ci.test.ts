/** Tests that a reader cannot change the value that another reader gets. */
import { expect } from 'chai';
import { startCacheCluster } from './cache-fixture.js';

const VALUES: Record<string, () => unknown> = {
  'a Buffer': () => Buffer.from('secret'),
  'a nested Buffer': () => ({ keys: [{ bytes: Buffer.from('secret') }] }),
  'a nested Date': () => ({ times: [new Date(7)] }),
};

function overwrite(value: unknown): void {
  if (Buffer.isBuffer(value)) value.fill(0);
  else if (value instanceof Date) value.setTime(0);
  else if (typeof value === 'object' && value !== null) Object.values(value).forEach(overwrite);
}

describe('a value that its readers change', () => {
  for (const [name, create] of Object.entries(VALUES))
    it(`is intact for each later reader if it has ${name}`, async () => {
      const { cluster, client } = await startCacheCluster();
      const near = client.nearCache();
      const check = (value: unknown) => {
        expect(value).to.deep.equal(create());
        overwrite(value);
      };
      const loads = [near, near, client.cache(), client.cache()].map((cache) => cache.getOrSet('k', create));
      (await cluster.result(Promise.all(loads))).forEach(check);
      const reads = [
        () => near.get('k'),
        () => near.get('k', { timeout_ms: 1000 }),
        async () => near.peek('k'),
        async () => (await near.entry('k'))?.value,
        async () => (await near.getMany(['k'])).get('k'),
        () => near.getOrSet('k', () => expect.fail('the key exists')),
        async () => {
          for await (const event of near.watch('k')) return event.kind === 'set' && event.value;
          return undefined;
        },
      ];
      for (const read of reads) (await cluster.result(Promise.all([read(), read()]))).forEach(check);
    });

  it('is one frozen object for all hits if it has only plain data', async () => {
    const { cluster, client } = await startCacheCluster();
    const near = client.nearCache();
    await cluster.result(near.set('k', { tags: ['a', null, { n: 1 }] }));
    await cluster.result(near.get('k'));
    expect(await cluster.result(near.get('k'))).to.equal(near.peek('k')).and.be.frozen;
  });
});
