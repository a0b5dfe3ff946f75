/** Starts and stops the servers of the comparison, all on loopback. */
import { createPostgresBackend, createRedisBackend } from 'bullmq';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { parseAddress } from '../../../protocol/platform/address.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { ServerProcesses } from '../../../tui/tools/bench/compare/server-processes.js';
import { createBullmqSystem } from './bullmq-system.js';
import { createConcordSystem } from './concord-system.js';
import type { JobSystem } from './job-system.js';
import { PostgresServers } from './postgres-servers.js';
import type { SystemId } from './systems.js';

export const REDIS_PROGRAM = 'redis-server';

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
    switch (id) {
      case 'concord':
        return createConcordSystem(await this.#connectToConcord(3));
      case 'concord-single':
        return createConcordSystem(await this.#connectToConcord(1));
      case 'bullmq-concord':
        return createBullmqSystem(createBullMQBackend(await this.#connectToConcord(3)), {}, onError);
      case 'bullmq-postgres':
        this.#postgres = new PostgresServers();
        return createBullmqSystem(createPostgresBackend, await this.#postgres.start(onError), onError);
      case 'bullmq-redis': {
        const syncEveryWrite = ['--appendonly', 'yes', '--appendfsync', 'always'];
        return createBullmqSystem(createRedisBackend, await this.#startRedis(id, syncEveryWrite), onError);
      }
      case 'bullmq-redis-memory':
        return createBullmqSystem(createRedisBackend, await this.#startRedis(id, ['--appendonly', 'no']), onError);
    }
  }

  async #connectToConcord(nodes: number): Promise<Cluster> {
    const cluster = this.#clusters.get(nodes) ?? (await startTestCluster({ nodes }));
    this.#clusters.set(nodes, cluster);
    return await cluster.connect();
  }

  /** Returns the server's address. */
  async #startRedis(id: string, persistenceArgs: readonly string[]): Promise<{ host: string; port: number }> {
    const { addresses } = await this.#redisProcesses.start({
      id,
      name: 'Redis',
      program: REDIS_PROGRAM,
      nodes: 1,
      portsPerNode: 1,
      createSettings({ addresses, directory }) {
        const { host, port } = parseAddress(addresses[0]?.[0] ?? '');
        // Snapshots are disabled, because one could start during any measurement.
        return { args: ['--bind', host, '--port', `${port}`, '--dir', directory, '--save', '', ...persistenceArgs] };
      },
    });
    return parseAddress(addresses[0] ?? '');
  }
}
