/** Starts and stops the servers of the comparison, all on loopback. */
import { createPostgresBackend, createRedisBackend } from 'bullmq';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { SYNC_EVERY_WRITE, startRedis } from '../../support/processes/redis.js';
import { ServerProcesses } from '../../support/processes/server-processes.js';
import { bindConnection, createBullmqSystem } from './bullmq-system.js';
import { createConcordSystem } from './concord-system.js';
import type { JobSystem } from './job-system.js';
import { createMajorityBackend } from './majority-backend.js';
import { PostgresServers } from './postgres-servers.js';
import { readConcordUsage, readProcessUsage } from './server-usage.js';
import type { SystemId } from './systems.js';

export class BenchServers {
  readonly #redisProcesses = new ServerProcesses();
  /** By number of nodes. The native API and BullMQ share a cluster, so that both use equally warm nodes. */
  readonly #clusters = new Map<number, TestCluster>();
  #postgres: PostgresServers | null = null;

  /** `onError` receives the errors that occur outside a call. `stop()` must be called even if the start fails. */
  async start(ids: readonly SystemId[], onError: (error: Error) => void): Promise<Map<SystemId, JobSystem>> {
    const systems = new Map<SystemId, JobSystem>();
    for (const id of ids) systems.set(id, await this.#startSystem(id, onError));
    return systems;
  }

  /** Resolves when every server has exited and its data is deleted. */
  async stop(): Promise<void> {
    await Promise.all([
      this.#redisProcesses.stopAndDeleteData(),
      this.#postgres?.stop(),
      ...[...this.#clusters.values()].map((cluster) => cluster.close()),
    ]);
  }

  async #startSystem(id: SystemId, onError: (error: Error) => void): Promise<JobSystem> {
    const startOnRedis = async (args: readonly string[], replicaCount = 0, createBackend = createRedisBackend) => {
      const { address, pid, replicaPids } = await startRedis(this.#redisProcesses, id, args, replicaCount);
      const fleetHost = {
        createInstance: () => bindConnection(createBackend, address),
        readUsage: async () => readProcessUsage([pid, ...replicaPids]),
        onError,
      };
      return { ...createBullmqSystem(createBackend, address, onError), fleetHost };
    };
    switch (id) {
      case 'concord':
        return createConcordSystem(await this.#connectToConcord(3));
      case 'concord-single':
        return createConcordSystem(await this.#connectToConcord(1));
      case 'bullmq-concord': {
        const client = await this.#connectToConcord(3);
        const fleetHost = {
          createInstance: () => createBullMQBackend({ nodes: client.members.map(({ address }) => address) }),
          readUsage: () => readConcordUsage(client),
          onError,
        };
        return { ...createBullmqSystem(createBullMQBackend(client), {}, onError), fleetHost };
      }
      case 'bullmq-postgres':
        this.#postgres = new PostgresServers();
        return createBullmqSystem(createPostgresBackend, await this.#postgres.start(onError), onError);
      case 'bullmq-redis':
        return await startOnRedis(SYNC_EVERY_WRITE);
      case 'bullmq-redis-majority':
        return await startOnRedis(SYNC_EVERY_WRITE, 2, createMajorityBackend);
      case 'bullmq-redis-replicated':
        return await startOnRedis(SYNC_EVERY_WRITE, 2);
      case 'bullmq-redis-memory':
        return await startOnRedis(['--appendonly', 'no']);
    }
  }

  async #connectToConcord(nodes: number): Promise<Cluster> {
    const cluster = this.#clusters.get(nodes) ?? (await startTestCluster({ nodes }));
    this.#clusters.set(nodes, cluster);
    return await cluster.connect();
  }
}
