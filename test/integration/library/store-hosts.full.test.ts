/** Tests that two stores of one kind either work or fail at the start, in host libraries that hide later errors. */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { expect } from 'chai';
import express, { type Express } from 'express';
import { type Options, rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Keyv } from 'keyv';
import { ConcordRateLimitStore } from '../../../protocol/client/adapters/express-rate-limit.js';
import { ConcordSessionStore } from '../../../protocol/client/adapters/express-session.js';
import { ConcordKeyvStore, type StoreOptions } from '../../../protocol/client/adapters/keyv.js';
import { type Cluster, ConcordError } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';

const require = createRequire(import.meta.url);
/** The ES module of Keyv 5.0.0 fails to load. */
const Keyv5: typeof Keyv = require('keyv-oldest');
const oldestRateLimit: typeof rateLimit = require('express-rate-limit-oldest').rateLimit;
const createCache: (options: { stores: Keyv[] }) => HostCache = require('cache-manager').createCache;
const HOUR_MS = 3_600_000;

interface HostCache {
  get(key: string): Promise<unknown>;
  set(key: string, value: unknown): Promise<unknown>;
  clear(): Promise<unknown>;
  disconnect(): Promise<unknown>;
}

const CACHE_HOSTS: Record<string, (options: { store: ConcordKeyvStore; namespace?: string }) => HostCache> = {
  'Keyv 5': (options) => new Keyv5(options),
  'Keyv 6': (options) => new Keyv(options),
  'cache-manager': (options) => createCache({ stores: [new Keyv(options)] }),
};

async function expectSeparate(first: HostCache, second: HostCache): Promise<void> {
  await first.set('key', 1);
  await second.set('key', 2);
  expect([await first.get('key'), await second.get('key')]).to.deep.equal([1, 2]);
  await first.clear();
  expect([await first.get('key'), await second.get('key')]).to.deep.equal([undefined, 2]);
}

