/** Tests the watches of the HTTP gateway, whose memory has a quota, through simulated nodes. */
import { expect } from 'chai';
import type { CacheHandle } from '../../../../protocol/client/cache/cache-handle.js';
import type { WatchQuota } from '../../../../protocol/client/cache/key-watch.js';
import { STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const KEYS = Array.from({ length: 20 }, (_, i) => `c/${i + 10}`);

async function start(valueBytes: number, overrides: Partial<WatchQuota> = {}) {
  const cluster = await startCluster({ shards: 2 });
  const cache = (await cluster.result(cluster.client('watcher'))).cache() as CacheHandle<unknown>;
  for (const key of KEYS) await cluster.result(cache.set(key, Buffer.alloc(valueBytes)));
  const memory = { peak: 0, events: 0, keys: 0 };
  const report = (events: number, keys: number) =>
    Object.assign(memory, { peak: Math.max(memory.peak, events), events, keys });
  const watch = cache.streamWatch('c/', true, {}, { admit: () => true, waitForRoom() {}, report, ...overrides });
  await cluster.result(watch.ready);
  /** Applies the events before `ready`, and returns the keys that exist. */
  async function readKeys(keys = new Set<string>()): Promise<string[]> {
    const { value } = await cluster.result(watch.next());
    if (value === undefined || value.kind === 'ready') return [...keys];
    if (value.kind === 'set') expect([keys.add(value.key).has(value.key), value.initial]).to.deep.equal([true, true]);
    else keys.delete(value.key);
    return readKeys(keys);
  }
  return { cluster, cache, watch, memory, readKeys };
}

describe('a watch with a quota', () => {
  it('yields initial values that fit its buffer in key order', async () => {
    expect(await (await start(10)).readKeys()).to.deep.equal(KEYS);
  });

  it('holds only a part of large initial values, and frees its memory when it closes', async () => {
    const { cluster, cache, watch, memory, readKeys } = await start(200_000);
    expect(await readKeys()).to.have.members(KEYS);
    expect(memory.peak).to.be.within(200_000, 1_000_000);
    expect(memory.keys).to.be.above(0);
    await cluster.result(cache.set('c/new', 1));
    expect((await cluster.result(watch.next())).value).to.include({ key: 'c/new', initial: false });
    watch.close();
    expect(memory).to.include({ events: 0, keys: 0 });
  });

  it('receives a refused response again once there is room', async () => {
    let resume: (() => void) | undefined;
    let hasRoom = false;
    const waitForRoom = (callback: () => void) => {
      resume = callback;
    };
    const { cluster, memory, readKeys } = await start(10, { admit: (bytes) => hasRoom || bytes === 0, waitForRoom });
    await cluster.until(() => resume !== undefined, STEP_TIMEOUT_MS);
    expect(memory.peak).to.equal(0);
    hasRoom = true;
    resume?.();
    expect(await readKeys()).to.have.members(KEYS);
  });
});
