/** Tests `getOrSet()` from the client library through simulated nodes. */

import { AsyncLocalStorage } from 'node:async_hooks';
import { expect } from 'chai';
import { CACHE_LINE_LIMITS } from '../../../../node/services/cache/limits.js';
import type { Cluster, GetOrSetOptions } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, makeLeader, startCluster } from '../scenario-helpers.js';
import { DisruptedCluster, ErrorLog } from '../sessions/long-running-fixture.js';

const SETTLE_MS = 300;

let cluster: SimulatedCluster;
let a: Cluster;
let b: Cluster;
let c: Cluster;
const run = <T>(call: Promise<T>) => cluster.result(call);
const stored = () => run(c.cache().get('k'));
const loadCount = () => cluster.replica('n1', 's0')?.machine.resourceUsage().cache_loads?.held;

async function start(limits: Partial<typeof CACHE_LINE_LIMITS> = {}): Promise<void> {
  cluster = await startCluster({ shards: 1, limits: { cacheLines: { ...CACHE_LINE_LIMITS, ...limits } } });
  [a, b, c] = await run(Promise.all([cluster.client('a'), cluster.client('b'), cluster.client('c')]));
}

/** A call for key `k` whose load lasts until `finish`. */
class LoadCall {
  /** The call's value, or the code or message of its error. */
  outcome: unknown = 'pending';
  /** Set once the load has started. */
  signal: AbortSignal | undefined;
  #resolve: (value: unknown) => void = () => expect.fail('the load has not started');

  constructor(client: Cluster, options?: GetOrSetOptions) {
    const load = (signal: AbortSignal) =>
      new Promise((resolve) => {
        this.signal = signal;
        this.#resolve = resolve;
      });
    void client
      .cache()
      .getOrSet('k', load, options)
      .catch((error) => error.code ?? error.message)
      .then((outcome) => {
        this.outcome = outcome;
      });
  }

  async finish(value: unknown): Promise<void> {
    this.#resolve(value instanceof Error ? Promise.reject(value) : value);
    await cluster.advance(SETTLE_MS);
  }
}

async function begin(client: Cluster, options?: GetOrSetOptions): Promise<LoadCall> {
  const call = new LoadCall(client, options);
  await cluster.advance(SETTLE_MS);
  return call;
}

const outcomesOf = (...calls: LoadCall[]) => calls.map(({ outcome }) => outcome);

