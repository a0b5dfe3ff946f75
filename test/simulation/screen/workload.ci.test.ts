/** Tests what the TUI shows of lost holds, invalidations and writes, on a simulated cluster. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { readForWrite } from '../../../tui/commands/definitions/cache/line-fetch.js';
import { selectCacheKeys } from '../../../tui/screen/state/cache-keys.js';
import { eventText } from '../../../tui/screen/view/event-panel.js';
import { startCacheCluster } from '../scenarios/cache/cache-fixture.js';
import { SimulatedScreen } from './simulated-screen.js';

const REPORT_MS = 500;

async function startScreen() {
  const { cluster, client } = await startCacheCluster();
  const { store } = new SimulatedScreen(cluster, await cluster.result(cluster.client('screen')), false);
  await cluster.advance(REPORT_MS);
  const settle = async (ms = REPORT_MS) => {
    await cluster.advance(ms);
    return store.get();
  };
  return { cluster, client, settle };
}

describe('the event of a lost hold', () => {
  async function startHolder(acquire: (bob: Cluster) => Promise<unknown>) {
    const { cluster, client, settle } = await startScreen();
    const bob = await cluster.result(cluster.client('bob', { ttl_ms: 4000 }));
    await cluster.result(acquire(bob));
    const events = async (ms?: number) =>
      (await settle(ms)).feed
        .filter(({ cause }) => cause.startsWith('lost hold'))
        .map((event) => eventText(event).replaceAll(/ \(token \d+\)/g, ''));
    return { cluster, client, bob, events };
  }

  it('names the locks and permits of an expired session, once', async () => {
    const { cluster, events } = await startHolder(async (bob) => {
      await bob.lock('ledger').acquire();
      await bob.command('sem.set', ['pool', 2]);
      await bob.semaphore('pool').acquire();
    });
    cluster.killClient('bob');
    expect(await events(10_000)).to.eql(['session expired: bob lost lock ledger, permits of pool']);
  });

  it('lists the first locks of a killed session', async () => {
    const { cluster, client, bob, events } = await startHolder((bob) => bob.lockContext().acquire([...'abcdefg']));
    await cluster.result(client.command('session.close', [bob.session.id]));
    expect(await events()).to.eql(['session killed: bob lost lock a, lock b, lock c, lock d, lock e and more']);
  });

  it('covers all locks whose hold time ran out together', async () => {
    const { events } = await startHolder((bob) => bob.lockContext().acquire(['a', 'b'], { hold_ms: 1000 }));
    expect(await events(2000)).to.eql(['hold time expired: bob lost lock a, lock b']);
  });

  it('reports a revocation', async () => {
    const { cluster, client, events } = await startHolder((bob) => bob.lock('a').acquire());
    await cluster.result(client.command('lock.revoke', ['a', 0]));
    expect(await events()).to.eql(['lock revoked: bob lost lock a']);
  });

  it('is absent if the holder closes its client', async () => {
    const { cluster, bob, events } = await startHolder((bob) => bob.lock('a').acquire());
    await cluster.result(bob.close());
    expect(await events(10_000)).to.eql([]);
  });
});

describe("the invalidations in a node's pane", () => {
  it('name the key, even if the node has read it again before its next report', async () => {
    const { cluster, client, settle } = await startScreen();
    const cache = client.cache();
    await cluster.result(cache.set('city', 'Oslo'));
    await cluster.result(cache.get('city', { node: 'n2' }));
    await cluster.result(cache.set('city', 'Rome'));
    await cluster.result(cache.get('city', { node: 'n2' }));
    const lines = (await settle()).nodeLines.filter(({ omitted }) => omitted !== undefined);
    expect(lines.map(({ node, text }) => `${node} ${text}`)).to.eql(['n2 invalidated its copy of city (was E)']);
  });

  it('lose their keys on the node, but not their count, when the named statistics are erased', async () => {
    const { cluster, client } = await startScreen();
    const { history } = cluster.node('n2').cache.host.controller;
    for (const key of ['secret', 'later']) {
      history.clearKeys();
      await cluster.result(client.cache().get(key, { node: 'n2' }));
      await cluster.result(client.cache().set(key, 1));
    }
    expect(history.invalidations).to.eql({ count: 2, latest: [{ key: 'later', previous: 'E' }] });
  });

  it('take five lines in a burst, which count all that are not shown', async () => {
    const { cluster, client, settle } = await startScreen();
    const keys = Array.from({ length: 200 }, (_, i) => `k${i}`);
    await cluster.result(client.cache().getMany(keys, { node: 'n2' }));
    await cluster.result(client.cache().setMany(keys.map((key) => [key, 1])));
    const omitted = (await settle()).nodeLines.flatMap((line) => line.omitted ?? []);
    expect(omitted).to.have.lengthOf(5);
    expect(omitted.reduce((sum, count) => sum + 1 + count, 0)).to.equal(keys.length);
  });
});

describe('a write', () => {
  for (const durability of ['quorum', 'memory'] as const)
    it(`with the durability ${durability} is not displayed or counted as a read`, async () => {
      const { cluster, client, settle } = await startScreen();
      const cache = client.cache<number>({ durability });
      const writeAll = async (options: { node?: string }) => {
        await cache.set('a', 1, options);
        await readForWrite(client, 'a', options);
        await cache.cas('b', 7, 8, options).catch(() => {});
        await cache.increment('c', 1, options);
        for (let i = 0; i < 3; i++) await cache.update('d', (value = 0) => value + 1, options);
        await cache.setMany([['p/1', 1]], options);
        await cache.deletePrefix('p/');
      };
      await cluster.result(writeAll({}));
      await cluster.result(writeAll({ node: 'n2' }));
      const state = await settle();
      const accesses = selectCacheKeys(state).map(({ last }) => last);
      expect(accesses.join()).to.match(/writ/).and.not.match(/read/);
      for (const { told } of Object.values(state.nodes)) expect(told.cache).to.include({ hits: 0, misses: 0 });
    });
});
