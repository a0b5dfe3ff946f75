/** A real Redis and a real node for the tests of moves, and BullMQ's objects on both. */
import * as bullmq from 'bullmq';
import type { Redis } from 'ioredis';
import { createBullMQBackend } from '../../protocol/client/adapters/bullmq.js';
import { getOrInsert } from '../../protocol/util/maps.js';
import { connectRedis } from '../../tui/bullmq-move/redis-connection.js';
import { startTestCluster } from '../../tui/testing.js';
import { projectRoot } from '../mutations/project-files.js';
import { startRedis } from '../support/client/bullmq/servers.js';
import type { System } from './copier.js';

export type Servers = Awaited<ReturnType<typeof startServers>>;

export async function startServers() {
  const [nodes, server] = await Promise.all([startTestCluster({ nodes: 1 }), startRedis()]);
  const cluster = await nodes.connect({ timeout_ms: 60_000, ttl_ms: 60_000 });
  const connection = (server.backendFor(bullmq).connection as Redis).setMaxListeners(0);
  const url = `redis://${connection.options.host}:${connection.options.port}`;
  const redis = await connectRedis(url, projectRoot());
  return {
    ...{ nodes, cluster, connection, url, redis },
    async [Symbol.asyncDispose]() {
      redis.close();
      await Promise.all([nodes.close(), server[Symbol.asyncDispose]()]);
    },
  };
}

/** The queues of one prefix. */
export class Queues {
  readonly prefix: string;
  readonly #servers: Servers;
  readonly #opened = new Map<string, { close(): Promise<void> }>();

  constructor(servers: Servers, prefix: string) {
    this.#servers = servers;
    this.prefix = prefix;
  }

  on(system: System, name = 'a'): bullmq.Queue {
    return this.#open(system, `queue ${name}`, (...args) => new bullmq.Queue(name, ...args));
  }

  flowsOn(system: System): bullmq.FlowProducer {
    return this.#open(system, 'flows', (...args) => new bullmq.FlowProducer(...args));
  }

  /** Starts the next job, with the token `token`. */
  fetch(system: System, name = 'a'): Promise<bullmq.Job | undefined> {
    const worker = this.#open(system, `worker ${name}`, (...args) => new bullmq.Worker(name, null, ...args));
    return worker.getNextJob('token', { block: false });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(Array.from(this.#opened.values(), (object) => object.close()));
  }

  #open<T extends { close(): Promise<void> }>(
    system: System,
    key: string,
    create: (options: { prefix: string; connection: Redis }, factory: typeof bullmq.createRedisBackend) => T,
  ): T {
    const { cluster, connection } = this.#servers;
    return getOrInsert(this.#opened, `${system} ${key}`, () => {
      const factory = system === 'redis' ? bullmq.createRedisBackend : createBullMQBackend(cluster);
      return create({ prefix: this.prefix, connection }, factory as typeof bullmq.createRedisBackend);
    }) as T;
  }
}