describe('getOrSet()', () => {
  beforeEach(() => start());

  it('runs one load for all clients, and gives each call its own copy of the stored value', async () => {
    let loads = 0;
    const load = () => ({ loads: ++loads, at: new Date(0) });
    const caches = [a, a, a, b, c].flatMap((client) => [client.cache(), client.nearCache()]);
    const values = await run(Promise.all(caches.map((cache) => cache.getOrSet('k', load, { expire_ms: 9000 }))));
    expect(values).to.deep.equal(caches.map(() => ({ loads: 1, at: new Date(0) })));
    expect([new Set(values).size, loadCount()]).to.deep.equal([caches.length, 0]);
    expect(await run(a.cache().ttl('k'))).to.be.within(1, 9000);
  });

  it('waits for a slow load with one command per client, and without log entries', async () => {
    const calls = [await begin(a), await begin(a), await begin(b), await begin(b)] as const;
    const applied = cluster.replica('n1', 's0')?.applied;
    await cluster.advance(15_000);
    expect([loadCount(), cluster.replica('n1', 's0')?.applied]).to.deep.equal([3, applied]);
    await calls[0].finish(null);
    expect(outcomesOf(...calls)).to.deep.equal([null, null, null, null]);
  });

  const changes: Record<string, [change: () => Promise<unknown>, value?: unknown]> = {
    'a memory deletion': [() => b.cache({ durability: 'memory' }).delete('k')],
    'a deletion at the former owner': [() => b.cache({ durability: 'memory' }).delete('k', { node: 'n2' })],
    'a quorum deletion': [() => b.cache().delete('k', { durability: 'quorum' })],
    'a deletion in a transaction': [() => b.transaction({ delete: ['k'] })],
    'a memory write': [() => b.cache({ durability: 'memory' }).set('k', 'new'), 'new'],
    'a quorum write': [() => b.cache().set('k', 'new'), 'new'],
    'a write that has expired': [() => b.cache({ durability: 'memory' }).set('k', 'new', { expire_ms: 1 })],
    'an increment': [() => b.cache({ durability: 'memory' }).increment('k'), 1],
  };
  for (const [name, [change, value]] of Object.entries(changes))
    it(`returns the loaded value without storing it after ${name}`, async () => {
      await run(b.cache({ durability: 'memory' }).delete('k', { node: 'n2' }));
      const call = await begin(a, { node: 'n2' });
      await run(change());
      await call.finish('old');
      expect([call.outcome, await stored()]).to.deep.equal(['old', value]);
    });

  it('lists a key that is being loaded in order, and only with `includeLoading`', async () => {
    await run(
      b.cache().setMany(
        [
          ['a', 1],
          ['z', 1],
        ],
        { durability: 'quorum' },
      ),
    );
    await begin(a);
    const list = async (includeLoading: boolean) => {
      const keys: string[] = [];
      for await (const key of b.cache().keys('', { includeLoading })) keys.push(key);
      return keys.join();
    };
    expect([await run(list(false)), await run(list(true))]).to.deep.equal(['a,z', 'a,k,z']);
  });

  it('stores the value after reads, a failed condition and expire()', async () => {
    const call = await begin(a);
    await run(
      Promise.all([
        b.cache().get('k', { node: 'n2' }),
        b.nearCache().get('k'),
        b.cache({ durability: 'memory' }).expire('k', 1),
      ]),
    );
    await expectFailure(cluster, b.cache({ durability: 'memory' }).cas('k', 1, 2));
    await call.finish('v');
    expect(await run(b.nearCache().get('k'))).to.equal('v');
  });

  it('does not share a load with a call that began after a deletion', async () => {
    const older = await begin(a);
    await run(b.cache().delete('k'));
    const newer = await begin(a);
    await older.finish('old');
    await newer.finish('new');
    expect([...outcomesOf(older, newer), await stored()]).to.deep.equal(['old', 'new', 'new']);
  });

  it('gives the waiters a value that is written during the load', async () => {
    const calls = [await begin(a), await begin(b)];
    await run(c.cache().set('k', 'new'));
    await cluster.advance(SETTLE_MS);
    expect(outcomesOf(...calls)).to.deep.equal(['pending', 'new']);
  });

  it('names the key and the remedy if a load is too slow or its result invalid', async () => {
    const slow = a.cache().getOrSet('slow', () => new Promise(() => {}), { load_timeout_ms: 100 });
    expect((await expectFailure(cluster, slow)).hint).to.include('load_timeout_ms');
    const invalid = a.cache().getOrSet('map', () => new Map());
    expect((await expectFailure(cluster, invalid)).message).to.include('key map');
  });

  const failures: Record<string, [fail: (call: LoadCall) => Promise<unknown>, outcome: string, GetOrSetOptions?]> = {
    throws: [(call) => call.finish(new Error('broken')), 'broken'],
    'returns a function': [(call) => call.finish(() => {}), 'INVALID'],
    hangs: [() => cluster.advance(30_000), 'DEADLINE'],
    'outlasts its call': [() => cluster.advance(2000), 'DEADLINE', { timeout_ms: 2000 }],
    'loses its client': [() => run(a.close()), 'CLOSED'],
  };
  for (const [name, [fail, outcome, options]] of Object.entries(failures))
    it(`lets one waiter take over from a load that ${name}`, async () => {
      const [first, second, third] = [await begin(a, options), await begin(b), await begin(c)];
      await fail(first);
      await cluster.advance(SETTLE_MS);
      await second.finish('v');
      expect(outcomesOf(first, second, third)).to.deep.equal([outcome, 'v', 'v']);
      expect([first.signal?.aborted, second.signal?.aborted, third.signal]).to.deep.equal([true, false, undefined]);
    });

  for (const [name, [fail, outcome, options]] of Object.entries(failures))
    it(`${outcome === 'broken' || outcome === 'INVALID' ? 'fails' : 'does not fail'} a waiter if the second load ${name}`, async () => {
      const d = await run(cluster.client('d'));
      const [first, second] = [await begin(b), await begin(a, options)];
      const [third, fourth] = [await begin(c), await begin(d)];
      await first.finish(new Error('first'));
      await fail(second);
      await cluster.advance(SETTLE_MS);
      const waiters = [third, fourth];
      const isShared = outcome === 'broken' || outcome === 'INVALID';
      for (const call of waiters) if (call.signal) await call.finish('v');
      expect([second.outcome, await stored()]).to.deep.equal([outcome, 'v']);
      expect(outcomesOf(...waiters)).to.have.members([isShared ? 'LOAD_FAILED' : 'v', 'v']);
    });

  it('takes over from a first failure, even after two invalidated loads', async () => {
    await begin(b);
    await begin(c);
    const [first, second] = [await begin(a), await begin(a)];
    for (const _ of [b, c]) {
      await run(b.cache().delete('k'));
      await cluster.advance(SETTLE_MS);
    }
    await first.finish(new Error('broken'));
    await second.finish('v');
    expect(outcomesOf(first, second)).to.deep.equal(['broken', 'v']);
  });

  it('does not count the error of a load whose call was cancelled as a failure', async () => {
    const abort = new AbortController();
    const [first, second] = [await begin(a), await begin(b, { signal: abort.signal })];
    const third = await begin(b);
    await first.finish(new Error('broken'));
    abort.abort();
    await second.finish(new Error('aborted'));
    await third.finish('v');
    expect([third.outcome, await stored()]).to.deep.equal(['v', 'v']);
  });

  it("aborts a shared load in its own call's async context", async () => {
    const context = new AsyncLocalStorage<string>();
    const seen: unknown[] = [];
    const load = (signal: AbortSignal) =>
      new Promise(() => signal.addEventListener('abort', () => seen.push(context.getStore())));
    const aborts = ['ada', 'bob'].map((name) => {
      const abort = new AbortController();
      context.run(name, () => a.cache().getOrSet('k', load, { signal: abort.signal })).catch(() => {});
      return () => context.run(name, () => abort.abort());
    });
    await cluster.advance(SETTLE_MS);
    for (const abort of aborts) abort();
    context.disable();
    expect(seen).to.deep.equal(['ada']);
  });

  class Row {
    readonly at = new Date(1);
    readonly omitted = undefined;
  }
  const row = { at: new Date(1) };
  const nested = (depth: number): unknown => (depth === 0 ? 1 : [nested(depth - 1)]);
  const unstorable: Record<string, [value: unknown, code: string]> = {
    'too many bytes': ['x'.repeat(900_001), 'TOO_BIG'],
    'too many items': [Array(70_000).fill(1), 'TOO_BIG'],
    'too many levels': [nested(40), 'INVALID'],
    'half a surrogate pair': ['\ud83d', 'INVALID'],
    'the key __proto__': [JSON.parse('{ "__proto__": 1 }'), 'INVALID'],
  };
  for (const [name, [value, code]] of Object.entries(unstorable))
    it(`gives each call its own copy of a value with ${name}, and reports that it is not stored`, async () => {
      const { onError, codes } = new ErrorLog();
      const calls = [a.cache(), a.nearCache()].map((cache) =>
        cache.getOrSet('k', () => [new Row(), value], { onError }),
      );
      const values = await run(Promise.all(calls));
      expect(values).to.deep.equal(calls.map(() => [row, value]));
      expect([values.map(Object.isFrozen), codes, await stored()]).to.deep.equal([
        [false, true],
        [code, code],
        undefined,
      ]);
    });

  it('continues a shared load after the cancellation of the call that runs it', async () => {
    const abort = new AbortController();
    const [first, second, third] = [await begin(a), await begin(b, { signal: abort.signal }), await begin(b)];
    await first.finish(new Error('broken'));
    abort.abort();
    await second.finish('v');
    expect([...outcomesOf(second, third), await stored()]).to.deep.equal(['CANCELLED', 'v', 'v']);
  });

  it('gives up a lease that arrives after a cancellation', async () => {
    await makeLeader(cluster, 'n1', 's0');
    const abort = new AbortController();
    const call = new LoadCall(a, { signal: abort.signal });
    await cluster.until(() => loadCount() === 1, 10 * SETTLE_MS);
    abort.abort();
    await cluster.advance(SETTLE_MS);
    expect([call.outcome, call.signal, loadCount()]).to.deep.equal(['CANCELLED', undefined, 0]);
  });

  it('fails concurrent calls after two failed loads, each in the async context of its own call', async () => {
    const context = new AsyncLocalStorage<number>();
    const matches: boolean[] = [];
    const holder = await begin(b);
    const calls = Array.from({ length: 20 }, (_, i) => {
      const load = () => Promise.reject(matches.push(context.getStore() === i));
      return context.run(i, () => a.cache().getOrSet('k', load, i === 0 ? { timeout_ms: 100 } : {}));
    });
    const settled = Promise.allSettled(calls).finally(() => context.disable());
    await cluster.advance(SETTLE_MS);
    await holder.finish(new Error('broken'));
    await run(settled);
    expect(matches).to.deep.equal([true]);
  });

  it('stores no undefined, and then lets all waiters load at once', async () => {
    const [first, second, third] = [await begin(a), await begin(b), await begin(c)];
    for (const call of [first, third, second]) await call.finish(undefined);
    expect([...outcomesOf(first, second, third), await stored()]).to.deep.equal(Array(4).fill(undefined));
  });

  it('keeps the lease and its waiters through a failover', async () => {
    const [first, second] = [await begin(a), await begin(b)];
    cluster.kill(await leaderOf(cluster, 's0'));
    await cluster.advance(4000);
    await first.finish('v');
    expect(outcomesOf(first, second)).to.deep.equal(['v', 'v']);
  });

  it('continues to wait in a new session, and stores nothing for an ended session', async () => {
    const [first, second] = [await begin(a), await begin(b)];
    for (const client of [b, a]) await run(c.command('session.close', [client.session.id]));
    await cluster.advance(6000);
    await first.finish('old');
    await second.finish('new');
    expect([...outcomesOf(first, second), await stored()]).to.deep.equal(['old', 'new', 'new']);
  });

  it('stores nothing with a superseded fencing token', async () => {
    const call = await begin(a, { fence: 'lock:1000000' });
    await run(b.cache().get('k', { fence: 'lock:1000001' }));
    await call.finish('v');
    expect([call.outcome, await stored(), loadCount()]).to.deep.equal(['FENCED', undefined, 0]);
  });

  it('stores an evictable key only if asked to', async () => {
    await run(
      Promise.all([a.cache().getOrSet('k', () => 1, { evictable: true }), a.cache().getOrSet('kept', () => 2)]),
    );
    await run(a.command('line.evict', [2 ** 50, []], { key: 'k' }));
    await cluster.advance(SETTLE_MS);
    expect([await stored(), await run(c.cache().get('kept'))]).to.deep.equal([undefined, 2]);
  });

  it('keeps the values of nested loads in the near cache', async () => {
    const near = a.nearCache();
    await run(near.getOrSet('outer', async () => [await near.getOrSet('inner', () => 1)]));
    expect([near.peek('outer'), near.peek('inner')]).to.deep.equal([[1], 1]);
    expect(await near.getOrSet('outer', () => [2], { expire_ms: 1 })).to.equal(near.peek('outer'));
  });

  it('rejects invalid arguments even on a hit', async () => {
    await run(a.cache().set('k', 1));
    for (const options of [{ load_timeout_ms: 0 }, { expire_ms: -1 }, { ttl: 1 }, { onError: 1 }, { timeout_ms: 0 }, 5])
      expect((await begin(a, options as GetOrSetOptions)).outcome).to.equal('INVALID');
    expect((await expectFailure(cluster, a.cache().getOrSet('k', 1 as never))).code).to.equal('INVALID');
  });
});

