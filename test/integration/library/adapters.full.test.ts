/** Tests the Keyv, express-session and express-rate-limit stores with those libraries and a real node. */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { rateLimit } from 'express-rate-limit';
import type { SessionData } from 'express-session';
import { Keyv } from 'keyv';
import { ConcordRateLimitStore } from '../../../protocol/client/adapters/express-rate-limit.js';
import { ConcordSessionStore, type SessionStoreOptions } from '../../../protocol/client/adapters/express-session.js';
import { ConcordKeyvStore } from '../../../protocol/client/adapters/keyv.js';
import { type Cache, type Cluster, ConcordError, connect } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { promisifySessions } from '../../support/client/promisify-sessions.js';
import { captureWarnings } from '../../support/client/warnings.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const APP_PATH = fileURLToPath(new URL('../../support/client/express-app.js', import.meta.url));
const OLDEST_LIBRARIES_URL = new URL('../../support/client/library-versions.js', import.meta.url).href;
/** The ES module of Keyv 5.0.0 fails to load. */
const OldestKeyv: typeof Keyv = createRequire(import.meta.url)('keyv-oldest');
const HOUR_MS = 3_600_000;
const LONG_ID = 'x'.repeat(300);
/** Strings that are not valid keys, and pairs that a careless encoding would confuse. */
const UNUSUAL_IDS = [
  ...['', '\n', '%0A', '\0', '{tag}', '%#', '\ud800', '\ud801', '\u200b', '%u200B', '\u{e0001}', 'é😀'],
  ...[`${LONG_ID}a`, `${LONG_ID}b`, `${LONG_ID}\ud800`, `${LONG_ID}\ud801`, '\n'.repeat(100)],
];

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

const errorCodeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'no error',
    (error: ConcordError) => error.code,
  );

