/** Tests unawaited calls through the Keyv, express-session and express-rate-limit stores. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { expect } from 'chai';
import type { SessionData } from 'express-session';
import { ConcordRateLimitStore } from '../../../../protocol/client/adapters/express-rate-limit.js';
import { ConcordSessionStore } from '../../../../protocol/client/adapters/express-session.js';
import { ConcordKeyvStore } from '../../../../protocol/client/adapters/keyv.js';
import type { StoreOptions } from '../../../../protocol/client/adapters/types.js';
import type { CacheHandle } from '../../../../protocol/client/cache/cache-handle.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { promisifySessions } from '../../../support/client/promisify-sessions.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';
import { startCacheCluster } from './cache-fixture.js';

const SEED = Number(process.env['PROPERTY_SEED'] ?? 1);
const ROUNDS = 25;
const CALLS_PER_ROUND = 12;
const HOUR_MS = 3_600_000;
/** The long id is stored under its hash. */
const IDS = ['a', 'b', 'x'.repeat(300)];
/** More ids than a store sends in one batch. */
const FILLER_IDS = Array.from({ length: 256 }, (_, i) => `filler ${i}`);

/** The methods that can see later calls. */
const LISTINGS = ['iterator', 'all', 'length'];

/** Returns a random integer from 0 to `count` - 1. */
type Draw = (count: number) => number;
/** Calls a store, applies the call to a sequential model, and returns both results. */
type Step = (id: string, text: string) => [actual: Promise<unknown>, expected: unknown];
type CreateSteps = (client: Cluster, options: StoreOptions, draw: Draw) => Record<string, Step>;

const sessionOf = (user: string, originalMaxAge = 0): SessionData => ({ user, cookie: { originalMaxAge } });

function createCounters(client: Cluster, options?: StoreOptions): ConcordRateLimitStore {
  const store = new ConcordRateLimitStore(client, options);
  store.init({ windowMs: HOUR_MS });
  return store;
}

const createKeyvSteps: CreateSteps = (client, options, draw) => {
  const store = new ConcordKeyvStore(client, options);
  const model = new Map<string, unknown>();
  const withOther = (id: string) => [id, IDS[draw(IDS.length)] as string];
  const list = async () => {
    const entries = new Map<string, unknown>();
    for await (const [id, value] of store.iterator()) entries.set(id, value);
    return entries;
  };
  return {
    get: (id) => [store.get(id), model.get(id)],
    has: (id) => [store.has(id), model.has(id)],
    getMany: () => [store.getMany(IDS), IDS.map((id) => model.get(id))],
    hasMany: () => [store.hasMany(IDS), IDS.map((id) => model.has(id))],
    set: (id, text) => [store.set(id, text), model.set(id, text).has(id)],
    setMany(id, text) {
      const entries = withOther(id).map((key, i) => ({ key, value: i === 0 ? text : text.slice(0, 8).repeat(2) }));
      return [store.setMany(entries), entries.map(({ key, value }) => model.set(key, value).has(key))];
    },
    delete: (id) => [store.delete(id), model.delete(id)],
    deleteMany(id) {
      const ids = withOther(id);
      return [store.deleteMany(ids), [...new Set(ids)].map((key) => model.delete(key)).every(Boolean)];
    },
    clear: () => [store.clear(), model.clear()],
    iterator: () => [list(), new Map(model)],
  };
};

const createSessionSteps: CreateSteps = (client, options, draw) => {
  const store = promisifySessions(new ConcordSessionStore(client, options));
  const model = new Map<string, SessionData>();
  return {
    get: (id) => [store.get(id), model.get(id) ?? null],
    set: (id, text) => [store.set(id, sessionOf(text)), void model.set(id, sessionOf(text))],
    touch(id) {
      const cookie = { originalMaxAge: draw(1000), ...(draw(6) === 0 && { expires: new Date(1) }) };
      const stored = model.get(id);
      if (cookie.expires) model.delete(id);
      else if (stored) model.set(id, { ...stored, cookie });
      return [store.touch(id, { ...sessionOf('outdated'), cookie }), undefined];
    },
    destroy: (id) => [store.destroy(id), void model.delete(id)],
    all: () => [
      store.all().then((sessions = []) => new Map(sessions.map(({ id, ...session }) => [id, session]))),
      new Map(model),
    ],
    length: () => [store.length(), model.size],
    clear: () => [store.clear(), model.clear()],
  };
};