describe('getOrSet() in a restricted cluster', () => {
  it('reports a refused store, returns the value, and lets all waiters load at once', async () => {
    await start({ cache_keys_max: 0 });
    const { onError, codes } = new ErrorLog();
    const [first, second, third] = [await begin(a, { onError }), await begin(b), await begin(c)];
    for (const call of [first, third, second]) await call.finish('v');
    expect([...outcomesOf(first, second, third), ...codes]).to.deep.equal(['v', 'v', 'v', 'KEY_LIMIT']);
  });

  it('fails at the limit of leases and waiters', async () => {
    await start({ loads_max: 2 });
    expect(outcomesOf(await begin(a), await begin(b), await begin(c))).to.deep.equal([
      'pending',
      'pending',
      'WAIT_LIMIT',
    ]);
    expect(
      (
        await expectFailure(
          cluster,
          c.cache().getOrSet('other', () => 1),
        )
      ).code,
    ).to.equal('WAIT_LIMIT');
  });

  it('needs read permission on the key for a hit, and write permission for a miss', async () => {
    const secured = await DisruptedCluster.open();
    cluster = secured;
    await secured.grant([
      ['write', 'key', 'k'],
      ['read', 'key', 'r*'],
    ]);
    await run(secured.operator.cache().set('r1', 2));
    const cache = (await secured.connectAsAnn()).cache();
    const calls = ['k', 'r1', 'r2'].map((key) => cache.getOrSet(key, () => 1).catch(({ code }) => code));
    expect(await run(Promise.all(calls))).to.deep.equal([1, 2, 'FORBIDDEN']);
  });
});
