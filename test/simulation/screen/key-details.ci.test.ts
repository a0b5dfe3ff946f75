import { expect } from 'chai';
import type { ListItem } from '../../../tui/screen/browser/collection.js';
import { KEY_COLLECTION } from '../../../tui/screen/browser/key-collection.js';
import { stub } from '../../support/stub.js';
import { startCacheCluster } from '../scenarios/cache/cache-fixture.js';

describe("the browser's keys", () => {
  it('show which key is evictable, and which client loads a missing key', async () => {
    const { cluster, client } = await startCacheCluster();
    await cluster.result(client.cache().set('city', 'Oslo'));
    await cluster.result(client.cache({ durability: 'memory' }).set('page', 1, { evictable: true }));
    for (const name of ['web-1', 'web-2']) {
      const cache = (await cluster.result(cluster.client(name))).cache();
      cache.getOrSet('report', () => new Promise(() => {}), { load_timeout_ms: 80_000 }).catch(() => {});
      await cluster.advance(1000);
    }
    const request = { cluster: client, options: {}, after: '', pageRows: 10, matches: () => true, onUnavailable() {} };
    const list = async () => {
      const items: ListItem[] = [];
      for await (const page of KEY_COLLECTION.list(request)) items.push(...page);
      return items;
    };
    expect((await cluster.result(list())).map(({ cells }) => [cells[0], cells[3], cells[5]])).to.eql([
      ['city', 'never', ''],
      ['page', 'never', 'yes'],
      ['report', 'loading', ''],
    ]);
    const fieldsOf = async (key: string) => {
      const details = await cluster.result(Promise.resolve(KEY_COLLECTION.describe?.(request, key, null)));
      return Object.fromEntries(details?.fields ?? []);
    };
    expect((await fieldsOf('city'))['evictable']).to.equal('');
    expect((await fieldsOf('page'))['evictable']).to.match(/^yes/);
    expect((await fieldsOf('report'))['loaded by']).to.match(/^web-1 for .*s, 1 waiting$/);
  });
});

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
