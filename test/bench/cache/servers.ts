/** Starts and stops the servers of the cache comparison, all on loopback, and connects the application's instances. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Redis } from 'ioredis';
import type { Cluster, Durability } from '../../../protocol/client/index.js';
import { SETTINGS } from '../../../protocol/config/settings.js';
import type { TestCluster } from '../../../tui/testing.js';
import { SYNC_EVERY_WRITE, startRedis } from '../../support/processes/redis.js';
import { ServerProcesses } from '../../support/processes/server-processes.js';
import type { ServerUsage } from '../bullmq/job-system.js';
import { readConcordUsage, readProcessUsage } from '../bullmq/server-usage.js';
import { MajorityWait } from '../redis-majority.js';
import type { CacheClient } from './loads.js';

const INSTANCE_COUNT = 20;
/** An overloaded system must show as latency, not as failed requests. */
const TIMEOUT_MS = 60_000;
/** The Redis settings that are closest to each of Concord's durabilities. */
export const REDIS_PERSISTENCE: Readonly<Record<Durability, readonly string[]>> = {
  quorum: SYNC_EVERY_WRITE,
  memory: ['--appendonly', 'yes', '--appendfsync', 'everysec'],
};

export interface CacheSystem {
  readonly clients: readonly CacheClient[];
  readUsage(): Promise<ServerUsage>;
}

/** `stop()` must be called even if a start fails. */
export class CacheServers {
  readonly #redisProcesses = new ServerProcesses();
  readonly #clusters: TestCluster[] = [];
  readonly #durability: Durability;

  constructor(durability: Durability) {
    this.#durability = durability;
  }

  /** Both the nodes and the client library come from the built checkout in `directory`. */
  async startConcord(directory: string): Promise<CacheSystem> {
    const load = (path: string) => import(pathToFileURL(join(directory, 'dist', path)).href);
    const { startTestCluster }: typeof import('../../../tui/testing.js') = await load('tui/testing.js');
    const { connect }: typeof import('../../../protocol/client/index.js') = await load('protocol/client/index.js');
    // By default, a test cluster flushes less often than a deployed one.
    const cluster = await startTestCluster({ nodes: 3, settings: { cache_flush_ms: SETTINGS.cache_flush_ms.default } });
    this.#clusters.push(cluster);
    const clients: CacheClient[] = [];
    for (let instance = 0; instance < INSTANCE_COUNT; instance++) {
      // The instances list the nodes in different orders, as with round-robin DNS.
      const nodes = cluster.addresses.map((_, i, all) => all[(instance + i) % all.length] as string);
      clients.push(adaptConcord(await connect({ nodes, timeout_ms: TIMEOUT_MS }), this.#durability));
    }
    const observer = await cluster.connect({ timeout_ms: TIMEOUT_MS });
    return { clients, readUsage: () => readConcordUsage(observer) };
  }

  async startRedis(replication: 'majority' | 'asynchronous'): Promise<CacheSystem> {
    const persistence = REDIS_PERSISTENCE[this.#durability];
    const { address, pid, replicaPids } = await startRedis(this.#redisProcesses, replication, persistence, 2);
    // Without retries, a lost connection rejects the calls in flight, which ends the benchmark.
    const connect = () => {
      const redis = new Redis({ ...address, retryStrategy: () => null }).on('error', () => {});
      return adaptRedis(redis, replication === 'majority' ? new MajorityWait(redis, this.#durability) : undefined);
    };
    return {
      clients: Array.from({ length: INSTANCE_COUNT }, connect),
      readUsage: async () => readProcessUsage([pid, ...replicaPids]),
    };
  }

  /** Resolves when every server has exited and its data is deleted. */
  async stop(): Promise<void> {
    await Promise.all([this.#redisProcesses.stopAndDeleteData(), ...this.#clusters.map((cluster) => cluster.close())]);
  }
}

/** Each call passes the durability, because the client of an older baseline has no option for a whole cache. */
function adaptConcord(cluster: Cluster, durability: Durability): CacheClient {
  const cache = cluster.cache();
  const nearCache = cluster.nearCache();
  return {
    get: (key) => cache.get(key),
    getNear: async (key) => nearCache.get(key),
    set: (key, value, expire_ms) => cache.set(key, value, { expire_ms, durability }),
    expire: (key, expire_ms) => cache.expire(key, expire_ms, { durability }),
    increment: (key, expire_ms) => cache.incrementWithTtl(key, 1, { expire_ms, durability }),
  };
}

function adaptRedis(redis: Redis, wait: MajorityWait | undefined): CacheClient {
  const confirm = (write: Promise<unknown>) => wait?.confirm(write) ?? write;
  return {
    get: (key) => redis.get(key),
    getNear: (key) => redis.get(key),
    set: (key, value, expire_ms) => confirm(redis.set(key, value, 'PX', expire_ms)),
    expire: (key, expire_ms) => confirm(redis.pexpire(key, expire_ms)),
    increment: (key, expire_ms) => confirm(redis.multi().incr(key).pexpire(key, expire_ms, 'NX').pttl(key).exec()),
  };
}
