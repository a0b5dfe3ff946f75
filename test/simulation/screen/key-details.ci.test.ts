import { expect } from 'chai';
import { KEY_COLLECTION } from '../../../tui/screen/browser/key-collection.js';
import { stub } from '../../support/stub.js';
import { startCacheCluster } from '../scenarios/cache/cache-fixture.js';

describe("the browser's details of a key", () => {
  it('name an isolated former owner as a cache without a lease', async () => {
    const { cluster, client } = await startCacheCluster();
    await cluster.result(client.cache().set('city', 'Oslo', { node: 'n2', durability: 'quorum' }));
    await cluster.result(client.cache().get('city', { node: 'n2' }));
    cluster.isolate('n2');
    for (const node of ['n1', 'n3']) await cluster.result(client.cache().get('city', { node, timeout_ms: 20_000 }));
    const details = KEY_COLLECTION.describe?.(stub({ cluster: client, options: {} }), 'city', null);
    expect((await cluster.result(Promise.resolve(details)))?.fields).to.deep.include.members([
      ['cached', { text: 'in 2 caches: S on n1, S on n3', tone: 'S' }],
      ['no lease', { text: 'not served by n2', tone: 'warn' }],
    ]);
  });
});
