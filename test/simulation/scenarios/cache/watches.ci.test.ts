/** Tests watches and ephemeral keys from the client library through simulated nodes. */
import { expect } from 'chai';
import { CACHE_LINE_LIMITS } from '../../../../node/services/cache/limits.js';
import type { Cache, Cluster, KeyEvent, KeyWatch } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

let cluster: SimulatedCluster;
let writer: Cluster;
let watcher: Cluster;
let cache: Cache;
const run = <T>(call: Promise<T>) => cluster.result(call);

async function start(limits: Partial<typeof CACHE_LINE_LIMITS> = {}): Promise<void> {
  cluster = await startCluster({ shards: 2, limits: { cacheLines: { ...CACHE_LINE_LIMITS, ...limits } } });
  writer = await run(cluster.client('writer', { ttl_ms: 2000 }));
  watcher = await run(cluster.client('watcher', { ttl_ms: 2000 }));
  cache = writer.cache({ durability: 'memory' });
}

const format = (event: KeyEvent) =>
  event.kind === 'set'
    ? `${event.key}=${event.value}${event.initial ? ' (initial)' : ''}`
    : `${event.key} ${event.kind}`;

/** Reads a watch in the background. `next(n)` waits for its next n events. */
function follow(watch: KeyWatch) {
  const events: string[] = [];
  const ended = (async () => {
    for await (const event of watch) events.push(format(event));
  })();
  const next = async (count = 1) => {
    await cluster.until(() => events.length >= count, STEP_TIMEOUT_MS);
    return events.splice(0);
  };
  return { next, ended, events };
}

const watchCount = () =>
  ['s0', 's1'].reduce(
    (sum, group) => sum + (cluster.replica('n1', group)?.machine.resourceUsage().cache_watches?.held ?? 0),
    0,
  );

describe('watches', () => {
  it('yields the values that only caches had, and then each change, deletion and expiry', async () => {
    await start();
    await run(cache.setMany(Object.entries({ 'c/b': 2, 'c/a': 1, 'c/d': 4, other: 0 })));
    const { next } = follow(watcher.cache().watchPrefix('c/'));
    expect(await next(3)).to.deep.equal(['c/a=1 (initial)', 'c/b=2 (initial)', 'c/d=4 (initial)']);
    const changes: [() => Promise<unknown>, string][] = [
      [() => cache.set('c/a', 5), 'c/a=5'],
      [() => cache.increment('c/a'), 'c/a=6'],
      [() => cache.update('c/a', (n) => Number(n) + 1), 'c/a=7'],
      [() => cache.delete('c/b'), 'c/b deleted'],
      [() => cache.set('c/e', 1, { expire_ms: 500 }), 'c/e=1'],
      [() => cache.set('other', 1), 'c/e expired'],
    ];
    for (const [change, event] of changes) {
      await run(change());
      expect(await next()).to.deep.equal([event]);
    }
  });

  it('writes a watched key through the log, with the conditions and the coherence of other keys', async () => {
    await start();
    const watch = watcher.cache().watch('k');
    await run(watch.ready);
    const near = watcher.nearCache();
    expect(await run(cache.set('k', 1))).to.include({ durability: 'quorum' });
    expect([await run(near.get('k')), (await run(cache.entry('k', { node: 'n1' })))?.state]).to.deep.equal([1, 'S']);
    const conflict = await expectFailure(cluster, cache.cas('k', 0, 2));
    expect([conflict.code, conflict.details['value']]).to.deep.equal(['CONFLICT', 1]);
    await run(Promise.all([2, 3, 4].map((value) => cache.set('k', value))));
    expect(await run(near.get('k'))).to.equal(4);
    watch.close();
    await cluster.until(() => watchCount() === 0, STEP_TIMEOUT_MS);
    await cluster.advance(200);
    expect(await run(cache.set('k', 5))).to.include({ durability: 'memory' });
  });

  it('resumes after a failover, without repeating a value', async () => {
    await start();
    await run(cache.set('k', 1));
    const { next } = follow(watcher.cache().watch('k'));
    await next();
    cluster.kill(leaderOf(cluster, writer.groupOf('k')));
    await run(cache.set('k', 2, { durability: 'quorum' }));
    expect(await next()).to.deep.equal(['k=2']);
  });

  it('lists again after the loss of its session, and reports only the differences', async () => {
    await start();
    await run(cache.setMany(Object.entries({ 'c/same': 1, 'c/gone': 1, 'c/changed': 1 })));
    const { next } = follow(watcher.cache().watchPrefix('c/'));
    await next(3);
    cluster.processOf('watcher').pause();
    await cluster.until(() => watchCount() === 0, STEP_TIMEOUT_MS);
    await run(Promise.all([cache.delete('c/gone'), cache.set('c/changed', 2), cache.set('c/new', 1)]));
    cluster.processOf('watcher').resume();
    expect(await next(3)).to.have.members(['c/gone deleted', 'c/changed=2', 'c/new=1']);
  });

  it('lets a consumer that is far behind end with the latest values', async () => {
    await start({ prefix_changes_max: 50 });
    const watch = watcher.cache<number>().watchPrefix('{t}');
    await run(watch.ready);
    const keys = Array.from({ length: 600 }, (_, i) => `{t}${i}`);
    for (const round of [1, 2, 3]) await run(cache.setMany(keys.map((key) => [key, round])));
    await run(cache.deleteMany(keys.slice(1)));
    const seen = new Map<string, number>();
    let count = 0;
    void (async () => {
      for await (const { key, value } of watch) {
        count++;
        if (value === undefined) seen.delete(key);
        else seen.set(key, value > (seen.get(key) ?? 0) ? value : Number.NaN);
      }
    })();
    await cluster.until(() => count > 1 && seen.size === 1 && seen.get('{t}0') === 3, STEP_TIMEOUT_MS);
    expect(count).to.be.below(2399);
  });

  it('fails beyond the limits and for invalid arguments, and ends normally if the client closes', async () => {
    await start({ watches_max: 3, watch_prefix_lengths_max: 1 });
    const watchers = watcher.cache();
    const open = watchers.watchPrefix('{t}');
    await run(open.ready);
    const errorOf = async (watch: KeyWatch) => {
      const { code, message } = await expectFailure(cluster, watch.ready);
      expect((await expectFailure(cluster, watch.next())).code).to.equal(code);
      return `${code} ${message}`;
    };
    expect(await errorOf(watchers.watchPrefix('{t}longer'))).to.match(/^WAIT_LIMIT .*different lengths/);
    await run(Promise.all([watchers.watch('{t}1').ready, watchers.watch('{t}2').ready]));
    expect(await errorOf(watchers.watch('{t}3'))).to.match(/^WAIT_LIMIT .*3 per shard/);
    expect(await errorOf(watchers.watch(''))).to.match(/^INVALID/);
    expect(await errorOf(watchers.watch('k', { prefix: true } as object))).to.contain('watchPrefix()');
    const { ended } = follow(open);
    await run(Promise.all([watcher.close(), ended]));
    await cluster.until(() => watchCount() === 0, STEP_TIMEOUT_MS);
  });
});

