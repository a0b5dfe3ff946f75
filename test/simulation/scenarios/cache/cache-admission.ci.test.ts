/** Tests that durable writes pay for no cache lines that they would only recall, and that read keys are still hits. */
import { promisify } from 'node:util';
import { expect } from 'chai';
import type { SessionData } from 'express-session';
import { ConcordSessionStore } from '../../../../protocol/client/adapters/express-session.js';
import { ConcordKeyvStore } from '../../../../protocol/client/adapters/keyv.js';
import type { Cache, Cluster } from '../../../../protocol/client/types.js';
import { VERSION_READS_MIN } from '../../../../protocol/coherence/line-admission.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCacheCluster } from './cache-fixture.js';

const ROUNDS = 40;
/** A cache takes and relinquishes two cache lines before it treats a key as volatile, and confirms that. */
const LEARNING_ENTRIES_MAX = 5;

describe('the admission of keys to caches', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let cache: Cache<number>;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
    cache = client.cache();
    await cluster.result(cache.set('k', 0));
  });

  const applied = () => cluster.node('n1').groups.replica('s0')?.applied ?? Number.NaN;

  /** Returns the number of log entries of all rounds, less one for each round's write. */
  async function countExtraEntries(round: (i: number) => Promise<unknown>): Promise<number> {
    const before = applied();
    for (let i = 1; i <= ROUNDS; i++) await cluster.result(round(i));
    return applied() - before - ROUNDS;
  }

  const readAndWrite = (reader: Cache<number>, reads: number) => async (i: number) => {
    for (let read = 0; read < reads; read++) expect(await reader.get('k')).to.equal(i - 1);
    await cache.set('k', i);
  };

  it('logs only the writes of a key that is read and written in turns', async () => {
    expect(await countExtraEntries(readAndWrite(cache, 1))).to.equal(0);
  });

  it('logs only the writes of a compare-and-swap', async () => {
    const swap = async (i: number) => cache.set('k', i, { ifVersion: (await cache.entry('k'))?.version ?? 0 });
    expect(await countExtraEntries(swap)).to.equal(0);
  });

  it('logs only the writes if a key is read and then updated', async () => {
    expect(await countExtraEntries(() => cache.get('k').then(() => cache.update('k', (n = 0) => n + 1)))).to.equal(0);
  });

  it('logs only the renewals of a web session', async () => {
    const store = new ConcordSessionStore(client);
    const session: SessionData = { user: 'ada', cookie: { originalMaxAge: 0 } };
    const touch = promisify<string, SessionData, void>(store.touch.bind(store));
    await cluster.result(promisify<string, SessionData, void>(store.set.bind(store))('id', session));
    const request = () => promisify(store.get.bind(store))('id').then(() => touch('id', session));
    expect(await countExtraEntries(request)).to.equal(0);
  });

  it('logs only the writes if a Keyv entry is read and then deleted', async () => {
    const store = new ConcordKeyvStore(client);
    for (let i = 1; i <= ROUNDS; i++) await cluster.result(store.set(`${i}`, i));
    expect(await countExtraEntries((i) => store.get(`${i}`).then(() => store.delete(`${i}`)))).to.equal(0);
  });

  it('stops caching a key that is written after every few reads', async () => {
    expect(await countExtraEntries(readAndWrite(cache, 3))).to.be.at.most(LEARNING_ENTRIES_MAX);
  });

  it('stops caching a key in a near cache if it is written after every read', async () => {
    await cluster.result(client.nearCache().get('opens the session', { timeout_ms: 20_000 }));
    await cluster.advance(1000);
    expect(await countExtraEntries(readAndWrite(client.nearCache(), 1))).to.be.at.most(LEARNING_ENTRIES_MAX);
    expect(await cluster.result(client.nearCache().entry('k'))).to.include({ value: ROUNDS, state: 'I' });
  });

  it('does not take back a recalled cache line for a read that overlaps the write', async () => {
    for (const _ of [1, 2]) await cluster.result(cache.get('k'));
    const { controller } = cluster.node('n1').cache.host;
    const writing = cache.set('k', 1);
    await cluster.until(() => controller.stateOf('k') === 'I', 1000);
    await cluster.result(Promise.all([cache.get('k'), writing]));
    expect(controller.heldLineCount).to.equal(0);
  });

  for (const [title, open, misses] of [
    ["a node's cache", () => client.cache<number>(), 2],
    ['a near cache', () => client.nearCache<number>(), 1],
  ] as const)
    it(`serves a volatile key from ${title} again once it is mostly read`, async () => {
      await countExtraEntries(readAndWrite(open(), 1));
      const missCounts: number[] = [];
      for (let write = 0; write < 4; write++) {
        let missCount = 0;
        for (let read = 0; read < 20; read++)
          if ((await cluster.result(open().entry('k')))?.source === 'miss') missCount++;
        missCounts.push(missCount);
        await cluster.result(cache.set('k', write));
      }
      expect(missCounts).to.deep.equal([VERSION_READS_MIN, VERSION_READS_MIN, misses, misses]);
    });

  it('caches a volatile key that is no longer written, however slowly it is read', async () => {
    await countExtraEntries(readAndWrite(cache, 1));
    for (let read = 0; read < VERSION_READS_MIN; read++) {
      await cluster.result(cache.get('k'));
      await cluster.advance(10_000);
    }
    expect(await cluster.result(cache.entry('k'))).to.include({ source: 'hit' });
  });

  it('reports a change of a volatile key to a listener that was registered after the read', async () => {
    const near = client.nearCache<number>();
    await countExtraEntries(readAndWrite(near, 1));
    await cluster.result(near.get('k'));
    const changed: string[] = [];
    near.onInvalidate((key) => changed.push(key));
    await cluster.advance(500);
    expect(changed).to.deep.equal([]);
    for (const i of [1, 2]) {
      await cluster.result(cache.set('k', -i));
      await cluster.advance(500);
      expect(await cluster.result(near.get('k'))).to.equal(-i);
    }
    expect(changed).to.deep.equal(['k', 'k']);
  });
});