const createCounterSteps: CreateSteps = (client, options) => {
  const store = createCounters(client, options);
  const model = new Map<string, number>();
  const add = (id: string, amount: number) => model.set(id, (model.get(id) ?? 0) + amount).get(id);
  return {
    get: (id) => [store.get(id).then((window) => window?.totalHits), model.get(id)],
    increment: (id) => [store.increment(id).then(({ totalHits }) => totalHits), add(id, 1)],
    decrement: (id) => [store.decrement(id), void (model.get(id) && add(id, -1))],
    resetKey: (id) => [store.resetKey(id), void model.delete(id)],
    resetAll: () => [store.resetAll(), model.clear()],
  };
};

/** Each store, with the methods that a sequence calls more often than the others. */
const STORES: Record<string, [CreateSteps, frequent: string[]]> = {
  Keyv: [createKeyvSteps, ['set', 'get']],
  session: [createSessionSteps, ['set', 'touch', 'get']],
  'rate limit': [createCounterSteps, ['increment', 'increment', 'decrement']],
};

interface Setup extends StoreOptions {
  readonly usesNearCache?: boolean;
  readonly hasLargeValues?: boolean;
  readonly movesLeaders?: boolean;
  readonly isWatched?: boolean;
}

const SETUPS: Record<string, Setup> = {
  'with default options': {},
  'with a near cache': { usesNearCache: true },
  'with large values': { hasLargeValues: true },
  'while leaders change': { movesLeaders: true },
  'with memory durability': { durability: 'memory' },
  'with memory durability and large values': { durability: 'memory', hasLargeValues: true },
  'with memory durability and a near cache': { durability: 'memory', usesNearCache: true },
  'with memory durability and watched keys': { durability: 'memory', isWatched: true },
  'with memory durability while leaders change': { durability: 'memory', movesLeaders: true },
};

describe('random unawaited calls', () => {
  for (const [storeName, [createSteps, frequent]] of Object.entries(STORES))
    for (const [setupName, { usesNearCache, hasLargeValues, movesLeaders, isWatched, ...options }] of Object.entries(
      SETUPS,
    ))
      it(`take effect in call order in the ${storeName} store ${setupName}`, async () => {
        const cluster = await startCluster({ shards: 2 }, SEED);
        const client = await cluster.result(cluster.client('a'));
        const otherCache = (await cluster.result(cluster.client('b'))).cache();
        const random = cluster.streams.get(`calls ${setupName}`);
        const draw: Draw = (count) => random.uint32() % count;
        const pick = <T>(items: readonly T[]) => items[draw(items.length)] as T;
        if (usesNearCache) client.cache().onInvalidate(() => {});
        if (isWatched) void otherCache.watchPrefix('p:')[Symbol.asyncIterator]().next();
        const steps = createSteps(client, { ...options, prefix: 'p:' }, draw);
        const methods = [...Object.keys(steps), ...frequent, ...frequent];
        for (let round = 0; round < ROUNDS; round++) {
          // A write takes longer if it must first recall the key from another node's cache.
          await cluster.result(otherCache.entry(`p:${storeName === 'Keyv' ? ':' : ''}a`, { node: pick(cluster.ids) }));
          const move = movesLeaders && makeLeader.bind(null, cluster, pick(cluster.ids), pick(['s0', 's1']));
          const calls: string[] = [];
          const results: Promise<unknown>[] = [];
          const expected: unknown[] = [];
          for (let i = 0; i < CALLS_PER_ROUND; i++) {
            const [method, id] = [pick(methods), draw(2) === 0 ? 'a' : pick(IDS)];
            const text = `${round}.${i}`.padEnd(hasLargeValues && draw(4) === 0 ? pick([5000, 400_000]) : 0);
            const [actual, modelled] = (steps[method] as Step)(id, text);
            calls.push(`${method}(${id[0]})`);
            results.push(actual.catch((error) => error));
            expected.push(modelled);
            if (LISTINGS.includes(method)) await cluster.result(actual);
            if (move && i === CALLS_PER_ROUND / 2) await move();
            if (draw(5) === 0) await cluster.advance(draw(4));
          }
          for (const [i, result] of (await cluster.result(Promise.all(results))).entries())
            expect(result, `round ${round}: ${calls.slice(0, i + 1).join(' ')}`).to.deep.equal(expected[i]);
        }
      });
});

