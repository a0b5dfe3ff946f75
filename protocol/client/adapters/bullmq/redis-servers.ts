/**
 * Warns if queues that were on different Redis servers become one queue. The server is not part of a native name,
 * because a Redis server can have several addresses, and the queues of released applications must keep their names.
 */
import { hostname } from 'node:os';
import { resolve } from 'node:path';

const QUEUES_MAX = 10_000;
const LOCAL_HOST = /^(localhost|0\.0\.0\.0|::1?|::ffff:127\.0\.0\.1)?$/;

/** The addresses with which each queue was first opened. Several factories of a process can use one cluster. */
const addressesByQueue = new Map<string, readonly string[]>();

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

/** Records that `queue` was opened with these addresses. Returns a warning if it was first opened with other ones. */
export function findMerge(cluster: string, queue: string, addresses: readonly string[]): string | undefined {
  if (addresses.length === 0) return undefined;
  const key = `${cluster} ${queue}`;
  const first = addressesByQueue.get(key);
  if (first === undefined && addressesByQueue.size < QUEUES_MAX) addressesByQueue.set(key, addresses);
  if (first === undefined || addresses.some((address) => first.includes(address))) return undefined;
  return (
    `the queues of the Redis servers ${first[0]} and ${addresses[0]} are one queue on Concord, ${queue}, so the ` +
    "workers of each run the jobs of both. Give each server's queues, workers and listeners their own `prefix`, or " +
    'use one address if both are the same server.'
  );
}
