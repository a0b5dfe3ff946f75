/**
 * Tests node caches and near caches through the client API: each key behaves as one register, whichever cache serves
 * it.
 */
import { expect } from 'chai';
import type { Cache, Cluster } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { shardGroupName, shardOf } from '../../../../protocol/schema/shards.js';
import { findCacheLosses } from '../../checkers/cache-losses.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('coherent cache', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let cache: Cache<string>;

  const setUp = async (...nodeIds: readonly string[]) => {
    cluster = await startCluster({ nodeIds, shards: 4 });
    client = await cluster.result(cluster.client('a'));
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await cluster.until(() => cluster.ids.every((id) => cluster.node(id).cache.backupNode !== ''), STEP_TIMEOUT_MS);
    cache = client.cache<string>({ durability: 'memory' });
  };
  beforeEach(() => setUp('n1', 'n2', 'n3'));

  const set = (key: string, value: string, node: string) => cluster.result(cache.set(key, value, { node }));
  const read = async (key: string, node: string) => {
    const entry = await cluster.result(cache.entry(key, { node }));
    return entry && [entry.value, entry.state, entry.source];
  };
  /** Returns the newest value of the key `city` in the node's cache, even if it is not replicated yet. */
  const newestValue = (node: string) => {
    const line = cluster.node(node).cache.host.controller.tryHit('city', 0);
    return line?.newestRecord.value && decode(line.newestRecord.value);
  };
  const stateAt = (node: string, key: string) => cluster.node(node).cache.host.controller.stateOf(key);

  it('shares a cache line on read, and invalidates other copies on write', async () => {
    await set('city', 'Balikpapan', 'n1');
    expect(await read('city', 'n1')).to.deep.equal(['Balikpapan', 'M', 'hit']);
    expect(await read('city', 'n2')).to.deep.equal(['Balikpapan', 'S', 'miss']);
    expect(stateAt('n1', 'city')).to.equal('S');
    await set('city', 'Samarinda', 'n1');
    expect(stateAt('n2', 'city')).to.equal('I');
    expect(await read('city', 'n2')).to.deep.equal(['Samarinda', 'S', 'miss']);
  });

  it('fetches a cache line from its owner in parallel with the Raft commit, so that a read takes eight network hops', async () => {
    await setUp('n1', 'n2', 'n3');
    cluster.network.drawDelay = () => 100;
    const countHops = async (call: Promise<unknown>) => {
      const startedAt = cluster.time.now();
      await cluster.result(call);
      return Math.round((cluster.time.now() - startedAt) / 100);
    };
    await set('city', 'Balikpapan', 'n1');
    // Eight one-way hops: client to cache to shard, round trips to the owner and to a majority, then shard to cache to
    // client.
    expect(await countHops(cache.get('city', { node: 'n2' }))).to.equal(8);
  });

  it('settles every near-cache read that was started before the client closed', async () => {
    for (let gap_ms = 0; gap_ms < 6; gap_ms += 0.1) {
      const otherClient = await cluster.result(cluster.client(`program-${gap_ms}`));
      const readNear = () =>
        otherClient
          .nearCache()
          .get('city')
          .then(
            () => 'told',
            ({ code, definite }) => `${code}, definite: ${definite}`,
          );
      const pendingRead = [readNear()];
      let isDue = false;
      cluster.time.schedule(gap_ms, () => (isDue = true), cluster.testProcess);
      await cluster.until(() => isDue, STEP_TIMEOUT_MS);
      pendingRead.push(readNear());
      await cluster.result(otherClient.close());
      for (const outcome of pendingRead)
        expect(await cluster.result(outcome)).to.be.oneOf(['told', 'CLOSED, definite: true']);
    }
  });

  it('pushes the hit count to status observers even if nothing else changes', async () => {
    await set('city', 'Balikpapan', 'n1');
    const hits = new Map<string, number>();
    client.observe(
      (event) => {
        if (event.kind === 'status' && event.state.cache !== undefined) hits.set(event.node, event.state.cache.hits);
      },
      { interval_ms: 100 },
    );
    await cluster.until(() => hits.has('n1'), STEP_TIMEOUT_MS);
    await cluster.advance(2000);
    for (let i = 0; i < 3; i++) await read('city', 'n1');
    await cluster.until(() => hits.get('n1') === 3, STEP_TIMEOUT_MS);
  });

  it('accepts writes within 5 s after the node that owns the cache line is killed', async () => {
    await set('city', 'Balikpapan', 'n1');
    cluster.kill('n1');
    const startedAt = cluster.time.now();
    await set('city', 'Samarinda', 'n2');
    expect(cluster.time.now() - startedAt).to.be.below(5000);
    expect(await cluster.result(cache.get('city', { node: 'n3' }))).to.equal('Samarinda');
  });

  it('keeps an acknowledged in-memory write when the node that owns the cache line is killed', async () => {
    await set('city', 'first', 'n1');
    expect(stateAt('n1', 'city'), 'not yet flushed to the shard').to.equal('M');
    cluster.kill('n1');
    expect(await read('city', 'n2')).to.deep.equal(['first', 'E', 'miss']);
  });

  it('opens a new session for an idle node cache after its session has expired', async () => {
    const { host } = cluster.node('n3').cache;
    const { id } = host.session;
    cluster.pause('n3');
    await cluster.until(() => !cluster.node('n1').groups.sessions.isOpen(id), 5000);
    cluster.resume('n3');
    await cluster.until(() => host.session.id > id && host.session.state === 'open', STEP_TIMEOUT_MS);
  });

  it('does not mistake a client for a node cache if it has the same name', async () => {
    const { backupNode } = cluster.node('n1').cache;
    const sameNameClient = await cluster.result(cluster.client(`cache:${backupNode}`));
    await cluster.result(sameNameClient.queue().enqueue('x'));
    const { id } = sameNameClient.session;
    await set('city', 'first', 'n1');
    expect(cluster.node('n1').cache.backupNode, 'the backup replica is unchanged').to.equal(backupNode);
    cluster.kill(backupNode);
    cluster.start(backupNode);
    await cluster.until(() => cluster.machine(backupNode).node?.cache.host.hasLease() === true, STEP_TIMEOUT_MS);
    await cluster.advance(1000);
    expect(
      cluster.node('n1').groups.sessions.isOpen(id),
      'the session is not closed as a previous session of the restarted node',
    ).to.equal(true);
  });

  it('keeps accepting writes without loss after the backup replica is killed', async () => {
    await set('city', 'first', 'n1');
    const [, , , session] = [...cluster.node('n1').cache.host.controller.list('city')][0] ?? [];
    const backup = ['n2', 'n3'].find((id) => cluster.node(id).cache.host.session.id === session) ?? '';
    cluster.kill(backup);
    await set('city', 'second', 'n1');
    const other = backup === 'n2' ? 'n3' : 'n2';
    expect(await cluster.result(cache.get('city', { node: other }))).to.equal('second');
  });

  it('records the loss and reverts to the last flushed value if the owner and its backup replica die together', async () => {
    await set('city', 'first', 'n1');
    await cluster.advance(2000);
    await set('city', 'second', 'n1');
    const removed = ['n1', cluster.node('n1').cache.backupNode];
    for (const id of removed) cluster.kill(id);
    cluster.start(...removed);
    expect((await read('city', 'n1'))?.[0]).to.equal('first');
    const group = shardGroupName(shardOf('city', 4));
    const losses = findCacheLosses(group, cluster.raftChecker.entries(group));
    expect(losses.map(({ key, value, version }) => [key, value && decode(value), version])).to.deep.equal([
      ['city', 'first', 1],
    ]);
    expect((await set('city', 'third', 'n1')).version, 'no version that a client may have seen is reused').to.be.above(
      2 ** 32,
    );
  });

  it('recovers the cache lines of a dead owner whose backup replica has never used their shard', async () => {
    // The write names its node, because the key's home node could be the backup replica.
    await set('city', 'first', 'n1');
    expect(stateAt('n1', 'city')).to.equal('M');
    const other = cluster.node('n1').cache.backupNode === 'n2' ? 'n3' : 'n2';
    cluster.kill('n1');
    expect(await read('city', other)).to.deep.equal(['first', 'E', 'miss']);
  });

  it('rejects reads of cached values with STOPPING while the node closes its cache session', async () => {
    await makeLeader(cluster, 'n2', 'c');
    await makeLeader(cluster, 'n3', ...cluster.groups.slice(1));
    await set('city', 'third', 'n1');
    // n1 can send but not receive, so it learns neither that its next write is replicated nor that its session has
    // ended.
    for (const other of ['n2', 'n3']) cluster.network.block(other, 'n1');
    const pendingWrite = cache.set('city', 'fourth', { node: 'n1' }).catch(() => {});
    await cluster.advance(50);
    cluster.stop('n1');
    expect((await read('city', 'n3'))?.[0]).to.equal('fourth');
    const { code } = await expectFailure(cluster, cache.get('city', { node: 'n1', timeout_ms: 100 }));
    expect(code).to.equal('STOPPING');
    await cluster.result(pendingWrite);
  });

  it('rejects reads with STOPPING while the node closes its cache session, even after a late keepalive response', async () => {
    await set('city', 'third', 'n1');
    const { backupNode } = cluster.node('n1').cache;
    const other = backupNode === 'n2' ? 'n3' : 'n2';
    await makeLeader(cluster, other, 'c');
    await makeLeader(cluster, backupNode, ...cluster.groups.slice(1));
    for (const from of [backupNode, other]) cluster.network.block(from, 'n1');
    const pendingWrite = cache.set('city', 'fourth', { node: 'n1' }).catch(() => {});
    await cluster.advance(1750);
    cluster.stop('n1');
    // By n1's clock, its cache session may have expired. n1 gets one keepalive response that the session is open, then
    // nothing more.
    await cluster.advance(1010);
    cluster.network.unblock(other, 'n1');
    cluster.network.block(other, 'n1');
    expect((await read('city', other))?.[0]).to.equal('fourth');
    const { code } = await expectFailure(cluster, cache.get('city', { node: 'n1', timeout_ms: 100 }));
    expect(code).to.equal('STOPPING');
    await cluster.result(pendingWrite);
  });

  it("fails a cas with TIMEOUT, not a stale CONFLICT, if the node's cache session has expired but its timer is late", async () => {
    await set('city', 'first', 'n1');
    await makeLeader(cluster, 'n2', ...cluster.groups);
    const { process } = cluster.machine('n1');
    if (process === null) throw new Error('n1 is not up');
    const after = process.after.bind(process);
    // Delay only timers longer than 1.5 s. The session expiry is the only such timer.
    process.after = (delay_ms, task) => after(delay_ms > 1500 ? delay_ms + 1000 : delay_ms, task);
    await cluster.advance(3000);
    for (const other of ['n2', 'n3']) {
      cluster.network.block(other, 'n1');
      cluster.network.block('n1', other);
    }
    await set('city', 'second', 'n2');
    const late = cache.cas('city', 'second', 'third', { node: 'n1', timeout_ms: 200 });
    expect((await expectFailure(cluster, late)).code).to.equal('TIMEOUT');
  });

  it('fails requests with NO_LEADER while the node is partitioned', async () => {
    await set('city', 'first', 'n2');
    for (const other of ['n2', 'n3']) {
      cluster.network.block(other, 'n1');
      cluster.network.block('n1', other);
    }
    await cluster.advance(4000);
    const { code } = await expectFailure(cluster, cache.get('city', { node: 'n1', timeout_ms: 3000 }));
    expect(code, 'this code makes a client that specified no node try another one').to.equal('NO_LEADER');
  });

  it('fails pending requests with STOPPING when the node stops', async () => {
    await set('city', 'first', 'n2');
    cluster.pause('n2');
    const pendingRead = cache.get('city', { node: 'n1', timeout_ms: 3000 });
    await cluster.advance(50);
    cluster.stop('n1');
    expect((await expectFailure(cluster, pendingRead)).code).to.equal('STOPPING');
  });

  it('coalesces many writes of one key into a few Raft log entries', async () => {
    await set('city', 'first', 'n1');
    const group = client.groups.find(
      (id) => id !== 'c' && (cluster.replica('n1', id)?.machine.resourceUsage()['cache_keys']?.held ?? 0) > 0,
    );
    const entries = () => cluster.replica('n1', group ?? '')?.applied ?? 0;
    const before = entries();
    expect(before, "entries applied in the key's shard").to.be.above(0);
    const writes: Promise<unknown>[] = [];
    for (let i = 0; i < 2000; i++) {
      writes.push(cache.set('city', `${i}`, { node: 'n1' }));
      await cluster.advance(1);
    }
    await cluster.result(Promise.all(writes));
    expect(entries() - before, 'in two seconds').to.be.within(1, 6);
  });

  it('relinquishes cache lines on graceful shutdown, so that other nodes need not wait for the session to expire', async () => {
    await set('city', 'Balikpapan', 'n1');
    cluster.stop('n1');
    await cluster.until(() => !cluster.isUp('n1'), STEP_TIMEOUT_MS);
    const startedAt = cluster.time.now();
    await set('city', 'Samarinda', 'n2');
    expect(cluster.time.now() - startedAt).to.be.below(500);
  });

  it('returns the result of a blocked write after 2,000 later writes of the same client have completed', async () => {
    await set('slow', 'first', 'n2');
    cluster.kill('n2');
    const slow = cache.set('slow', 'second', { node: 'n1' });
    for (let i = 0; i < 10; i++)
      await cluster.result(Promise.all(Array.from({ length: 200 }, (_, j) => cache.set(`${j}`, '', { node: 'n1' }))));
    expect((await cluster.result(slow)).version).to.equal(2);
  });

  it('does not resend a write after the client was paused for over a minute, so that newer values survive', async () => {
    await set('city', 'first', 'n1');
    const pausedClient = await cluster.result(cluster.client('asleep'));
    await cluster.until(() => pausedClient.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    // The write arrives but its response does not, because the connection is lost while the client is paused.
    cluster.network.block('n1', 'asleep');
    const late = expectFailure(
      cluster,
      pausedClient.cache({ durability: 'memory' }).set('city', 'second', { node: 'n1', timeout_ms: 200_000 }),
    );
    await cluster.until(() => stateAt('n1', 'city') === 'M' && newestValue('n1') === 'second', STEP_TIMEOUT_MS);
    cluster.processOf('asleep').pause();
    cluster.network.reset('asleep', 'n1');
    await set('city', 'third', 'n1');
    await cluster.advance(61_000);
    cluster.heal();
    await set('city', 'fourth', 'n1');
    cluster.processOf('asleep').resume();
    const { code, definite } = await late;
    expect([code, definite]).to.deep.equal(['TIMEOUT', false]);
    expect((await read('city', 'n1'))?.[0]).to.equal('fourth');
  });

  it('rejects a conditional write with CONFLICT and reports the current version', async () => {
    await set('city', 'Balikpapan', 'n1');
    const error = await expectFailure(cluster, cache.set('city', 'Samarinda', { ifVersion: 0, node: 'n2' }));
    expect([error.code, error.details['version']]).to.deep.equal(['CONFLICT', 1]);
    const written = await cluster.result(cache.cas('city', 'Balikpapan', 'Samarinda', { durability: 'quorum' }));
    expect(written).to.deep.equal({ version: 2, state: 'I', durability: 'quorum' });
  });

  it('loses no concurrent update of one key, and rejects an update argument that is not a function', async () => {
    const counters = client.cache<number>({ durability: 'memory' });
    const increments = Array.from({ length: 12 }, (_, i) =>
      counters.update<number>('count', (n = 0) => n + 1, { node: `n${(i % 3) + 1}` }),
    );
    const acknowledged = await cluster.result(Promise.all(increments));
    expect(acknowledged.sort((a, b) => a - b)).to.deep.equal(Array.from({ length: 12 }, (_, i) => i + 1));
    const near = client.nearCache<number>();
    expect(await cluster.result(near.update<number>('count', (n = 0) => n / 2))).to.equal(6);
    const error = await expectFailure(cluster, counters.update('count', 7 as never));
    expect(error.message).to.equal('the second argument of update() must be a function, got 7');
  });

  it('includes the decoded current value in a CONFLICT error, for both memory and quorum durability', async () => {
    const cities = client.cache({ durability: 'memory' });
    await cluster.result(cities.set('city', { name: 'Balikpapan' }));
    for (const durability of ['memory', 'quorum'] as const) {
      const { details } = await expectFailure(cluster, cities.cas('city', 'Samarinda', 'Tenggarong', { durability }));
      expect(details).to.deep.equal({ version: 1, value: { name: 'Balikpapan' } });
    }
  });

  it("continues a key's version numbers after the key is deleted", async () => {
    await set('city', 'Balikpapan', 'n1');
    await cluster.result(cache.delete('city', { node: 'n1' }));
    await cluster.result(client.admin('evict', { key: 'city' }, { node: 'n1' }));
    expect((await set('city', 'Samarinda', 'n2')).version).to.equal(3);
  });

  it('keeps a value in the near cache until the key is written, then calls the invalidation listener', async () => {
    const near = client.nearCache<string>();
    const removed: string[] = [];
    near.onInvalidate((key) => removed.push(key));
    await set('city', 'Balikpapan', 'n1');
    expect(near.peek('city')).to.equal(undefined);
    expect(await cluster.result(near.get('city'))).to.equal('Balikpapan');
    expect(near.peek('city')).to.equal('Balikpapan');
    await set('city', 'Samarinda', 'n2');
    expect([near.peek('city'), removed]).to.deep.equal([undefined, ['city']]);
    expect([...(await cluster.result(near.getMany(['city', 'nowhere'])))]).to.deep.equal([['city', 'Samarinda']]);
  });

  it('accepts the largest safe integer as expire_ms', async () => {
    for (let i = 0; i < 10; i++)
      await cluster.result(cache.set('city', `${i}`, { node: 'n1', expire_ms: Number.MAX_SAFE_INTEGER }));
    expect(await read('city', 'n2')).to.deep.equal(['9', 'S', 'miss']);
  });

  it('delivers an invalidation after the read result that it invalidates, whatever the timing of the write', async () => {
    const known = new Map<string, string | undefined>();
    cache.onInvalidate((key) => known.delete(key));
    const stale: number[] = [];
    for (let i = 0; i < 50; i++) {
      await set('city', 'Balikpapan', 'n1');
      void cache.get('city').then((value) => known.set('city', value));
      await cluster.advance(i / 10);
      await set('city', 'Samarinda', 'n2');
      await cluster.advance(50);
      if (known.get('city') === 'Balikpapan') stale.push(i);
    }
    expect(stale).to.deep.equal([]);
  });

  it('sends invalidations for keys that were read with entry() or getMany()', async () => {
    const known = new Map<string, string | undefined>();
    cache.onInvalidate((key) => known.delete(key));
    for (const key of ['city', 'river']) await set(key, 'first', 'n2');
    known.set('city', (await cluster.result(cache.entry('city')))?.value);
    for (const [key, value] of await cluster.result(cache.getMany(['river']))) known.set(key, value);
    expect([...known.keys()]).to.deep.equal(['city', 'river']);
    for (const key of known.keys()) await set(key, 'second', 'n3');
    expect([...known]).to.deep.equal([]);
  });

  it('returns a private copy of a value with or without an invalidation listener, and freezes near-cache values', async () => {
    const cities = client.cache<{ name: string }>();
    await cluster.result(cities.set('city', { name: 'Balikpapan' }));
    const entry = async () => (await cluster.result(cities.entry('city')))?.value;
    const many = async () => (await cluster.result(cities.getMany(['city']))).get('city');
    const mutateAndReread = async () => {
      for (const read of [() => cluster.result(cities.get('city')), entry, many]) {
        const city = await read();
        if (city !== undefined) city.name += ' renamed';
      }
      return await cluster.result(cities.get('city'));
    };
    expect(await mutateAndReread()).to.deep.equal({ name: 'Balikpapan' });
    cities.onInvalidate(() => {});
    expect(await mutateAndReread()).to.deep.equal({ name: 'Balikpapan' });
    const shared = await cluster.result(client.nearCache().get('city'));
    expect(Object.isFrozen(shared)).to.equal(true);
  });

  it('calls the invalidation listener again if a slow getMany() returns a value that was already invalidated', async () => {
    const known = new Map<string, string | undefined>();
    cache.onInvalidate((key) => known.delete(key));
    await makeLeader(cluster, 'n1', ...cluster.groups);
    await set('city', 'first', 'n1');
    await set('slow', 'first', 'n2');
    cluster.pause('n2');
    const all = cache.getMany(['city', 'slow']).then((values) => {
      for (const [key, value] of values) known.set(key, value);
    });
    await cluster.advance(100);
    await set('city', 'second', 'n1');
    cluster.resume('n2');
    await cluster.result(all);
    await cluster.advance(10);
    expect([...known]).to.deep.equal([['slow', 'first']]);
  });

  it('stops sending the writes of setMany() after one has failed', async () => {
    const keys = Array.from({ length: 1000 }, (_, i) => `${i}`);
    const entries = keys.map((key, i) => [key, i === 0 ? 'x'.repeat(1_000_000) : 'x'] as const);
    expect((await expectFailure(cluster, cache.setMany(entries))).code).to.equal('TOO_BIG');
    await cluster.advance(1000);
    expect((await cluster.result(cache.getMany(keys))).size).to.be.below(300);
  });

  it('rejects a cas with TOO_BIG if its value and condition together exceed the limit, and never applies it later', async () => {
    const long = 'x'.repeat(600_000);
    await set('city', long, 'n1');
    const swap = (durability: 'memory' | 'quorum') =>
      expectFailure(cluster, cache.cas('city', long, long, { durability }));
    expect([(await swap('memory')).code, (await swap('quorum')).code]).to.deep.equal(['TOO_BIG', 'TOO_BIG']);
    for (const id of cluster.ids) {
      cluster.network.resetOneSide('a', id);
      await cluster.advance(1000);
    }
    expect((await cluster.result(cache.entry('city')))?.version).to.equal(1);
  });

  it('rejects a string or plain object where a bulk call expects a list', async () => {
    await set('a', 'Balikpapan', 'n1');
    const notAList = 'a' as never;
    for (const call of [
      () => cache.getMany(notAList),
      () => cache.deleteMany(notAList),
      () => cache.setMany(notAList),
      () => client.nearCache().getMany(notAList),
    ])
      expect(await expectFailure(cluster, call())).to.include({ code: 'INVALID', definite: true });
    expect((await expectFailure(cluster, cache.setMany({ a: 'b' } as never))).message).to.include('Object.entries');
    expect(await cluster.result(cache.get('a'))).to.equal('Balikpapan');
  });

  it('explains the expected type if ifVersion is not an integer', async () => {
    const ifVersion = '1' as never;
    const { message } = await expectFailure(cluster, cache.set('city', 'Balikpapan', { ifVersion }));
    expect(message).to.equal('the version must be a non-negative integer, got "1"');
  });

  it('fails a near-cache read with UNREACHABLE if all nodes are down', async () => {
    const near = client.nearCache<string>();
    for (const id of cluster.ids) cluster.kill(id);
    const error = await expectFailure(cluster, near.get('city'));
    expect(error).to.include({ code: 'UNREACHABLE', definite: true });
    expect(error.message).to.match(/^no node of the cluster could be reached: /);
  });

  it('treats null options as no options', async () => {
    const none = null as never;
    await cluster.result(cache.set('city', 'Balikpapan', none));
    await cluster.result(cache.cas('city', 'Balikpapan', 'Samarinda', none));
    expect((await cluster.result(cache.delete('city', none))).version).to.equal(3);
  });

  it("enforces the near cache's size limit, and rejects a limit that is not a positive integer", async () => {
    const sizes = [0, -1, 0.5, Number.NaN, Number.POSITIVE_INFINITY, '5' as never];
    for (const size of sizes) {
      expect(() => client.nearCache({ lines: size }), `${size} lines`).to.throw(/`lines` must be a positive integer/);
      expect(() => client.nearCache({ bytes: size }), `${size} bytes`).to.throw(/`bytes` must be a positive integer/);
    }
    client.nearCache({ lines: 1 });
    const near = client.nearCache<string>({ bytes: 1 << 20 });
    await cluster.result(near.getMany(['city', 'river']));
    await set('city', 'Balikpapan', 'n1');
    await set('river', 'Mahakam', 'n1');
    await cluster.result(near.getMany(['city', 'river']));
    expect([near.peek('city'), near.peek('river')].filter((value) => value !== undefined)).to.have.length(1);
  });

  it('recovers 1,000 unflushed writes with very long keys after their owner is killed', async () => {
    cluster = await startCluster({ nodeIds: ['n1', 'n2', 'n3'], shards: 1 });
    client = await cluster.result(cluster.client('a'));
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await cluster.until(() => cluster.node('n1').cache.backupNode !== '', STEP_TIMEOUT_MS);
    cache = client.cache<string>({ durability: 'memory' });
    const keys = Array.from({ length: 1000 }, (_, i) => `${i}`.padEnd(255, '東'));
    const write = (value: string) =>
      cluster.result(
        cache.setMany(
          keys.map((key) => [key, value.repeat(400)]),
          { node: 'n1' },
        ),
      );
    await write('a');
    await cluster.result(client.admin('cache', { flush: true }, { node: 'n1' }));
    await write('b');
    cluster.kill('n1');
    const values = await cluster.result(cache.getMany(keys, { node: 'n2' }));
    expect([...new Set(values.values())]).to.deep.equal(['b'.repeat(400)]);
  });

  it('calls the invalidation listener when a key that was read expires', async () => {
    const removed: string[] = [];
    cache.onInvalidate((key) => removed.push(key));
    await cluster.result(cache.set('city', 'Balikpapan', { expire_ms: 2000 }));
    expect(await cluster.result(cache.get('city'))).to.equal('Balikpapan');
    await cluster.advance(1000);
    expect(removed).to.deep.equal([]);
    await cluster.advance(2000);
    expect(removed).to.deep.equal(['city']);
  });

  it("keeps a node cache's session open on a client's session.close, even if the leader has not yet applied the entry that opened it", async () => {
    const { host } = cluster.node('n3').cache;
    const former = host.session.id;
    await cluster.result(client.command('session.close', [former]));
    await cluster.until(() => host.session.id > former, STEP_TIMEOUT_MS);
    // n2 has the log entry that opened the cache's session, but does not know that the entry is committed.
    const { id } = host.session;
    cluster.replica('n1', 'c')?.raft.transferLeadership('n2', cluster.machine('n1').now);
    await cluster.until(() => cluster.leaders('c').includes('n2'), STEP_TIMEOUT_MS);
    for (const other of ['n1', 'n3']) cluster.disk(other).faults.slow({ operation: 'sync', ms: 500 });
    // A new leader's first entry batch has a timestamp, which would give the close the newest entry version anyway.
    const first = client.lock('other').acquire();
    await cluster.advance(100);
    expect(cluster.node('n2').groups.sessions.isOpen(id), 'n2 has applied the entry').to.equal(false);
    await cluster.result(Promise.all([first, client.command('session.close', [id])]));
    expect(cluster.node('n2').groups.sessions.isOpen(id)).to.equal(true);
  });

  describe('durability of acknowledged writes across restarts', () => {
    const KEYS = Array.from({ length: 40 }, (_, i) => `key-${i}`);

    /** Writes `value` to every key, rotating through the nodes. */
    const writeAll = (value: string) =>
      cluster.result(
        Promise.all(KEYS.map((key, i) => cache.set(key, value, { node: cluster.ids[i % cluster.ids.length] ?? '' }))),
      );
    const waitUntilAllDown = () => cluster.until(() => cluster.ids.every((id) => !cluster.isUp(id)), STEP_TIMEOUT_MS);
    const readAllValues = async () => {
      const values = await cluster.result(cache.getMany(KEYS, { timeout_ms: 20_000 }));
      return [...new Set(KEYS.map((key) => values.get(key)))];
    };

    for (const nodeIds of [['n1'], ['n1', 'n2', 'n3'], ['n1', 'n2', 'n3', 'n4', 'n5']])
      it(`keeps all writes if all ${nodeIds.length} nodes stop gracefully at about the same time`, async () => {
        if (nodeIds.length === 1) {
          cluster = await startCluster({ nodeIds, shards: 4 });
          client = await cluster.result(cluster.client('a'));
          cache = client.cache<string>({ durability: 'memory' });
        } else await setUp(...nodeIds);
        for (const gap_ms of [0, 0.3, 3, 30]) {
          await writeAll(`${gap_ms}`);
          const startedAt = cluster.time.now();
          for (const id of nodeIds) {
            cluster.stop(id);
            await cluster.advance(gap_ms);
          }
          await waitUntilAllDown();
          expect(cluster.time.now() - startedAt, 'it is quick').to.be.below(500 + nodeIds.length * gap_ms);
          cluster.start(...nodeIds);
          expect(await readAllValues()).to.deep.equal([`${gap_ms}`]);
        }
      });

    it('keeps all writes if the nodes stop one by one while writes continue', async () => {
      await setUp('n1', 'n2', 'n3', 'n4', 'n5');
      const acknowledged = new Map<string, number>();
      let writes = 0;
      const write = async (node: string) => {
        const key = KEYS[writes % KEYS.length] ?? '';
        const value = writes++;
        await cache.set(key, `${value}`, { node, timeout_ms: 5000 }).then(
          () => acknowledged.set(key, Math.max(value, acknowledged.get(key) ?? 0)),
          () => {},
        );
      };
      for (const id of cluster.ids) {
        for (let i = 0; i < 200; i++) {
          void write(cluster.ids.findLast((nodeId) => cluster.isUp(nodeId)) ?? '');
          await cluster.advance(1);
        }
        cluster.stop(id);
        await cluster.until(() => !cluster.isUp(id), STEP_TIMEOUT_MS);
      }
      await cluster.advance(6000);
      cluster.start(...cluster.ids);
      const values = await cluster.result(cache.getMany([...acknowledged.keys()], { timeout_ms: 20_000 }));
      expect(acknowledged.size).to.equal(KEYS.length);
      const older = [...acknowledged].filter(([key, value]) => Number(values.get(key)) < value);
      expect(older).to.deep.equal([]);
    });

    // The gap between the two failures allows for an election: an unresponsive leader is replaced within two seconds.
    for (const [failureKind, crash, gap_ms] of [
      ['dies', (id: string) => cluster.kill(id), 1000],
      ['loses power', (id: string) => cluster.cutPower(id), 2500],
    ] as const)
      it(`keeps a write if its owner ${failureKind} and the backup replica fails shortly afterwards`, async () => {
        await set('city', 'first', 'n1');
        await cluster.advance(2000);
        await set('city', 'second', 'n1');
        const { backupNode } = cluster.node('n1').cache;
        crash('n1');
        await cluster.advance(gap_ms);
        crash(backupNode);
        cluster.start('n1', backupNode);
        expect((await read('city', 'n1'))?.[0]).to.equal('second');
      });
  });

  describe('durability of acknowledged writes when the owner dies', () => {
    let acknowledged: string[];
    /** The backup replica of n1. `other` is the third node, which leads all Raft groups. */
    let backup: string;
    let other: string;

    /** Starts a write at n1 without waiting, and records the value if the write is acknowledged. */
    const write = (value: string) => {
      cache.set('city', value, { node: 'n1' }).then(
        () => acknowledged.push(value),
        () => {},
      );
    };
    const partition = (nodeId: string, peerId: string) => {
      cluster.network.block(nodeId, peerId);
      cluster.network.block(peerId, nodeId);
    };

    const setUpOwner = async () => {
      acknowledged = [];
      await set('city', 'first', 'n1');
      backup = cluster.node('n1').cache.backupNode;
      other = backup === 'n2' ? 'n3' : 'n2';
      await makeLeader(cluster, other, ...cluster.groups);
    };
    beforeEach(setUpOwner);

    it('keeps the latest write if writes are reordered on the way to the backup replica', async () => {
      cluster.network.frameFaults = { lose: 0, duplicate: 0, reorder: 1 };
      for (let i = 0; i < 20; i++) write(`${i}`);
      // A reordered frame takes up to 30 ms more in each direction.
      await cluster.advance(65);
      expect(acknowledged).to.have.length(20);
      cluster.kill('n1');
      cluster.network.frameFaults = null;
      expect((await read('city', other))?.[0]).to.equal('19');
    });

    it('keeps a write that reached the Raft log but not the backup replica', async () => {
      cluster.network.block('n1', backup);
      write('second');
      await cluster.advance(5);
      cluster.node('n1').cache.host.withController((controller, now_ms) => controller.flush('city', now_ms));
      await cluster.advance(50);
      expect(acknowledged).to.deep.equal(['second']);
      cluster.kill('n1');
      expect((await read('city', other))?.[0]).to.equal('second');
    });

    it('keeps a write that arrives while the previous write is being flushed', async () => {
      for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms: 50 });
      cluster.node('n1').cache.host.withController((controller, now_ms) => controller.flush('city', now_ms));
      write('second');
      await cluster.advance(200);
      expect(acknowledged).to.deep.equal(['second']);
      cluster.kill('n1');
      expect((await read('city', other))?.[0]).to.equal('second');
    });

    it("acknowledges no further write after the owner's session has expired and the backup replica has reported its copies", async () => {
      partition('n1', other);
      // These writes reach the backup replica so slowly that n1's session expires before the last of them arrives.
      cluster.network.frameFaults = { lose: 0, duplicate: 0, reorder: 0 };
      cluster.network.throttle('n1', backup, 0.5);
      for (let i = 0; i < 100; i++) write(`${i}`);
      const [last] = (await read('city', backup)) ?? [];
      await cluster.advance(1000);
      expect(acknowledged.at(-1)).to.equal(last);
    });

    it("does not acknowledge a write if the backup replica's session has expired without the owner's knowledge", async () => {
      const { id } = cluster.node(backup).cache.host.session;
      const isOpen = (node: string) => cluster.node(node).groups.sessions.isOpen(id);
      const last = () => cluster.replica('n1', 'c')?.raft.log.last ?? 0;
      await cluster.advance(1500);
      partition(backup, other);
      const before = last();
      // n1 has the log entry that ends the session, but does not learn that the entry is committed.
      await cluster.until(() => last() > before, 5000);
      cluster.network.block(other, 'n1');
      await cluster.until(() => !isOpen(other), 100);
      expect(isOpen('n1')).to.equal(true);
      write('second');
      await cluster.advance(50);
      cluster.kill('n1');
      cluster.heal();
      expect([acknowledged, (await read('city', other))?.[0]]).to.deep.equal([[], 'first']);
    });

    it('does not show readers a write that is not replicated yet', async () => {
      cluster.network.block('n1', backup);
      write('second');
      await cluster.advance(50);
      expect([acknowledged, await read('city', 'n1')]).to.deep.equal([[], ['first', 'M', 'hit']]);
      cluster.kill('n1');
      expect((await read('city', other))?.[0]).to.equal('first');
    });

    it('does not acknowledge writes if the owner switches back to its old backup replica while the shard registers a new one', async () => {
      // The backup replica is unresponsive, so n1 starts to register the third node with the shard as its replacement.
      partition('n1', other);
      cluster.network.block(backup, 'n1');
      write('second');
      await cluster.advance(300);
      expect(cluster.node('n1').cache.backupNode).to.equal(other);
      // Then the third node becomes unreachable, and the former backup replica responds again.
      cluster.network.unblock(backup, 'n1');
      cluster.network.resetOneSide('n1', other);
      expect(cluster.node('n1').cache.backupNode).to.equal(backup);
      write('third');
      await cluster.advance(50);
      cluster.network.unblock('n1', other);
      await cluster.advance(50);
      cluster.kill('n1');
      expect([acknowledged, (await read('city', other))?.[0]]).to.deep.equal([[], 'second']);
    });

    it('does not acknowledge a write if the backup replica has restarted and lost its earlier copies', async () => {
      // The first write must be in the log, because both nodes that have it in memory will fail.
      await cluster.until(() => stateAt('n1', 'city') === 'E', STEP_TIMEOUT_MS);
      const previousSession = cluster.node(backup).cache.host.session.id;
      partition('n1', other);
      cluster.network.resetOneSide('n1', other);
      cluster.kill(backup);
      // n1 could otherwise win an election before the restarted node has contact with the leader.
      partition('n1', backup);
      cluster.start(backup);
      await cluster.until(() => cluster.machine(backup).node?.cache.host.hasLease() === true, 2000);
      cluster.network.unblock('n1', backup);
      cluster.network.unblock(backup, 'n1');
      await cluster.until(() => cluster.node('n1').cache.backupNode === backup, 2000);
      expect(cluster.node('n1').groups.sessions.isOpen(previousSession), 'n1 has the old state').to.equal(true);
      write('second');
      await cluster.advance(50);
      cluster.kill('n1');
      expect([acknowledged, (await read('city', other))?.[0]]).to.deep.equal([[], 'first']);
    });
  });
});