describe('adapters', () => {
  let nodes: TestCluster;
  let cluster: Cluster;
  let cache: Cache;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000 });
    cache = cluster.cache();
  });
  after(() => nodes?.close());

  let pendingInterference: (() => Promise<unknown>) | undefined;
  afterEach(() => expect(pendingInterference, 'an interference that never ran').to.equal(undefined));

  /** Returns a cluster whose cache runs `interfere` once, between the first read that precedes a write and its result. */
  function withInterference(interfere: () => Promise<unknown>): Cluster {
    pendingInterference = interfere;
    const intercepted = async (key: string) => {
      const [result, run] = [await cache.entry(key), pendingInterference];
      pendingInterference = undefined;
      await run?.();
      return result;
    };
    const get = (_: unknown, name: string) =>
      name === 'readForWrite' ? intercepted : cache[name as keyof Cache].bind(cache);
    return { cache: () => new Proxy(cache, { get }) } as Cluster;
  }

  /** Returns another object for the same client, which hides a store from the other stores of this process. */
  const asOtherProcess = (client: Cluster) => ({ cache: () => client.cache() }) as Cluster;

  function createSessions(options: SessionStoreOptions, client = asOtherProcess(cluster)) {
    return promisifySessions(new ConcordSessionStore(client, options));
  }

  function createCounters(prefix: string, windowMs = HOUR_MS, client = cluster): ConcordRateLimitStore {
    const store = new ConcordRateLimitStore(client, { prefix });
    store.init({ windowMs });
    return store;
  }

  const sessionOf = (user: string, maxAge?: number): SessionData => ({
    user,
    cookie: { originalMaxAge: maxAge ?? null, expires: maxAge === undefined ? null : new Date(Date.now() + maxAge) },
  });
  const hoursLeft = async (key: string) => Math.round(((await cache.ttl(key)) ?? Number.NaN) / HOUR_MS);

  describe('ConcordKeyvStore', () => {
    const createKeyv = (namespace: string, client = cluster) => new Keyv(new ConcordKeyvStore(client), { namespace });

    it('returns each kind of value unchanged', async () => {
      const keyv = createKeyv('values');
      for (const value of [false, null, undefined, 0, '', `'"`, Buffer.from([0, 255]), { list: [Buffer.from('a')] }])
        expect([await keyv.set('key', value), await keyv.get('key')]).to.deep.equal([true, value]);
    });

    it('reports a missing key, alone and among existing keys', async () => {
      const keyv = createKeyv('missing');
      await keyv.set('a', 1);
      expect([await keyv.get('b'), await keyv.has('b'), await keyv.delete('b')]).to.deep.equal([
        undefined,
        false,
        false,
      ]);
      expect(await keyv.getMany(['b', 'a'])).to.deep.equal([undefined, 1]);
      expect(await keyv.hasMany(['b', 'a'])).to.deep.equal([false, true]);
    });

    it('deletes several keys, and returns true only if all of them existed', async () => {
      const keyv = createKeyv('several');
      const keys = ['a', 'b', 'c', 'd'];
      await keyv.setMany(keys.map((key) => ({ key, value: 1 })));
      expect(await keyv.deleteMany(['a', 'b', 'a'])).to.deep.equal([true, true, true]);
      expect(await keyv.deleteMany(['b', 'c'])).to.deep.equal([false, false]);
      expect(await keyv.hasMany(keys)).to.deep.equal([false, false, false, true]);
    });

    it("gives the cache key an entry's ttl, and no expiry without one", async () => {
      const keyv = createKeyv('ttls');
      await keyv.set('a', 1, HOUR_MS);
      await keyv.setMany([
        { key: 'b', value: 2 },
        { key: 'c', value: 3, ttl: 2 * HOUR_MS },
      ]);
      const hours = await Promise.all(['a', 'b', 'c'].map((key) => hoursLeft(`keyv:ttls:${key}`)));
      expect(hours).to.deep.equal([1, Number.POSITIVE_INFINITY, 2]);
    });

    it('neither returns nor lists an expired entry', async () => {
      const store = new ConcordKeyvStore(cluster, { prefix: 'expiry:' });
      await store.setMany([1, HOUR_MS].map((ttl, value) => ({ key: `k${value}`, value, ttl })));
      await until('the entry expires', async () => !(await store.has('k0')));
      expect(await store.getMany(['k0', 'k1'])).to.deep.equal([undefined, 1]);
      expect(await collect(store.iterator())).to.deep.equal([['k1', 1]]);
    });

    it('writes, lists and deletes a key only in its own namespace', async () => {
      const [first, second] = [createKeyv('first'), createKeyv('second')];
      await first.set('key', 1);
      await second.set('key', 2);
      expect(await collect(first.iterator())).to.deep.equal([['key', 1]]);
      expect([await first.delete('key'), await second.get('key')]).to.deep.equal([true, 2]);
    });

    it('stores, lists and clears keys that are too long or contain reserved characters', async () => {
      const keyv = createKeyv(`{\n${LONG_ID}`);
      // Keyv 6 does not pass an empty key to its store.
      const keys = UNUSUAL_IDS.filter(Boolean);
      await keyv.setMany(keys.map((key, value) => ({ key, value })));
      expect(await keyv.getMany(keys)).to.deep.equal([...keys.keys()]);
      expect(await collect(keyv.iterator())).to.have.deep.members(keys.map((key, i) => [key, i]));
      await keyv.clear();
      expect(await keyv.hasMany(keys)).to.not.include(true);
    });

    it('stores, expires, lists, deletes and clears entries with the oldest supported Keyv', async () => {
      const keyv = new OldestKeyv({ store: new ConcordKeyvStore(cluster), namespace: 'oldest' });
      await keyv.set('a', { n: 1 }, HOUR_MS);
      await keyv.set('b', 2);
      expect([await keyv.get(['a', 'c']), await hoursLeft('keyv:oldest:oldest:a')]).to.deep.equal([
        [{ n: 1 }, undefined],
        1,
      ]);
      expect([await keyv.delete('a'), await keyv.has('a'), await keyv.has('b')]).to.deep.equal([true, false, true]);
      expect(await collect(keyv.iterator())).to.deep.equal([['b', 2]]);
      await keyv.clear();
      expect(await keyv.get('b')).to.equal(undefined);
    });

    it('refuses a second namespace for one store, but lets one Keyv change its namespace', () => {
      for (const Version of [Keyv, OldestKeyv]) {
        const store = new ConcordKeyvStore(cluster);
        new Version({ store, namespace: 'a' });
        expect(() => new Version({ store, namespace: 'b' })).to.throw(ConcordError, 'cannot share one');
        expect(store.namespace).to.equal('a');
      }
      Object.assign(createKeyv('a'), { namespace: 'b' });
    });

    it("does not take the application's error listener for a second Keyv", () => {
      const store = new ConcordKeyvStore(cluster).on('error', () => {});
      const keyv = Object.assign(new Keyv({ store }), { namespace: 'a' });
      new OldestKeyv({ store, namespace: 'a' });
      expect(() => Object.assign(keyv, { namespace: 'b' })).to.throw(ConcordError, 'cannot share one');
    });

    it('never expires an entry with a ttl of 0, and rejects a ttl of NaN', async () => {
      const store = new ConcordKeyvStore(cluster, { prefix: 'zero:' });
      await store.set('key', 'value', HOUR_MS);
      await store.set('key', 'value', 0);
      expect(await cache.ttl('zero::key')).to.equal(Number.POSITIVE_INFINITY);
      expect(await errorCodeOf(store.set('key', 'value', Number.NaN))).to.equal('INVALID');
    });

    it('lists and clears more keys than fit in one batch', async () => {
      const keyv = createKeyv('many');
      const entries = Array.from({ length: 300 }, (_, value) => ({ key: `k${value}`, value }));
      expect(await keyv.setMany(entries)).to.deep.equal(entries.map(() => true));
      expect(await collect(keyv.iterator())).to.have.lengthOf(300);
      await keyv.clear();
      expect(await collect(cache.keys('keyv:many:'))).to.deep.equal([]);
    });

    it('does not clear a namespace whose name extends its own', async () => {
      await createKeyv('a:b').set('key', 1);
      await createKeyv('a').clear();
      expect(await createKeyv('a:b').get('key')).to.equal(1);
    });

    it('expires the cache key for a fractional ttl, and deletes it for a negative ttl', async () => {
      const store = new ConcordKeyvStore(cluster, { prefix: 'ttl:' });
      await store.set('key', 'value', HOUR_MS + 0.5);
      expect(await hoursLeft('ttl::key')).to.equal(1);
      await store.set('key', 'value');
      expect(await cache.ttl('ttl::key')).to.equal(Number.POSITIVE_INFINITY);
      await store.set('key', 'value', -1);
      expect(await store.has('key')).to.equal(false);
    });

    it('returns true from only one of several concurrent deletions', async () => {
      const keyv = createKeyv('tokens');
      await keyv.set('token', 1);
      const results = await Promise.all([1, 2, 3].map(() => keyv.delete('token')));
      expect(results).to.have.members([true, false, false]);
    });

    it('returns true from only one of several stores that delete a key concurrently', async () => {
      await createKeyv('tokens').set('token', 1);
      const results = await Promise.all([1, 2, 3].map(() => createKeyv('tokens').delete('token')));
      expect(results).to.have.members([true, false, false]);
    });

    it('deletes a key that another client overwrites during the deletion', async () => {
      const keyv = createKeyv('overwritten');
      await keyv.set('key', 1);
      const racing = createKeyv(
        'overwritten',
        withInterference(() => keyv.set('key', 2)),
      );
      expect([await racing.delete('key'), await keyv.has('key')]).to.deep.equal([true, false]);
    });

    it('rejects a value over the size limit, and keeps the previous value', async () => {
      const keyv = createKeyv('big');
      await keyv.set('key', 1);
      expect([await errorCodeOf(keyv.set('key', 'x'.repeat(900_000))), await keyv.get('key')]).to.deep.equal([
        'TOO_BIG',
        1,
      ]);
    });
  });

  describe('ConcordSessionStore', () => {
    it('expires a session with its cookie, or after `expire_ms` if the cookie has no expiry', async () => {
      await createSessions({}).set('cookie', sessionOf('ada', 2 * HOUR_MS));
      await createSessions({}).set('default', sessionOf('ada'));
      await createSessions({ expire_ms: HOUR_MS }).set('option', sessionOf('ada'));
      await createSessions({ expire_ms: Number.POSITIVE_INFINITY }).set('never', sessionOf('ada'));
      const hours = await Promise.all(['cookie', 'default', 'option', 'never'].map((id) => hoursLeft(`session:${id}`)));
      expect(hours).to.deep.equal([2, 24, 1, Number.POSITIVE_INFINITY]);
    });

    it('deletes a session that is saved with an expired cookie', async () => {
      const sessions = createSessions({});
      for (const expires of [new Date(Date.now() - 1), new Date(), 0 as never]) {
        await sessions.set('expired', sessionOf('ada', HOUR_MS));
        await sessions.set('expired', { cookie: { originalMaxAge: 0, expires } });
        expect(await sessions.get('expired')).to.equal(null);
      }
    });

    it('rejects an `expire_ms` of 0, and names the value for no expiry', () => {
      expect(() => createSessions({ expire_ms: 0 })).to.throw(ConcordError, 'Infinity');
    });

    it('reads, lists and clears a session of 0.9.0, and writes sessions that 0.9.0 can read', async () => {
      const sessions = createSessions({ prefix: 'released:' });
      await cache.set('released:old', JSON.stringify(sessionOf('ada')));
      expect([await sessions.get('old'), await sessions.length()]).to.deep.equal([sessionOf('ada'), 1]);
      await sessions.set('new', sessionOf('bob'));
      expect(JSON.parse(String(await cache.get('released:new')))).to.deep.include(sessionOf('bob'));
      await sessions.clear();
      expect(await collect(cache.keys('released:'))).to.deep.equal([]);
    });

    it('renews the cookie and the expiry on touch, and keeps the stored data', async () => {
      const sessions = createSessions({});
      const outdated = sessionOf('outdated', 5 * HOUR_MS);
      await sessions.set('touched', sessionOf('ada', HOUR_MS));
      await sessions.touch('touched', outdated);
      expect(JSON.stringify(await sessions.get('touched'))).to.equal(JSON.stringify({ ...outdated, user: 'ada' }));
      expect(await hoursLeft('session:touched')).to.equal(5);
    });

    it('does not restore a session that is destroyed before or during a touch', async () => {
      const sessions = createSessions({});
      await sessions.set('destroyed', sessionOf('ada'));
      const racing = createSessions(
        {},
        withInterference(() => sessions.destroy('destroyed')),
      );
      await racing.touch('destroyed', sessionOf('ada'));
      await sessions.touch('destroyed', sessionOf('ada'));
      expect(await sessions.get('destroyed')).to.equal(null);
    });

    it('lists, counts and clears sessions with any id', async () => {
      const sessions = createSessions({ prefix: 'listed:' });
      await Promise.all(UNUSUAL_IDS.map((id) => sessions.set(id, sessionOf(id))));
      expect(await sessions.all()).to.have.deep.members(UNUSUAL_IDS.map((id) => ({ ...sessionOf(id), id })));
      expect(await sessions.length()).to.equal(UNUSUAL_IDS.length);
      await sessions.clear();
      expect(await sessions.length()).to.equal(0);
    });

    it('passes a failure to the callback, or emits a warning if there is no callback', async () => {
      const big = sessionOf('x'.repeat(900_000));
      expect(await errorCodeOf(createSessions({}).set('big', big))).to.equal('TOO_BIG');
      new ConcordSessionStore(asOtherProcess(cluster)).set('big', big);
      expect((await once(process, 'warning'))[0].code).to.equal('CONCORD_SESSION_STORE');
    });
  });

  describe('ConcordRateLimitStore', () => {
    it('counts each client separately, whatever its key, until the counters are reset', async () => {
      const store = createCounters('ids:');
      const hitAll = () => Promise.all(UNUSUAL_IDS.map(async (id) => (await store.increment(id)).totalHits));
      await hitAll();
      await store.resetKey('');
      expect(await hitAll()).to.deep.equal(UNUSUAL_IDS.map((id) => (id === '' ? 1 : 2)));
      expect((await collect(cache.keys('ids:'))).join()).to.not.contain('{');
      await store.resetAll();
      expect(await store.get('\n')).to.equal(undefined);
    });

    it('keeps the end of a window that has already started', async () => {
      const store = createCounters('window:', 9 * HOUR_MS);
      await cache.set(`${store.prefix}ada`, 1, { expire_ms: 2 * HOUR_MS });
      for (const window of [await store.increment('ada'), await store.get('ada')])
        expect([window?.totalHits, Math.round((Number(window?.resetTime) - Date.now()) / HOUR_MS)]).to.deep.equal([
          2, 2,
        ]);
    });

    it('ignores a decrement after the window has ended', async () => {
      const store = createCounters('ended:', 1);
      await store.increment('ada');
      await until('the window ends', async () => (await store.get('ada')) === undefined);
      await store.decrement('ada');
      expect(await store.get('ada')).to.equal(undefined);
    });

    it('leaves no negative count if the counter disappears during a decrement', async () => {
      const store = createCounters('race:');
      await store.increment('ada');
      await createCounters(
        'race:',
        HOUR_MS,
        withInterference(() => store.resetKey('ada')),
      ).decrement('ada');
      expect([await cache.get(`${store.prefix}ada`), await hoursLeft(`${store.prefix}ada`)]).to.deep.equal([0, 1]);
    });

    it('gives a counter without an expiry the expiry of a window', async () => {
      const store = createCounters('manual:');
      await cache.set(`${store.prefix}ada`, 5);
      expect((await store.increment('ada')).totalHits).to.equal(6);
      expect(await hoursLeft(`${store.prefix}ada`)).to.equal(1);
    });

    it('shares counters between processes only if the window and the limit are equal', async () => {
      const limiters = [
        { windowMs: HOUR_MS, limit: 5 },
        { windowMs: HOUR_MS, limit: 50 },
        { windowMs: HOUR_MS, limit: () => 5 },
        { windowMs: 2 * HOUR_MS, limit: 5 },
      ];
      const startProcess = (order: typeof limiters) => {
        const client = asOtherProcess(cluster);
        return order.map((options) => {
          const store = new ConcordRateLimitStore(client);
          rateLimit({ store, ...options });
          return store;
        });
      };
      const hitAll = (stores: ConcordRateLimitStore[]) =>
        Promise.all(stores.map(async (store) => (await store.increment('ada')).totalHits));
      const stores = startProcess(limiters);
      expect(await hitAll(stores)).to.deep.equal([1, 1, 1, 1]);
      await stores[0]?.resetAll();
      expect(await hitAll(startProcess(limiters.toReversed()))).to.deep.equal([2, 2, 2, 1]);
    });

    it('fails each request if two different limiters use one store', async () => {
      const store = createCounters('shared:');
      expect(() => store.init({ windowMs: 1000 })).to.throw(ConcordError, 'create a store for each limiter');
      expect(await errorCodeOf(store.increment('ada'))).to.equal('INVALID');
    });

    it('rejects requests until it has a valid window', async () => {
      const store = new ConcordRateLimitStore(cluster);
      expect(() => store.init({ windowMs: 0 })).to.throw(ConcordError, '`windowMs` must be a positive');
      expect(await errorCodeOf(store.increment('ada'))).to.equal('INVALID');
    });
  });

  describe('with several stores', () => {
    /** Each function opens a store as another process would, and adapts it to one interface. */
    const OPENERS = {
      sessions(prefix: string) {
        const { set, get, length, clear } = createSessions({ prefix }, asOtherProcess(cluster));
        return { add: (id: string) => set(id, sessionOf(id)), has: (id: string) => get(id), count: length, clear };
      },
      keyv(prefix: string) {
        const keyv = new Keyv(new ConcordKeyvStore(asOtherProcess(cluster), { prefix }), { namespace: '$a' });
        const count = async () => (await collect(keyv.iterator())).length;
        return {
          add: (id: string) => keyv.set(id, 1),
          has: (id: string) => keyv.has(id),
          count,
          clear: () => keyv.clear(),
        };
      },
      limiter(prefix: string) {
        const store = createCounters(prefix, HOUR_MS, asOtherProcess(cluster));
        const [add, has] = [(id: string) => store.increment(id), (id: string) => store.get(id)];
        return { add, has, count: undefined, clear: () => store.resetAll() };
      },
    };

    for (const [outerKind, openOuter] of Object.entries(OPENERS))
      for (const [innerKind, openInner] of Object.entries(OPENERS))
        it(`lists and clears only its own entries if the prefix of ${innerKind} extends that of ${outerKind}`, async () => {
          for (const suffix of ['2', '$a:', '$a:admin:', ...(outerKind === innerKind ? [] : [''])]) {
            const prefix = `${outerKind}-${innerKind}-${suffix.length}:`;
            const [outer, inner] = [openOuter(prefix), openInner(prefix + suffix)];
            for (const [cleared, kept] of [
              [outer, inner],
              [inner, outer],
            ] as const) {
              const ids = (store: unknown) => (store === outer ? ['2nd', `${LONG_ID}a`] : ['b', `${LONG_ID}b`]);
              const found = (store: typeof outer) => Promise.all(ids(store).map(async (id) => !!(await store.has(id))));
              for (const store of [outer, inner]) for (const id of ids(store)) await store.add(id);
              expect((await cleared.count?.()) ?? 2, suffix).to.equal(2);
              await cleared.clear();
              expect([...(await found(cleared)), ...(await found(kept))], suffix).to.eql([false, false, true, true]);
            }
          }
        });

    it("neither returns another store's session, nor clears the application's keys under its prefix", async () => {
      const users = createSessions({ prefix: 'site:' });
      await createSessions({ prefix: 'site:admin:' }).set('7', sessionOf('root'));
      await cache.set('site:settings', '{"theme":"dark"}');
      expect(await users.get('admin:7')).to.equal(null);
      await users.clear();
      expect(await collect(cache.keys('site:'))).to.deep.equal(['site:admin:7', 'site:settings']);
    });

    const USERS = {
      'session store': (client: Cluster, options = {}) => createSessions(options, client).get('a'),
      'Keyv store': (client: Cluster, options = {}) => new Keyv(new ConcordKeyvStore(client, options)).get('a'),
      'rate limit store': (client: Cluster, options = {}) =>
        new ConcordRateLimitStore(client, options).init({ windowMs: 1, limit: 5 }),
    };
    for (const [kind, use] of Object.entries(USERS))
      it(`refuses a later ${kind} without a name, but not one with a prefix`, async () => {
        const client = asOtherProcess(cluster);
        await use(client);
        const error = await (async () => use(client))().catch((thrown) => thrown);
        expect(String(error)).to.match(/its own.*To share.*`prefix`/);
        for (const _ of [1, 2]) await use(client, { prefix: 'named:' });
      });

    it('refuses a Keyv whose keys overlap with those of another prefix, in either order', async () => {
      const pairs = [
        ['cache users', 'cacheusers: q'],
        ['app: users', 'app:users '],
        ['p: u', 'p:u: v'],
      ];
      for (const [first = '', second = ''] of [...pairs, ...pairs.map((pair) => pair.toReversed())]) {
        const client = asOtherProcess(cluster);
        const clear = async (names: string) => {
          const [prefix = '', namespace = ''] = names.split(' ');
          await Object.assign(new ConcordKeyvStore(client, { prefix }), { namespace }).clear();
        };
        await clear(first);
        expect(String(await clear(second).catch((thrown) => thrown)), second).to.include('overlap');
        await clear(first);
      }
    });

    it('reads at most 32 values at a time to recognize the entries that it clears', async () => {
      let [reading, reading_max] = [0, 0];
      const get = (_: unknown, name: keyof Cache) => {
        if (name !== 'get' && name !== 'getMany') return cache[name].bind(cache);
        return async (keys: string & string[]) => {
          const count = [keys].flat().length;
          reading += count;
          reading_max = Math.max(reading_max, reading);
          return await cache[name](keys).finally(() => (reading -= count));
        };
      };
      const client = { cache: () => new Proxy(cache, { get } as never) } as Cluster;
      const store = new ConcordKeyvStore(client, { prefix: 'bounded:' });
      await store.setMany(Array.from({ length: 100 }, (_, i) => ({ key: `k${i}`, value: i })));
      await store.clear();
      expect([reading_max, await collect(cache.keys('bounded:'))]).to.deep.equal([32, []]);
    });
  });

  it('reject invalid constructor arguments', () => {
    const cases = [
      [{ client: cluster }, undefined, 'the result of `await connect()`'],
      [Promise.resolve(cluster), undefined, 'got a value of type Promise'],
      [cluster, { prefix: '' }, '`prefix` must have 1 to 128 characters'],
      [cluster, { prefix: 'x'.repeat(129) }, '`prefix` must have'],
      [cluster, { prefix: 'a\n' }, '`prefix` must have'],
      [cluster, { keyPrefix: 'a' }, 'use prefix'],
      [cluster, { durability: 'disk' }, '`durability` must be'],
      [cluster, { timeout_ms: 0 }, '`timeout_ms` must be'],
    ] as const;
    for (const Store of [ConcordKeyvStore, ConcordSessionStore, ConcordRateLimitStore])
      for (const [client, options, message] of cases)
        expect(() => new Store(client as never, options as never)).to.throw(ConcordError, message);
    expect(() => new ConcordSessionStore(cluster, { ttl: 60 } as never)).to.throw(ConcordError, 'use expire_ms');
  });

  const versions = { current: [], 'oldest supported': ['--import', OLDEST_LIBRARIES_URL] };
  for (const [version, nodeFlags] of Object.entries(versions))
    describe(`in three processes of an Express application with the ${version} libraries`, () => {
      let programs: ChildProgram[] = [];
      const request = async (index: number, path: string, cookie = '') => {
        const response = await fetch(`${programs[index % 3]?.lines[0]}${path}`, { headers: { cookie } });
        return { status: response.status, headers: response.headers, body: await response.text() };
      };

      before(async () => {
        for (const prefix of ['all:', 'successful:']) await cache.deleteMany(await collect(cache.keys(prefix)));
        programs = [1, 2, 3].map(() => new ChildProgram(...nodeFlags, APP_PATH, ...nodes.addresses));
        await Promise.all(programs.map((program) => program.waitForOutput('\n')));
      });
      // express-rate-limit reports a store that fails its validations on stderr.
      afterEach(() => expect(programs.map(({ stderr }) => stderr).join('')).to.equal(''));
      after(async () => {
        for (const program of programs) program.process.kill('SIGKILL');
        await Promise.all(programs.map(({ ended }) => ended));
      });

      it('admit exactly 100 of 400 concurrent requests against a limit of 100', async () => {
        const responses = await Promise.all(Array.from({ length: 400 }, (_, index) => request(index, '/limited')));
        const withStatus = (code: number) => responses.filter(({ status }) => status === code);
        expect([withStatus(200).length, withStatus(429).length]).to.deep.equal([100, 300]);
        const remaining = withStatus(200).map(({ headers }) => Number(headers.get('x-ratelimit-remaining')));
        expect(remaining).to.have.members([...Array(100).keys()]);
      });

      it('do not count a failed request if the limiter skips failed requests', async () => {
        await request(0, '/status/500');
        const [key = ''] = await collect(cache.keys('successful:'));
        await until('the request is taken back', async () => (await cache.get(key)) === 0);
        const statuses = [];
        for (const index of [0, 1, 2]) statuses.push((await request(index, '/status/200')).status);
        expect(statuses).to.deep.equal([200, 200, 429]);
      });

      it('create a session in one process, read it in another, and destroy it in a third', async () => {
        const [cookie] = (await request(0, '/login/ada')).headers.get('set-cookie')?.split(';') ?? [];
        expect(JSON.parse((await request(1, '/me', cookie)).body)).to.deep.equal({ user: 'ada', hasDate: true });
        await request(2, '/logout', cookie);
        expect(JSON.parse((await request(0, '/me', cookie)).body).user).to.equal(null);
      });
    });

  // Mocha runs nested blocks in order, and this block stops the shared cluster.
  describe('with an unavailable cluster', () => {
    it('fail instead of reporting a missing value, except for a decrement, which warns once', async () => {
      await using client = await connect({ nodes: nodes.addresses, timeout_ms: 600_000 });
      await nodes.close();
      const options = { timeout_ms: 50 };
      const counters = new ConcordRateLimitStore(client, options);
      counters.init({ windowMs: HOUR_MS });
      const calls = [
        new ConcordKeyvStore(client, options).get('key'),
        createSessions(options, client).get('id'),
        counters.increment('ada'),
      ];
      for (const code of await Promise.all(calls.map(errorCodeOf)))
        expect(code).to.be.oneOf(['UNREACHABLE', 'TIMEOUT']);
      const warnings = await captureWarnings(() => Promise.all([counters.decrement('ada'), counters.decrement('bob')]));
      expect(warnings.join('\n')).to.match(/^a request that the rate limiter skips may still count.*$/);
    });
  });
});