describe('ephemeral keys', () => {
  it('are deleted when their session ends, also from caches, unless another session has bound them', async () => {
    await start();
    const { next } = follow(watcher.cache().watchPrefix('svc/'));
    await run(cache.setMany(Object.entries({ 'svc/a': 1, 'svc/b': 1 }), { ephemeral: true }));
    await run(cache.set('alone', 1, { ephemeral: true }));
    await next(2);
    await run(watcher.cache().set('svc/b', 2, { ephemeral: true }));
    await next();
    await run(watcher.cache({ durability: 'memory' }).set('alone', 2));
    const near = watcher.nearCache();
    expect(await run(near.get('alone'))).to.equal(2);
    cluster.killClient('writer');
    expect(await next()).to.deep.equal(['svc/a deleted']);
    await cluster.advance(200);
    expect([await run(near.get('alone')), await run(near.get('svc/b'))]).to.deep.equal([undefined, 2]);
  });

  it('lose their binding when they are deleted, and are limited per shard', async () => {
    await start({ ephemeral_keys_max: 1 });
    await run(cache.set('{t}1', 1, { ephemeral: true }));
    expect((await expectFailure(cluster, cache.set('{t}2', 1, { ephemeral: true }))).code).to.equal('KEY_LIMIT');
    await run(cache.delete('{t}1'));
    await run(cache.set('{t}1', 2));
    await run(writer.close());
    await cluster.advance(500);
    expect([...(await run(watcher.cache().getMany(['{t}1', '{t}2'])))]).to.deep.equal([['{t}1', 2]]);
  });

  it('are written again by register() after a loss of the session, with the last value', async () => {
    await start();
    const watch = watcher.cache().watch('svc/a');
    await run(watch.ready);
    const { next } = follow(watch);
    const registration = await run(cache.register('svc/a', 'starting'));
    await run(registration.update('up'));
    expect(await next(2)).to.deep.equal(['svc/a=starting', 'svc/a=up']);
    cluster.processOf('writer').pause();
    expect(await next()).to.deep.equal(['svc/a deleted']);
    cluster.processOf('writer').resume();
    expect(await next()).to.deep.equal(['svc/a=up']);
    await run(registration.close());
    expect(await next()).to.deep.equal(['svc/a deleted']);
  });
});