async function serve(app: Express) {
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    get: (path: string, cookie = '') => fetch(origin + path, { headers: { cookie } }),
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

describe('two stores of one client', () => {
  let nodes: TestCluster;
  let cluster: Cluster;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
  });
  beforeEach(async () => {
    cluster = await nodes.connect({ timeout_ms: 30_000 });
    await cluster.cache().deleteMany(await Array.fromAsync(cluster.cache().keys('')));
  });
  afterEach(() => cluster.close());
  after(() => nodes?.close());

  const createStore = (options?: StoreOptions) => new ConcordKeyvStore(cluster, options);

  for (const [host, create] of Object.entries(CACHE_HOSTS))
    describe(`in ${host}`, () => {
      it('are separate if they have namespaces, also if both stores exist first', async () => {
        const [a, b] = [createStore().on('error', () => {}), createStore().on('error', () => {})];
        await expectSeparate(create({ store: a, namespace: 'a' }), create({ store: b, namespace: 'b' }));
      });

      it('are separate if only the first has a namespace', () =>
        expectSeparate(create({ store: createStore(), namespace: 'a' }), create({ store: createStore() })));

      it('are separate if only the second has a prefix', () =>
        expectSeparate(create({ store: createStore() }), create({ store: createStore({ prefix: 'b:' }) })));

      it('fail at the creation of the second instance if neither has a name, and the first still works', async () => {
        const [a, b] = [createStore(), createStore()];
        const first = create({ store: a });
        expect(() => create({ store: b })).to.throw(ConcordError, 'has no `namespace`');
        await first.set('key', 1);
        expect(await first.get('key')).to.equal(1);
      });

      it('fail at the creation of the second instance if their keys overlap', () => {
        for (const prefixes of [
          ['a', 'a:', 'akeyv:'],
          ['b:', 'bkeyv:', 'b'],
        ])
          expect(() => prefixes.map((prefix) => create({ store: createStore({ prefix }) }))).to.throw('overlap');
      });

      it('can replace each other after disconnect()', async () => {
        const first = create({ store: createStore() });
        await first.set('key', 1);
        await first.disconnect();
        expect(await create({ store: createStore() }).get('key')).to.equal(1);
        await first.disconnect();
        expect(() => create({ store: createStore() })).to.throw(ConcordError, 'has no `namespace`');
      });

      it('are required if only one of two instances has a namespace', () => {
        const names = [{}, { namespace: 'users' }];
        for (const createSecond of Object.values(CACHE_HOSTS))
          for (const [first, second] of [names, names.toReversed()]) {
            const store = createStore({ prefix: 'one:' });
            create({ store, ...first });
            expect(() => createSecond({ store, ...second })).to.throw(ConcordError, 'cannot share one');
          }
      });

      it('are not required for an instance that replaces a disconnected one', async () => {
        const store = createStore();
        await create({ store }).disconnect();
        await create({ store }).set('key', 1);
        expect(() => create({ store: createStore() })).to.throw(ConcordError, 'has no `namespace`');
      });
    });

  it('are separate if each Keyv gets its namespace right after its creation', async () => {
    const create = (namespace: string) => Object.assign(new Keyv(createStore()), { namespace });
    await expectSeparate(create('a'), create('b'));
  });

  it('do not let a Keyv drop its namespace beside one that has none', async () => {
    const [named, unnamed] = [new Keyv(createStore(), { namespace: 'a' }), new Keyv(createStore())];
    expect(() => Object.assign(named, { namespace: undefined })).to.throw(ConcordError, 'has no `namespace`');
    await expectSeparate(named, unnamed);
  });

  for (const [version, create] of Object.entries({ current: rateLimit, 'oldest supported': oldestRateLimit }))
    describe(`in the ${version} express-rate-limit`, () => {
      const quiet = { validate: false, logger: { warn() {}, error() {} } };
      const limit = (options?: Partial<Options>) =>
        create({
          store: options?.store ?? new ConcordRateLimitStore(cluster),
          windowMs: HOUR_MS,
          limit: 1,
          ...quiet,
          ...options,
        });

      it('count separately if their windows or prefixes differ', async () => {
        const store = new ConcordRateLimitStore(cluster, { prefix: 'c:' });
        const app = express();
        for (const [path, options] of Object.entries({ '/a': {}, '/b': { windowMs: 2 * HOUR_MS }, '/c': { store } }))
          app.use(path, limit(options), (_, response) => void response.end());
        await using server = await serve(app);
        const statuses = [];
        for (const path of ['/a', '/b', '/c', '/a', '/b', '/c']) statuses.push((await server.get(path)).status);
        expect(statuses).to.deep.equal([200, 200, 200, 429, 429, 429]);
      });

      it('fail in rateLimit() if the limiters are equal', () => {
        limit();
        expect(() => limit()).to.throw(ConcordError, 'its own `prefix`');
      });

      it('are required for two limiters, whether or not these are equal', () => {
        for (const windowMs of [HOUR_MS, 1000]) {
          const store = new ConcordRateLimitStore(cluster, { prefix: 'one:' });
          limit({ store });
          expect(() => limit({ store, windowMs })).to.throw(ConcordError, 'a store for each limiter');
        }
      });

      it('fail in rateLimit() if a window is invalid', () => {
        expect(() => limit({ windowMs: Number.NaN })).to.throw(ConcordError, '`windowMs` must be');
      });

      it('can replace each other after shutdown()', () => {
        const store = new ConcordRateLimitStore(cluster);
        limit({ store });
        store.shutdown();
        limit();
      });
    });

  describe('in express-session', () => {
    const sessions = (options?: StoreOptions) =>
      session({
        store: new ConcordSessionStore(cluster, options),
        secret: 's',
        resave: false,
        saveUninitialized: true,
      });

    it("do not accept each other's sessions if one has a prefix", async () => {
      const app = express()
        .use('/shop', sessions())
        .use('/admin', sessions({ prefix: 'admin:' }));
      app.use((request, response) => void response.end(request.sessionID));
      await using server = await serve(app);
      const first = await server.get('/shop');
      const [id, cookie] = [await first.text(), first.headers.get('set-cookie')?.split(';')[0]];
      expect(await (await server.get('/shop', cookie)).text()).to.equal(id);
      expect(await (await server.get('/admin', cookie)).text()).to.not.equal(id);
    });

    it('fail at the creation of the second store if neither has a prefix', () => {
      sessions();
      expect(() => sessions()).to.throw(ConcordError, 'its own prefix');
    });
  });
});
