/** Tests `deletePrefix()` from the client library through simulated nodes. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { routeOperation } from '../../../../protocol/schema/routing.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, startCluster } from '../scenario-helpers.js';
import { DisruptedCluster } from '../sessions/long-running-fixture.js';
import { collectKeys } from './cache-fixture.js';

const SHARDS = 3;
const SETTLE_MS = 500;

let cluster: SimulatedCluster;
let a: Cluster;
let b: Cluster;
const run = <T>(call: Promise<T>) => cluster.result(call);
const listAll = () => run(collectKeys(a.cache().keys()));
const keysOf = (count: number) => Array.from({ length: count }, (_, i) => `p:${String(i).padStart(4, '0')}`);
const store = (keys: string[]) => run(a.cache().setMany(keys.map((key) => [key, 1])));

describe('deletePrefix()', () => {
  beforeEach(async () => {
    cluster = await startCluster({ shards: SHARDS });
    [a, b] = await run(Promise.all([cluster.client('a'), cluster.client('b')]));
  });

  it('deletes the keys with the prefix on all shards, with their cached and unflushed copies', async () => {
    const keys = keysOf(600);
    expect(new Set(keys.map((key) => routeOperation('line.write', key, SHARDS).group)).size).to.equal(SHARDS);
    await store([...keys, 'p:', 'p', 'p;', 'q:1']);
    await run(b.cache({ durability: 'memory' }).set('p:unflushed', 1));
    await run(b.nearCache().get('p:0001'));
    await run(a.nearCache().deletePrefix('p:'));
    expect([await listAll(), b.nearCache().peek('p:0001')]).to.deep.equal([['p', 'p;', 'q:1'], undefined]);
  });

  for (const durability of ['quorum', 'memory'] as const)
    it(`stores no value that was loaded before it, and lets waiting calls load, with ${durability}`, async () => {
      let revision = 1;
      const gate = Promise.withResolvers<void>();
      const load = () => {
        const row = revision;
        return gate.promise.then(() => row);
      };
      const keys = keysOf(6);
      const loadAll = (client: Cluster, names: string[]) =>
        Promise.all(names.map((key) => client.cache().getOrSet(key, load)));
      const loading = Promise.all([loadAll(a, keys.slice(0, 3)), loadAll(b, [...keys.slice(3), 'other'])]);
      await cluster.advance(SETTLE_MS);
      const waiting = Promise.all([loadAll(a, ['p:0000', 'p:0003']), loadAll(b, ['p:0000', 'p:0003'])]);
      await cluster.advance(SETTLE_MS);
      revision = 2;
      await run(a.cache().deletePrefix('p:', { durability }));
      gate.resolve();
      expect((await run(loading)).flat()).to.deep.equal(Array(7).fill(1));
      expect((await run(waiting)).flat()).to.deep.equal(Array(4).fill(2));
      const stored = await run(a.cache().getMany([...keys, 'other']));
      expect(Object.fromEntries(stored)).to.deep.equal({ 'p:0000': 2, 'p:0003': 2, other: 1 });
    });

  it('completes if the leader of all shards crashes during the call', async () => {
    await makeLeader(cluster, 'n1', ...cluster.groups);
    await store(keysOf(600));
    let responses = 0;
    const deleting = a.cache().deletePrefix('p:', { timeout_ms: 30_000, onReceipt: () => void responses++ });
    await cluster.until(() => responses > 100, 10_000);
    cluster.kill('n1');
    await run(deleting);
    expect(await listAll()).to.deep.equal([]);
  });

  it('reports partial work as indefinite with its count, and deletes the rest in a second call', async () => {
    await store(keysOf(600));
    const abort = new AbortController();
    let responses = 0;
    const onReceipt = () => void (++responses === 300 && abort.abort());
    const error = await expectFailure(cluster, a.cache().deletePrefix('p:', { signal: abort.signal, onReceipt }));
    expect(error).to.include({ code: 'CANCELLED', definite: false });
    expect(error.message).to.include(`stopped after ${error.details['count']} of the keys`);
    await cluster.advance(SETTLE_MS);
    // At most one batch of deletions is in flight.
    expect(error.details['count']).to.be.within(256, 600 - (await listAll()).length);
    expect((await listAll()).length).to.be.at.least(600 - 2 * 256);
    await run(a.cache().deletePrefix('p:'));
    expect(await listAll()).to.deep.equal([]);
  });

  it('fails with a definite error if the cluster is unavailable', async () => {
    await store(['p:1']);
    for (const id of ['n2', 'n3']) cluster.kill(id);
    await cluster.advance(5000);
    expect(await expectFailure(cluster, a.cache().deletePrefix('p:', { timeout_ms: 500 }))).to.include({
      definite: true,
    });
  });

  it('deletes nothing with an outdated fencing token', async () => {
    await run(a.cache().set('p:1', 1, { fence: 'l:2' }));
    const error = await expectFailure(cluster, a.cache().deletePrefix('p:', { fence: 'l:1' }));
    expect([error.code, error.definite, await listAll()]).to.deep.equal(['FENCED', true, ['p:1']]);
    await run(a.cache().deletePrefix('p:', { fence: 'l:2' }));
    expect(await listAll()).to.deep.equal([]);
  });

  it('deletes nothing for a missing or empty prefix, an invalid option or an aborted signal', async () => {
    await store(['p:1', 'undefined']);
    const cache = a.cache();
    const codeOf = async (...args: unknown[]) =>
      (await expectFailure(cluster, Reflect.apply(cache.deletePrefix, cache, args))).code;
    const invalid = [[], [undefined], [null], [''], [['p:']], ['p:', 'q:'], ['p:', { fence: undefined }]];
    for (const args of [...invalid, ['p:', { ifVersion: 1 }], ['none', { durability: 'disk' }]])
      expect(await codeOf(...args), JSON.stringify(args)).to.equal('INVALID');
    expect(await codeOf('p:', { signal: AbortSignal.abort() })).to.equal('CANCELLED');
    expect(await listAll()).to.deep.equal(['p:1', 'undefined']);
  });

  it('fails instead of skipping keys that the user cannot read or write', async () => {
    const secured = await DisruptedCluster.open();
    cluster = secured;
    a = secured.operator;
    await secured.grant([
      ['write', 'key', 'p:a*'],
      ['read', 'key', 'r:*'],
    ]);
    await store(['p:a1', 'p:b1', 'q:1', 'r:1']);
    const cache = (await secured.connectAsAnn()).cache();
    for (const prefix of ['p:', 'q:', 'r:'])
      expect(await expectFailure(cluster, cache.deletePrefix(prefix))).to.include({
        code: 'FORBIDDEN',
        definite: true,
      });
    expect(await listAll()).to.have.length(4);
    await run(cache.deletePrefix('p:a'));
    expect(await listAll()).to.deep.equal(['p:b1', 'q:1', 'r:1']);
  });
});