describe('a store', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
  });

  const all = (...calls: Promise<unknown>[]) => cluster.result(Promise.all(calls));

  it('orders the keys in later batches of a Keyv call before the next call', async () => {
    const store = new ConcordKeyvStore(client);
    const ids = [...FILLER_IDS, 'last'];
    const [, , values, , , last] = await all(
      store.setMany(ids.map((key) => ({ key, value: 'many' }))),
      store.set('last', 'single'),
      store.getMany(ids),
      store.deleteMany(ids),
      store.set('last', 'new'),
      store.get('last'),
    );
    expect([values, last]).to.deep.equal([[...FILLER_IDS.map(() => 'many'), 'single'], 'new']);
  });

  it('sends no later batch of `setMany()` after a failure', async () => {
    const store = new ConcordKeyvStore(client);
    const entries = ['big', ...FILLER_IDS].map((key) => ({ key, value: key === 'big' ? 'x'.repeat(900_000) : 1 }));
    const failure = store.setMany(entries).catch(({ code }) => code);
    expect(await all(failure, store.hasMany(FILLER_IDS.slice(-2)))).to.deep.equal(['TOO_BIG', [true, false]]);
  });

  it('answers later calls while `clear()` still runs, and keeps their writes', async () => {
    const store = new ConcordKeyvStore(client);
    const ids = Array.from({ length: 2000 }, (_, i) => `key ${i}`);
    await all(store.setMany(ids.map((key) => ({ key, value: 'old' }))));
    let isCleared = false;
    const cleared = store.clear().then(() => (isCleared = true));
    expect([...(await all(store.get('key 998'), store.set('key 999', 'new'))), isCleared]).to.deep.equal([
      undefined,
      true,
      false,
    ]);
    await all(cleared);
    expect((await cluster.result(store.getMany(ids))).filter(Boolean)).to.deep.equal(['new']);
  });

  it('answers later calls while `all()` still runs', async () => {
    const store = promisifySessions(new ConcordSessionStore(client));
    await all(...FILLER_IDS.map((id) => store.set(id, sessionOf('ada'))));
    const finished: string[] = [];
    await all(
      store.all().then(() => finished.push('all')),
      store.get('a').then(() => finished.push('get')),
    );
    expect(finished).to.deep.equal(['get', 'all']);
  });

  it('runs the calls that a loop over `iterator()` awaits', async () => {
    const store = new ConcordKeyvStore(client);
    const deleteAll = async () => {
      const results = [];
      for await (const [id] of store.iterator()) results.push(await store.delete(id));
      return results;
    };
    expect((await all(store.set('a', 1), store.set('b', 2), deleteAll())).at(-1)).to.deep.equal([true, true]);
  });

  it('uses the Keyv arguments and namespace from the time of the call', async () => {
    const store = new ConcordKeyvStore(client);
    const value = { list: [1], bytes: Buffer.from('a'), date: new Date(1) };
    const entries = [...FILLER_IDS, 'late'].map((key) => ({ key, value }));
    const ids = [...FILLER_IDS, 'late', 'waits', 'immediate'];
    const calls = [store.set('immediate', value), store.get('waits'), store.set('waits', value)];
    calls.push(store.setMany(entries), store.getMany(ids));
    const expected = ids.map(() => ({ list: [1], bytes: Buffer.from('a'), date: new Date(1) }));
    value.list.push(2);
    value.bytes.fill(0);
    value.date.setTime(2);
    for (const entry of entries) entry.key = 'changed';
    ids.fill('changed');
    store.namespace = 'changed';
    expect((await all(...calls)).at(-1)).to.deep.equal(expected);
  });

  it('uses the session and the cookie from the time of the call', async () => {
    const store = promisifySessions(new ConcordSessionStore(client));
    await all(store.set('touched', sessionOf('bob')));
    const session = sessionOf('ada', 1);
    const calls = [store.get('set'), store.set('set', session), store.touch('touched', session)];
    session.user = 'changed';
    Object.assign(session.cookie, { originalMaxAge: 2, expires: new Date(1) });
    await all(...calls);
    expect(await all(store.get('set'), store.get('touched'))).to.deep.equal([sessionOf('ada', 1), sessionOf('bob', 1)]);
  });

  it('runs each session callback in the async context of its caller, also after a failure', async () => {
    const store = new ConcordSessionStore(client);
    const context = new AsyncLocalStorage<number>();
    const calls: ((callback: () => void) => void)[] = [
      (callback) => store.set('a', sessionOf('ada'), callback),
      (callback) => store.get('a', callback),
      (callback) => store.set('a', sessionOf('x'.repeat(900_000)), callback),
      (callback) => store.touch('a', sessionOf('ada'), callback),
      (callback) => store.touch('a', sessionOf('ada'), callback),
      (callback) => store.all(callback),
      (callback) => store.length(callback),
      (callback) => store.destroy('a', callback),
      (callback) => store.clear(callback),
    ];
    const seen = calls.map(
      (call, i) => new Promise((resolve) => context.run(i, call, () => resolve(context.getStore()))),
    );
    expect(await all(...seen).finally(() => context.disable())).to.deep.equal([...calls.keys()]);
  });

  for (const durability of ['memory', 'quorum'] as const)
    it(`sends consecutive ${durability} writes of a key at once, so that close() completes them`, async () => {
      const store = new ConcordKeyvStore(client, { durability });
      await all(store.set('a', 1), store.set('a', 2), client.close());
      const reader = new ConcordKeyvStore(await cluster.result(cluster.client('b')));
      expect(await cluster.result(reader.get('a'))).to.equal(2);
    });

  /** Counts the calls of a method of the client's cache. */
  function countCalls(method: 'readForWrite' | 'set'): { count: number } {
    const [cache, calls] = [client.cache() as CacheHandle<unknown>, { count: 0 }];
    const original = cache[method].bind(cache);
    const counting = (...args: [string, never]) => {
      calls.count++;
      return original(...args);
    };
    Object.assign(cache, { [method]: counting });
    return calls;
  }

  it('lets the waiting Keyv calls for a key share one write', async () => {
    const store = new ConcordKeyvStore(client);
    const writes = countCalls('set');
    const calls = Array.from({ length: 100 }, (_, i) => [store.delete('a'), store.set('a', i), store.get('a')]);
    const expected = calls.map((_, i) => [i > 0, true, i]);
    expect([await all(...calls.flat()), writes.count]).to.deep.equal([expected.flat(), 1]);
  });

  it("uses a Keyv subclass's methods in the calls for many keys", async () => {
    const store = new (class extends ConcordKeyvStore {
      override set = (key: string, value: unknown) => super.set(key, `encoded ${value}`);
    })(client);
    await all(store.setMany([{ key: 'a', value: 1 }]));
    expect(await all(store.get('a'))).to.deep.equal(['encoded 1']);
  });

  it('writes the waiting touches of a session once', async () => {
    const store = promisifySessions(new ConcordSessionStore(client));
    await all(store.set('a', sessionOf('ada')));
    const writes = countCalls('set');
    await all(...Array.from({ length: 20 }, (_, i) => store.touch('a', sessionOf('ada', i))));
    expect([writes.count, await cluster.result(store.get('a'))]).to.deep.equal([2, sessionOf('ada', 19)]);
  });

  it('does not read a counter to take back an increment that is in flight', async () => {
    const store = createCounters(client);
    const reads = countCalls('readForWrite');
    await all(...Array.from({ length: 20 }, (_, i) => (i % 2 === 0 ? store.increment('a') : store.decrement('a'))));
    expect(reads.count).to.equal(0);
  });

  it('runs consecutive decrements of a counter concurrently, and stops at 0', async () => {
    const store = createCounters(client);
    await all(store.increment('a'));
    const reads = countCalls('readForWrite');
    const calls = [1, 2, 3].map(() => store.decrement('a'));
    expect(reads.count).to.equal(3);
    expect((await all(...calls, store.increment('a'))).at(-1)).to.include({ totalHits: 1 });
  });

  it('fails the waiting calls in an outage without a timeout for each, and works again afterwards', async () => {
    const store = new ConcordKeyvStore(client, { timeout_ms: 200 });
    const writes = countCalls('set');
    for (const node of cluster.ids) cluster.kill(node);
    const calls = Array.from({ length: 10 }, (_, i) => [store.set('a', i), i < 5 ? store.get('a') : store.clear()]);
    const errors = (await all(...calls.flat().map((call) => call.catch((error) => error)))) as ConcordError[];
    const unsent = errors.filter(({ message, definite }) => definite && message.startsWith('the store did not send'));
    expect([writes.count, unsent.length]).to.deep.equal([1, 18]);
    cluster.start(...cluster.ids);
    await cluster.advance(10_000);
    expect(await all(store.set('a', 1), store.get('a'))).to.deep.equal([true, 1]);
  });
});
