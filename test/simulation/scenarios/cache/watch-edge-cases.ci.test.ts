/** Tests watches, registrations and forwarded writes while the client closes, loses its session or hits a limit. */
import { expect } from 'chai';
import type { Cluster, KeyRegistration, WriteResult } from '../../../../protocol/client/types.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { CACHE_SESSION_TTL_MS, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';
import { takeNearCopy } from './near-copy.js';

let cluster: SimulatedCluster;
let writer: Cluster;
let watcher: Cluster;
const run = <T>(call: Promise<T>) => cluster.result(call);
const watchCount = () => cluster.replica(leaderOf(cluster), 's0')?.machine.resourceUsage().cache_watches?.held;

async function start(): Promise<void> {
  cluster = await startCluster({ shards: 1 });
  writer = await run(cluster.client('writer', { ttl_ms: 2000 }));
  watcher = await run(cluster.client('watcher', { ttl_ms: 2000 }));
}

describe('watches in edge cases', () => {
  beforeEach(start);

  it('end after their buffered events if the client closes while the buffer is full', async () => {
    const watch = watcher.cache().watchPrefix('');
    await run(watch.ready);
    for (const key of ['a', 'b', 'c']) await run(writer.cache().set(key, Buffer.alloc(400_000)));
    await cluster.advance(100);
    await run(watcher.close());
    const keys: string[] = [];
    let hasEnded = false;
    void (async () => {
      for await (const { key } of watch) keys.push(key);
      hasEnded = true;
    })();
    await cluster.until(() => hasEnded, STEP_TIMEOUT_MS);
    expect(keys).to.deep.equal(['a', 'b', 'c']);
  });

  it('leave no registration if they are closed while the registration waits for the next session', async () => {
    await run(watcher.cache().set('k', 1, { durability: 'quorum' }));
    cluster.processOf('watcher').pause();
    await cluster.advance(5000);
    cluster.processOf('watcher').resume();
    watcher.cache().watch('k').close();
    await cluster.advance(3000);
    expect(watchCount()).to.equal(0);
  });

  it('time out while a listing is blocked, even if listed keys keep changing', async () => {
    await run(writer.cache().set('a', 0, { durability: 'quorum' }));
    const owner = await run(cluster.client('owner', { ttl_ms: CACHE_SESSION_TTL_MS }));
    await run(owner.command('line.take', [TAKE_MODE.X, 0], { key: 'b' }));
    let code = '';
    watcher
      .cache()
      .watchPrefix('', { timeout_ms: 300 })
      .ready.catch((error) => {
        code = error.code;
      });
    for (let i = 0; i < 8; i++) {
      await run(writer.cache().set('a', i));
      await cluster.advance(100);
    }
    expect(code).to.equal('DEADLINE');
  });
});

describe('key registrations in edge cases', () => {
  beforeEach(start);

  async function takeOverFromPausedWriter(): Promise<[KeyRegistration, KeyRegistration]> {
    const stale = await run(writer.cache().register('k', 'stale', { ifVersion: 0 }));
    cluster.processOf('writer').pause();
    await cluster.advance(4000);
    const live = await run(watcher.cache().register('k', 'live', { ifVersion: 0 }));
    cluster.processOf('writer').resume();
    await cluster.advance(3000);
    return [stale, live];
  }

  it("do not overwrite another client's key after a loss of the session, and set it when it is free", async () => {
    const [stale, live] = await takeOverFromPausedWriter();
    expect((await expectFailure(cluster, stale.update('newer'))).code).to.equal('CONFLICT');
    expect(await run(watcher.cache().get('k'))).to.equal('live');
    await run(live.close());
    await cluster.advance(6000);
    expect(await run(watcher.cache().get('k'))).to.equal('stale');
  });

  it("do not delete another client's key", async () => {
    const [stale] = await takeOverFromPausedWriter();
    await run(stale.close());
    expect(await run(watcher.cache().get('k'))).to.equal('live');
  });

  it('delete their key after a write with an unknown outcome', async () => {
    const registration = await run(writer.cache().register('k', 1));
    await run(watcher.nearCache().get('k'));
    cluster.processOf('watcher').pause();
    const abort = new AbortController();
    const updating = registration.update(2, { signal: abort.signal });
    updating.catch(() => {});
    await cluster.advance(100);
    abort.abort();
    cluster.processOf('watcher').resume();
    expect((await expectFailure(cluster, updating)).definite).to.equal(false);
    await cluster.advance(500);
    await run(registration.close());
    expect(await run(watcher.cache().get('k'))).to.equal(undefined);
  });

  it('delete their key in a second close() if the first one has failed', async () => {
    const registration = await run(writer.cache().register('k', 1));
    await expectFailure(cluster, registration.close({ signal: AbortSignal.abort() }));
    await run(registration.close());
    expect(await run(watcher.cache().get('k'))).to.equal(undefined);
  });
});

describe('forwarded writes', () => {
  beforeEach(start);

  it('keep their order if more of them wait for a recall than all caches can have pending', async () => {
    await run(watcher.cache().watch('k').ready);
    await run(takeNearCopy(watcher, 'k'));
    cluster.processOf('watcher').pause();
    const writes: Promise<WriteResult>[] = [];
    const write = () => writes.push(writer.cache({ durability: 'memory' }).set('k', writes.length));
    while (writes.length < 3 * LIMITS.window_max + 100) write();
    await cluster.advance(100);
    cluster.processOf('watcher').resume();
    for (let i = 0; i < 30; i++) {
      write();
      await cluster.advance(1);
    }
    const versions = (await run(Promise.all(writes))).map(({ version }) => version);
    expect(versions.findIndex((version, i) => version !== i + 1)).to.equal(-1);
  });
});
