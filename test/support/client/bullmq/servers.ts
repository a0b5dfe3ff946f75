/** Starts the servers on which tests run BullMQ. */
import type * as BullMQ from 'bullmq';
import { Redis } from 'ioredis';
import { createBullMQBackend } from '../../../../protocol/client/adapters/bullmq.js';
import { startTestCluster } from '../../../../tui/testing.js';
import { canRun } from '../../conditional-tests.js';
import { REDIS_PROGRAM, startRedis as startRedisServer } from '../../processes/redis.js';
import { ServerProcesses } from '../../processes/server-processes.js';
import type { Backend } from './scenario.js';

export interface Server extends AsyncDisposable {
  /** Clients 0 and 1 share no connection and no state, like two processes. */
  backendFor(library: typeof BullMQ, client?: number): Backend;
}

export const hasRedis = () => canRun(REDIS_PROGRAM, '--version');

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
  // Redis ends a blocking call only on its own clock tick, which is 100 ms by default.
  const { address } = await startRedisServer(processes, 'scenarios', ['--hz', '100']);
  // Each new connection would send BullMQ's scripts again.
  const connect = () => new Redis({ ...address, maxRetriesPerRequest: null });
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
