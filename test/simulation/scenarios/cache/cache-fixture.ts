/** A simulated cluster of three nodes whose caches are ready, for the cache scenarios. */
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

export interface CacheFixture {
  readonly cluster: SimulatedCluster;
  readonly client: Cluster;
}

/** Starts a cluster with one shard, led by n1, and waits until every node's cache has a backup replica. */
export async function startCacheCluster(): Promise<CacheFixture> {
  const cluster = await startCluster({ shards: 1 });
  const client = await cluster.result(cluster.client('a'));
  await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
  await cluster.until(() => cluster.ids.every((id) => cluster.node(id).cache.backupNode !== ''), STEP_TIMEOUT_MS);
  return { cluster, client };
}

/** Advances virtual time to `time_ms`. */
export async function advanceTo(cluster: SimulatedCluster, time_ms: number): Promise<void> {
  let isDue = false;
  cluster.time.schedule(Math.max(0, time_ms - cluster.time.now()), () => (isDue = true), cluster.testProcess);
  await cluster.until(() => isDue, time_ms + STEP_TIMEOUT_MS);
}

export async function collectKeys(keys: AsyncIterable<string>): Promise<string[]> {
  const all: string[] = [];
  for await (const key of keys) all.push(key);
  return all;
}
