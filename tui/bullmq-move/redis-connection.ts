/** Connects to Redis with the application's own libraries. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Redis } from 'ioredis';
import { pollUntil, tryOr, withTimeout } from '../platform/control-flow.js';
import { ImportError } from './import-error.js';
import type { RedisServer } from './redis-queues.js';

const TIMEOUT_MS = 60_000;
const RECONNECT_MS = { total: 10_000, interval: 250 };

/** @throws ConcordError USAGE, which does not repeat the URL, because it can have a password */
export function parseRedisUrl(text: string, defaultPassword = '') {
  const options = tryOr(() => {
    const { protocol, hostname, port, pathname, username, password, search, hash } = new URL(text);
    if (!/^rediss?:$/.test(protocol) || !hostname || !/^\/?\d*$/.test(pathname) || search || hash) return undefined;
    const host = hostname.replace(/^\[|\]$/g, '');
    return {
      host,
      port: Number(port || 6379),
      db: Number(pathname.slice(1)),
      username: decodeURIComponent(username),
      password: decodeURIComponent(password) || defaultPassword,
      ...(protocol === 'rediss:' && { tls: /^[\d.]+$|:/.test(host) ? {} : { servername: host } }),
    };
  }, undefined);
  if (options !== undefined) return options;
  throw new ImportError(
    'USAGE',
    'the URL must be redis[s]://[user:password@]host[:port][/db]',
    'Put a password with special characters into REDIS_PASSWORD.',
  );
}

function resolveLibrary(name: string, from: string): string {
  const path = tryOr(() => createRequire(from).resolve(name), undefined);
  if (path !== undefined) return path;
  throw new ImportError(
    'USAGE',
    `cannot find the package ${name}`,
    `Run the command in the application's directory, or run \`npm install ${name}\` here.`,
  );
}

export async function connectRedis(url: string, directory: string): Promise<RedisServer & { close(): void }> {
  const { db, ...options } = parseRedisUrl(url, process.env['REDIS_PASSWORD']);
  const bullmq = resolveLibrary('bullmq', join(directory, 'package.json'));
  const load = createRequire(bullmq);
  const { Job, Queue, createRedisBackend, optsEncodeMap } = load(bullmq);
  const Client = load(resolveLibrary('ioredis', bullmq));
  const redis: Redis = new Client({ ...options, lazyConnect: true, retryStrategy: null, commandTimeout: TIMEOUT_MS });
  // Each open Queue listens on the connection.
  redis.setMaxListeners(0);
  // A failed call reports only that the connection is closed.
  let cause: Error | undefined;
  redis.on('error', (error) => {
    cause ??= error;
  });
  const close = () => void (redis.status === 'end' || redis.disconnect());
  const fail = (error: Error, hint = 'Check that Redis is running, and repeat the command.'): never => {
    const { message } = cause ?? error;
    const reason = options.password ? message.replaceAll(options.password, '***') : message;
    throw new ImportError('INVALID', `cannot use Redis at ${options.host}:${options.port} (${reason})`, hint);
  };
  async function connect(): Promise<void> {
    cause = undefined;
    await redis.connect();
    // With its option `db`, ioredis would stay in database 0 if the number is invalid.
    if (db > 0) await redis.select(db);
  }
  await connect().catch((error: Error) => {
    close();
    fail(error, 'Check the URL and REDIS_PASSWORD, and repeat the command.');
  });
  const isConnected = () =>
    (redis.status === 'end' ? connect() : withTimeout(redis.ping(), RECONNECT_MS.interval, () => 'PONG')).then(
      () => true,
      () => false,
    );
  return {
    db,
    close,
    reconnect: () => pollUntil(isConnected, RECONNECT_MS.total, RECONNECT_MS.interval),
    call: (command, ...args) =>
      redis.call(command, args.flat()).catch((error: Error) => {
        const hasWrongType = command !== 'eval' && error.message.startsWith('WRONGTYPE');
        fail(error, hasWrongType ? `BullMQ cannot use the key ${args[0]} either: delete or rename it.` : undefined);
      }) as Promise<never>,
    async withQueue(prefix, name, use) {
      // The preload can be in NODE_OPTIONS, so the default backend can be Concord.
      const queue = new Queue(name, { prefix, connection: redis, skipMetasUpdate: true }, createRedisBackend);
      queue.on('error', () => {});
      await use(queue).catch(fail);
      await queue.close();
    },
    decodeOptions: (json) => Job.optsFromJSON(json),
    encodedNames: createRedisBackend && optsEncodeMap,
  };
}
