/**
 * Resolves host names for outgoing connections. Every connection attempt starts a lookup or joins the one that is
 * running for its name. `getaddrinfo` cannot be cancelled and occupies a thread of the pool that disk I/O needs too, so
 * an attempt that times out must not leave a lookup of its own behind.
 *
 * The deputy thread receives `createResolver` as text, so the function uses nothing but its arguments.
 */
import type { LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';

export interface ResolverWorld {
  lookup(host: string, done: (error: NodeJS.ErrnoException | null, addresses: LookupAddress[]) => void): void;
  after(delay_ms: number, task: () => void): { cancel(): void };
  /** A number from 0 up to, but excluding, 1. */
  random(): number;
}

/** Options for `net.connect` and `tls.connect`. */
export interface Destination {
  readonly host: string;
  readonly port: number;
  readonly lookup: LookupFunction;
  /** Makes Node.js try all addresses of the name, and move on from one that does not respond. */
  readonly autoSelectFamily: true;
}

export interface Resolver {
  /** `onResolving` is called with true when a lookup starts, and with false when it ends. Never for an IP address. */
  destination(place: { host: string; port: number }, onResolving?: (isResolving: boolean) => void): Destination;
  /** Looks a name up ahead of its first use, unless it was resolved before. */
  prefetch(host: string): void;
}

export function createResolver({ lookup, after, random }: ResolverWorld): Resolver {
  /** Concurrent lookups: half of the default thread pool. */
  const RUNNING_MAX = 2;
  /** Names whose last answer is kept. */
  const NAMES_MAX = 256;
  /** After this time, ms, an attempt uses the previous answer: the outage that broke a link can hold up DNS too. */
  const FRESH_MS_MAX = 250;

  type Waiter = Parameters<ResolverWorld['lookup']>[1];
  const answers = new Map<string, LookupAddress[]>();
  /** The attempts that wait for each queued or running lookup. */
  const pending = new Map<string, Set<Waiter>>();
  const queue: string[] = [];
  let running = 0;

  function request(host: string): Set<Waiter> {
    const known = pending.get(host);
    if (known !== undefined) return known;
    const waiters = new Set<Waiter>();
    pending.set(host, waiters);
    queue.push(host);
    return waiters;
  }

  function runNext(): void {
    const host = running < RUNNING_MAX ? queue.shift() : undefined;
    if (host === undefined) return;
    running++;
    lookup(host, (error, found) => {
      running--;
      const waiters = pending.get(host) ?? [];
      pending.delete(host);
      const previous = answers.get(host);
      // Only the answer that the name does not exist invalidates the previous addresses.
      const addresses = error === null ? found : error.code === 'ENOTFOUND' ? undefined : previous;
      answers.delete(host);
      if (addresses !== undefined) answers.set(host, addresses);
      if (answers.size > NAMES_MAX) answers.delete(answers.keys().next().value ?? '');
      runNext();
      for (const waiter of waiters)
        if (addresses === undefined) waiter(error, []);
        else waiter(null, previous === undefined ? addresses : rotated(addresses));
    });
  }

  /** Later attempts start at a random address, because an address can accept connections and still be useless. */
  function rotated(addresses: LookupAddress[]): LookupAddress[] {
    const first = Math.floor(random() * addresses.length);
    return [...addresses.slice(first), ...addresses.slice(0, first)];
  }

  function resolve(host: string, done: Waiter): void {
    const waiters = request(host);
    const previous = answers.get(host);
    const waiter: Waiter = (error, addresses) => {
      timer?.cancel();
      waiters.delete(waiter);
      done(error, addresses);
    };
    const timer = previous && after(FRESH_MS_MAX, () => waiter(null, rotated(previous)));
    waiters.add(waiter);
    runNext();
  }

  return {
    destination: (place, onResolving) => ({
      ...place,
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
      if (answers.has(host)) return;
      request(host);
      runNext();
    },
  };
}
