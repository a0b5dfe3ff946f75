/** Tests what nodes and commands report about loads, evictable keys and lost `memory` writes. */
import { expect } from 'chai';
import { DEFAULT_CACHE_SETTINGS } from '../../../../node/cache/node-cache.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { renderText } from '../../../../tui/commands/runtime/render.js';
import { summarizeReply } from '../../../../tui/commands/runtime/reply-presentation.js';
import { createCommandContext, runLine } from '../../../support/tui/command-fakes.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

describe('the reports about the cache', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function start(cache = {}): Promise<void> {
    cluster = new SimulatedCluster(1, { shards: 1, cache: { ...DEFAULT_CACHE_SETTINGS, flush_ms: 60_000, ...cache } });
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('operator'));
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await cluster.until(() => cluster.ids.every((id) => cluster.node(id).cache.backupNode !== ''), STEP_TIMEOUT_MS);
  }

  const run = (line: string, user = client) => cluster.result(runLine(createCommandContext(user), line));
  const resultOf = async <T>(line: string, user = client) => (await run(line, user)).result as T;
  const states = () => cluster.ids.map((id) => cluster.node(id).state());

  async function startLoads(key: string, ...names: string[]): Promise<void> {
    for (const name of names) {
      const cache = (await cluster.result(cluster.client(name, { timeout_ms: 80_000 }))).cache();
      cache.getOrSet(key, () => new Promise(() => {}), { load_timeout_ms: 80_000 }).catch(() => {});
      await cluster.advance(1000);
    }
  }

  it('name the loader of a missing key, its duration and its waiters, also after a failover', async () => {
    await start();
    await startLoads('report', 'web-1', 'web-2', 'web-3');
    await makeLeader(cluster, 'n2', 's0');
    const { load } = await resultOf<{ load: { age_ms: number } }>('line report');
    expect(load).to.include({ client: 'web-1', waiters: 2 });
    expect(load.age_ms).to.be.at.least(2900);
    const text = /^key report is being loaded by web-1 for .*s, 2 waiting$/;
    expect(summarizeReply(await run('line report'))).to.match(text);
    for (const word of ['line', 'lines'] as const)
      expect(renderText(await run(word === 'line' ? 'line report' : word), word)).to.match(
        /web-1 for .*s, 2 waiting for the load/,
      );
    expect((await run('read report --full')).notes?.[0]).to.match(text);
    expect((await resultOf<object[]>('lines'))[0]).to.nested.include({ key: 'report', 'load.client': 'web-1' });
    expect((await resultOf<object[]>('cache'))[1]).to.include({ loading: 1, load_waiters: 2 });
    expect(states().map(({ cache }) => cache?.loads?.longest.length)).to.eql([0, 1, 0]);
    await run('write report 1');
    expect(await resultOf('line report')).to.include({ load: null });
  });

  it('bound the listed loads, and count all of them', async () => {
    await start();
    for (let i = 0; i < 120; i++) await cluster.result(client.command('line.load', [60_000, true], { key: `k${i}` }));
    expect((await run('lines')).error).to.include({ code: 'TOO_BIG' });
    const { result, truncated } = await run('lines --n 500');
    expect([(result as object[]).length, truncated]).to.eql([100, true]);
    expect(states()[0]?.cache?.loads).to.nested.include({ keys: 120, 'longest.length': 8, 'longest[0].key': 'k0' });
  });

  it('show the evictable mark of an unflushed write, and leave the write unflushed', async () => {
    await start();
    for (const evictable of [true, false]) {
      await cluster.result(client.cache().set('page', 1, { evictable: !evictable, durability: 'quorum' }));
      await cluster.result(client.cache().set('page', 2, { evictable, durability: 'memory' }));
      for (const line of ['read page --full', 'ttl page', 'line page'])
        expect(await resultOf(line), line).to.include({ evictable });
      expect(await resultOf('keys')).to.eql([{ key: 'page', evictable }]);
      expect(states()[0]?.cache?.modified).to.equal(1);
      expect(states()[0]?.cache?.changes[0]?.evictable ?? false).to.equal(evictable);
    }
  });

  it('show a restricted user the evictable mark of their own keys only', async () => {
    await start();
    const secret = `ann@sim/${'x'.repeat(43)}`;
    await cluster.result(client.command('user.set', ['ann', [['read', 'key', 'own*']], 0, hashSecret(secret), 0]));
    await cluster.advance(200);
    const ann = await cluster.result(
      cluster.client('ann', {}, { user: 'ann', secret: () => Buffer.from(secret), trust: null }),
    );
    await run('write own 1 --evictable --durability memory');
    expect(await resultOf('ttl own', ann)).to.include({ evictable: true });
    await run('write own2 1 --durability memory');
    await run('write other 1 --durability memory');
    expect((await resultOf<{ evictable: boolean }[]>('keys', ann)).map((row) => row.evictable)).to.eql([true, false]);
    const lines = await cluster.result(
      ann.admin('lines', { key: 'own', keys: ['other'], loads: true }, { node: 'n1' }),
    );
    expect((lines.value as string[][]).map(([key]) => key)).to.eql(['own']);
    expect((await expectFailure(cluster, ann.admin('lines', { keys: ['other'] }))).code).to.equal('FORBIDDEN');
    const inspection = ann.read('line.inspect', [['own', 'other']], { group: 's0' });
    expect((await expectFailure(cluster, inspection)).code).to.equal('FORBIDDEN');
  });

  it('attribute each eviction to one node', async () => {
    await start({ flush_ms: 50, evictable_bytes: 50_000 });
    for (let i = 0; i < 20; i++)
      await cluster.result(client.cache().set(`p${i}`, Buffer.alloc(10_000), { evictable: true }));
    await cluster.advance(1000);
    const evicted = 20 - (await resultOf<object[]>('keys')).length;
    expect(evicted).to.be.above(0);
    expect(states().map(({ evictable }) => evictable?.latest?.count)).to.eql([evicted, undefined, undefined]);
  });

  it('log a loss of writes once per node, and keep it in the status after a further restart', async () => {
    await start();
    const restartAll = async () => {
      for (const id of cluster.ids) cluster.kill(id);
      await cluster.advance(30_000);
      cluster.start(...cluster.ids);
      await cluster.advance(15_000);
    };
    const records = () =>
      cluster.trace.flatMap((line) => /n\d reports unflushed writes lost.*/.exec(line) ?? []).sort();
    const expected = cluster.ids.map((id) => `${id} reports unflushed writes lost: 5 a,b,c`);
    for (const key of ['a', 'b', 'c', 'd', 'e']) await run(`write ${key} 1 --durability memory`);
    await restartAll();
    expect(records()).to.eql(expected);
    await restartAll();
    expect(records()).to.eql(expected);
    for (const { cache_losses } of states()) expect(cache_losses?.[0]).to.include({ count: 5, since_start: false });
    await run('del a');
    await run('write b 2');
    await run('del b --durability memory');
    await run('cache flush');
    await cluster.advance(1000);
    for (const { cache_losses } of states()) expect(cache_losses?.[0]).to.deep.include({ count: 5, keys: ['c'] });
  });
});
