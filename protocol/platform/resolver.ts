/**
 * Resolves host names for outgoing connections. Every connection attempt starts a lookup or joins the one that is
 * running for its name. `getaddrinfo` cannot be cancelled and occupies a thread of the pool that disk I/O needs too, so
 * an attempt that times out must not leave a lookup of its own behind.
 *
 * The keepalive thread receives `createResolver` as source text, so the function must use only its arguments.
 */
import type { LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';

export interface ResolverDependencies {
  lookup(host: string, done: (error: NodeJS.ErrnoException | null, addresses: LookupAddress[]) => void): void;
  after(delay_ms: number, task: () => void): { cancel(): void };
  /** Returns a random number from 0 up to, but excluding, 1. */
  random(): number;
}

export interface ResolvingConnectOptions {
  readonly host: string;
  readonly port: number;
  readonly lookup: LookupFunction;
  /** Makes Node.js try all addresses of the host name, and skip any that does not respond. */
  readonly autoSelectFamily: true;
}

export interface Resolver {
  /** `onResolving` gets true when a lookup starts and false when it ends. It is not called for an IP address. */
  destination(
    endpoint: { host: string; port: number },
    onResolving?: (isResolving: boolean) => void,
  ): ResolvingConnectOptions;
  /** Looks up a host name ahead of its first use, unless it was resolved before. */
  prefetch(host: string): void;
}

export function createResolver({ lookup, after, random }: ResolverDependencies): Resolver {
  /** Limits DNS lookups to half of libuv's default thread pool. */
  const CONCURRENT_LOOKUPS_MAX = 2;
  const CACHED_NAMES_MAX = 256;
  /** After this wait for DNS, a connection attempt uses the cached addresses, because an outage can delay DNS too. */
  const FRESH_LOOKUP_WAIT_MS = 250;

  type LookupCallback = Parameters<ResolverDependencies['lookup']>[1];
  const cache = new Map<string, LookupAddress[]>();
  /** The connection attempts that wait for each queued or running lookup. */
  const pending = new Map<string, Set<LookupCallback>>();
  const queue: string[] = [];
  let running = 0;

  function enqueueLookup(host: string): Set<LookupCallback> {
    const existing = pending.get(host);
    if (existing !== undefined) return existing;
    const waiters = new Set<LookupCallback>();
    pending.set(host, waiters);
    queue.push(host);
    return waiters;
  }

  function runNext(): void {
    const host = running < CONCURRENT_LOOKUPS_MAX ? queue.shift() : undefined;
    if (host === undefined) return;
    running++;
    lookup(host, (error, resolved) => {
      running--;
      const waiters = pending.get(host) ?? [];
      pending.delete(host);
      const cached = cache.get(host);
      // Only ENOTFOUND (the name does not exist) invalidates the cached addresses.
      const addresses = error === null ? resolved : error.code === 'ENOTFOUND' ? undefined : cached;
      cache.delete(host);
      if (addresses !== undefined) cache.set(host, addresses);
      if (cache.size > CACHED_NAMES_MAX) cache.delete(cache.keys().next().value ?? '');
      runNext();
      for (const waiter of waiters)
        if (addresses === undefined) waiter(error, []);
        else waiter(null, cached === undefined ? addresses : rotateRandomly(addresses));
    });
  }

  /** Later attempts start at a random address, because an address can accept connections and still be unusable. */
  function rotateRandomly(addresses: LookupAddress[]): LookupAddress[] {
    const first = Math.floor(random() * addresses.length);
    return [...addresses.slice(first), ...addresses.slice(0, first)];
  }

  function resolve(host: string, done: LookupCallback): void {
    const waiters = enqueueLookup(host);
    const cached = cache.get(host);
    const waiter: LookupCallback = (error, addresses) => {
      timer?.cancel();
      waiters.delete(waiter);
      done(error, addresses);
    };
    const timer = cached && after(FRESH_LOOKUP_WAIT_MS, () => waiter(null, rotateRandomly(cached)));
    waiters.add(waiter);
    runNext();
  }

  return {
    destination: (endpoint, onResolving) => ({
      ...endpoint,
      autoSelectFamily: true,
      lookup(host, { all }, callback) {
        onResolving?.(true);
        resolve(host, (error, addresses) => {
          onResolving?.(false);
          const [first] = addresses;
          if (all || first === undefined) callback(error, addresses);
          else callback(null, first.address, first.family);
        });
      },
    }),
    prefetch(host) {
      if (cache.has(host)) return;
      enqueueLookup(host);
      runNext();
    },
  };
}
