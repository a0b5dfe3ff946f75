/**
 * Refuses to make one queue of queues that were on different Redis servers. The server is not part of a native name,
 * because a Redis server can have several addresses, and the queues of released applications must keep their names.
 */
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { setNewest } from '../../../util/set-newest.js';
import { describeValue, throwInvalid } from '../key-space.js';

/** Where a queue would be on Redis. */
export interface RedisDatabase {
  /** The addresses of one server. Empty if they are unknown. */
  readonly addresses: readonly string[];
  readonly db: number;
}

const LOCAL_HOST = /^(localhost|0\.0\.0\.0|::1?|::ffff:127\.0\.0\.1)?$/;

/** For each cluster. Beyond this, the queue that was opened least recently is forgotten. */
const BOUND_QUEUES_MAX = 10_000;
/** Each client that the application passes to a factory adds a key. */
const CLUSTER_KEYS_MAX = 1000;
const REGISTRY = Symbol.for('concord.bullmq.redis-databases');

/**
 * By cluster and queue, the database for which the queue was first opened. An entry outlives `close()`, as the jobs do.
 * The preload and the two builds of the backend each have a copy of this module.
 */
const databases: Map<string, Map<string, RedisDatabase>> = Reflect.get(globalThis, REGISTRY) ?? new Map();
Object.defineProperty(globalThis, REGISTRY, { value: databases });

/**
 * Returns the normalized addresses in BullMQ's option `connection`, without credentials. Sentinels and a Redis Cluster
 * have several addresses, and a client that hides its options has none.
 */
export function listRedisAddresses(connection: unknown): string[] {
  const client = Object(connection);
  const options = Object(client.options ?? client._options ?? client);
  const { sentinels, name, keyPrefix } = options;
  const seeds = sentinels ?? client.startupNodes ?? options.rootNodes ?? options.addresses;
  const isHidden = !connection || (options === client && 'duplicate' in client);
  const suffix = `${sentinels ? ` (master ${name})` : ''}${keyPrefix ? ` (keyPrefix ${keyPrefix})` : ''}`;
  const endpoints: unknown[] = Array.isArray(seeds) ? seeds : isHidden ? [] : [options];
  return endpoints.map((endpoint) => formatAddress(endpoint, sentinels ? 26_379 : 6379) + suffix);
}

function formatAddress(endpoint: unknown, defaultPort: number): string {
  const options = typeof endpoint === 'object' ? Object(endpoint) : { url: endpoint };
  const { path, host, port } = { ...options, ...options.socket, ...(options.url && parseUrl(String(options.url))) };
  if (path) return resolve(String(path));
  const name = String(host ?? '')
    .toLowerCase()
    .replace(/^\[|[\].]$/g, '');
  const isLocal = LOCAL_HOST.test(name) || name === hostname().toLowerCase();
  return `${isLocal ? '127.0.0.1' : name}:${Number(port) || defaultPort}`;
}

/** ioredis also accepts a port, a socket path, and a URL without a scheme. */
function parseUrl(text: string): { path?: string; host?: string; port?: string } {
  if (/^\d+$/.test(text)) return { port: text };
  const [, path] = /^(?:unix:\/\/(?:[^/]*@)?)?(\/[^/][^?]*)/.exec(text) ?? [];
  if (path) return { path };
  const url = text.replace(/^(\w+:\/\/|\/\/)?/, 'redis://');
  if (!URL.canParse(url)) return {};
  const { hostname: host, port } = new URL(url);
  return { ...(host && { host }), ...(port && { port }) };
}

/** Validates the option `sameServers`, and normalizes its addresses. @throws ConcordError INVALID */
export function parseSameServers(servers: unknown): string[][] {
  const isAddress = (address: unknown) => typeof address === 'string' && address.trim() !== '';
  const isServer = (server: unknown) => Array.isArray(server) && server.length > 1 && server.every(isAddress);
  if (!Array.isArray(servers) || !servers.every(isServer))
    throwInvalid(
      `\`sameServers\` must list at least two addresses for each Redis server, as in [['redis:6379', '10.0.0.5:6379']], got ${describeValue(servers)}`,
    );
  return (servers as string[][]).map((server) =>
    server.map((text) => {
      const [, address = '', suffix = ''] = /^(.*?)( \((?:master|keyPrefix) .*)?$/s.exec(text.trim()) ?? [];
      return formatAddress(address, suffix.startsWith(' (master') ? 26_379 : 6379) + suffix;
    }),
  );
}

/** Appends the addresses that `sameServers` declares for the same server. */
export function addSameServers(addresses: readonly string[], sameServers: readonly string[][]): string[] {
  const all = new Set(addresses);
  // The loop also visits the addresses that it adds.
  for (const address of all)
    for (const server of sameServers) if (server.includes(address)) for (const other of server) all.add(other);
  return [...all];
}

/** Records that `queue` is opened for `database`. @throws ConcordError INVALID if it was opened for another one */
export function bindQueue(cluster: string, queue: string, database: RedisDatabase): void {
  const queues = databases.get(cluster) ?? new Map<string, RedisDatabase>();
  const first = queues.get(queue);
  if (first === database) return;
  if (first !== undefined && first.db !== database.db)
    throwInvalid(
      `cannot open the queue ${queue} for the Redis database ${database.db}, because this process has opened it for the database ${first.db}, and the workers of each would run the jobs of both: give the queues of one database another \`prefix\``,
    );
  const [known, given] = [first?.addresses[0], database.addresses[0]];
  const isFirst = first === undefined || known === undefined;
  if (!isFirst && given !== undefined && !database.addresses.some((address) => first.addresses.includes(address)))
    throwInvalid(
      `cannot open the queue ${queue} for the Redis server ${given}, because this process has opened it for ${known}, and the workers of each would run the jobs of both: give each server's queues, workers and listeners their own \`prefix\`. If both are one server, pass \`sameServers: [['${known}', '${given}']]\` to createBullMQBackend(), or set CONCORD_BULLMQ_SAME_SERVERS='${known}=${given}' for the preload`,
    );
  setNewest(databases, cluster, queues, CLUSTER_KEYS_MAX);
  setNewest(queues, queue, isFirst ? database : first, BOUND_QUEUES_MAX);
}
