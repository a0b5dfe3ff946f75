/** Runs a cache that follows only the wire specification of release 0.2.0 against a writer, under random faults. */
import { expect } from 'chai';
import { CACHE_SESSION_TTL_MS, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { Dice } from '../../seeds/seed-config.js';
import { leaderOf, startCluster } from '../scenario-helpers.js';
import { ForeignCache, ignoreCallFailure } from './cache-foreign.js';

const KEYS = ['a', 'b', 'c'] as const;
const SEEDS = [1, 2, 3];
const FAULTS_PER_RUN = 6;
const CALL_TIMEOUT_MS = 6000;
const LONG_TTL_MS = 60_000;

/** Starts a fault, and returns the function that ends it. */
type Fault = (cluster: SimulatedCluster, node: string, cache: ForeignCache) => () => void;

const FAULTS: readonly [Fault, ...Fault[]] = [
  (cluster, node) => {
    cluster.kill(node);
    return () => cluster.start(node);
  },
  (cluster, node) => {
    cluster.pause(node);
    return () => cluster.resume(node);
  },
  ({ network }, node, cache) => {
    network.block(node, cache.name);
    return () => network.heal();
  },
  ({ network, ids }, _, cache) => {
    for (const node of ids) network.block(node, cache.name);
    return () => network.heal();
  },
  (cluster, _, cache) => {
    cluster.processOf(cache.name).pause();
    return () => cluster.processOf(cache.name).resume();
  },
];

/** Writes rising numbers, and records each read that returns less than what was acknowledged before it began. */
async function runUnderFaults(seed: number, ttl_ms: number) {
  const cluster = await startCluster({ shards: 1 }, seed);
  const cache = await ForeignCache.start(cluster, ttl_ms);
  const writer = await cluster.result(cluster.client('writer'));
  const dice = new Dice(cluster.random);
  const acknowledged = new Map<string, number>();
  const staleReads: string[] = [];
  let isRunning = true;
  let readCount = 0;

  const write = async (key: string) => {
    const durability = dice.pick(['memory', 'quorum'] as const);
    acknowledged.set(key, await writer.cache().increment(key, 1, { durability, timeout_ms: CALL_TIMEOUT_MS }));
  };
  const read = async (key: string) => {
    const expected = acknowledged.get(key) ?? 0;
    const value = Number(await cache.read(key, dice.pick([TAKE_MODE.S, TAKE_MODE.E, TAKE_MODE.X]), CALL_TIMEOUT_MS));
    readCount++;
    if (value < expected) staleReads.push(`${key} was ${value} after ${expected} had been acknowledged`);
  };
  const repeat = async (client: string, pause_ms: number, action: (key: string) => Promise<void>) => {
    while (isRunning) {
      await action(dice.pick(KEYS)).catch(ignoreCallFailure);
      await new Promise<void>((resolve) => cluster.processOf(client).after(pause_ms, resolve));
    }
  };

  const loops = Promise.all([repeat('writer', 300, write), repeat(cache.name, 40, read)]);
  for (let i = 0; i < FAULTS_PER_RUN; i++) {
    await cluster.advance(2000);
    const endFault = dice.pick(FAULTS)(cluster, leaderOf(cluster, dice.pick(['c', 's0'])) || 'n1', cache);
    await cluster.advance(1000 + dice.below(5000));
    endFault();
  }
  await cluster.advance(2000);
  isRunning = false;
  await cluster.result(loops);
  // No key stays blocked once the faults have ended.
  for (const key of KEYS) await cluster.result(write(key).then(() => read(key)));
  expect(readCount).to.be.above(100);
  return { cache, staleReads };
}

describe('a cache of another implementation under faults', () => {
  it('reads no stale value if its TTL is long, because it gets no copies', async () => {
    for (const seed of SEEDS) {
      const { cache, staleReads } = await runUnderFaults(seed, LONG_TTL_MS);
      expect(staleReads.slice(0, 3), `seed ${seed}`).to.eql([]);
      expect(cache.grantCount, `seed ${seed}`).to.equal(0);
    }
  });

  it('reads no stale value from its copies if its TTL is short', async () => {
    for (const seed of SEEDS) {
      const { cache, staleReads } = await runUnderFaults(seed, CACHE_SESSION_TTL_MS);
      expect(staleReads.slice(0, 3), `seed ${seed}`).to.eql([]);
      expect(cache.hitCount, `seed ${seed}`).to.be.above(50);
    }
  });
});
