/** Starts and stops the servers of the comparison: two Concord clusters and two Redis servers, all on loopback. */
import { parseAddress } from '../../../protocol/platform/address.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { detectServerVersion } from '../../../tui/tools/bench/compare/server-host.js';
import { ServerProcesses } from '../../../tui/tools/bench/compare/server-processes.js';
import { createBullmqSystem } from './bullmq-system.js';
import { createConcordSystem } from './concord-system.js';
import type { BySystem } from './interleaving.js';
import type { JobSystem } from './job-system.js';

const REDIS_PROGRAM = 'redis-server';

/** @throws Error if Redis is not installed */
export async function readRedisVersion(): Promise<string> {
  const version = await detectServerVersion({ versionCommand: [REDIS_PROGRAM, '--version'] });
  if (version !== null) return version;
  throw new Error(
    `BullMQ needs Redis, but \`${REDIS_PROGRAM}\` is not in PATH. ` +
      'Install it with `sudo apt install redis-server` (Debian, Ubuntu) or `brew install redis` (macOS).',
  );
}

export class BenchServers {
  readonly #redisProcesses = new ServerProcesses();
  readonly #clusters: TestCluster[] = [];

  /** `onError` receives the errors that occur outside a call. `stop()` must be called even if the start fails. */
  async start(onError: (error: Error) => void): Promise<BySystem<JobSystem>> {
    const syncEveryWrite = ['--appendonly', 'yes', '--appendfsync', 'always'];
    return {
      threeNodes: await this.#startConcord(3),
      oneNode: await this.#startConcord(1),
      syncedRedis: createBullmqSystem(await this.#startRedis('synced', syncEveryWrite), onError),
      memoryRedis: createBullmqSystem(await this.#startRedis('memory', ['--appendonly', 'no']), onError),
    };
  }

  /** Resolves when every server has exited and its data is deleted. */
  async stop(): Promise<void> {
    await Promise.all([this.#redisProcesses.stopAndDeleteData(), ...this.#clusters.map((cluster) => cluster.close())]);
  }

  async #startConcord(nodes: number): Promise<JobSystem> {
    const cluster = await startTestCluster({ nodes });
    this.#clusters.push(cluster);
    return createConcordSystem(await cluster.connect());
  }

  /** Returns the server's address. */
  async #startRedis(id: string, persistenceArgs: readonly string[]): Promise<string> {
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
    return addresses[0] ?? '';
  }
}
