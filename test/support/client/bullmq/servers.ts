/** Starts the servers on which tests run BullMQ. */
import type * as BullMQ from 'bullmq';
import { Redis } from 'ioredis';
import { createBullMQBackend } from '../../../../protocol/client/adapters/bullmq.js';
import { parseAddress } from '../../../../protocol/platform/address.js';
import { startTestCluster } from '../../../../tui/testing.js';
import { ServerProcesses } from '../../../../tui/tools/bench/compare/server-processes.js';
import { canRun } from '../../conditional-tests.js';
import type { Backend } from './scenario.js';

export interface Server extends AsyncDisposable {
  /** Clients 0 and 1 share no connection and no state, like two processes. */
  backendFor(library: typeof BullMQ, client?: number): Backend;
}

export const hasRedis = () => canRun('redis-server', '--version');

export async function startConcord(): Promise<Server> {
  const nodes = await startTestCluster({ nodes: 1 });
  const connect = async () => createBullMQBackend(await nodes.connect({ timeout_ms: 30_000, ttl_ms: 60_000 }));
  const [first, second] = await Promise.all([connect(), connect()]);
  return {
    backendFor: (library, client) => ({ library, factory: client ? second : first, connection: {} }),
    [Symbol.asyncDispose]: () => nodes.close(),
  };
}

export async function startRedis(): Promise<Server> {
  const processes = new ServerProcesses();
  const { addresses } = await processes.start({
    id: 'scenarios',
    name: 'Redis',
    program: 'redis-server',
    nodes: 1,
    portsPerNode: 1,
    createSettings({ addresses, directory }) {
      const { host, port } = parseAddress(addresses[0]?.[0] ?? '');
      // Redis ends a blocking call only on its own clock tick, which is 100 ms by default.
      return { args: ['--bind', host, '--port', `${port}`, '--dir', directory, '--save', '', '--hz', '100'] };
    },
  });
  // Each new connection would send BullMQ's scripts again.
  const connect = () => new Redis({ ...parseAddress(addresses[0] ?? ''), maxRetriesPerRequest: null });
  const [first, second] = [connect(), connect()];
  return {
    backendFor: (library, client) => ({
      library,
      factory: library.createRedisBackend,
      connection: client ? second : first,
    }),
    async [Symbol.asyncDispose]() {
      for (const connection of [first, second]) connection.disconnect();
      await processes.stopAndDeleteData();
    },
  };
}
