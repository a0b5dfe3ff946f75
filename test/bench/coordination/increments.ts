/** Measures the rate at which concurrent callers in one client increment one key. */
import { setImmediate as nextCallback } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { connect } from '../../../protocol/client/index.js';
import { parseAddress } from '../../../protocol/platform/address.js';

export const CALLERS = 64;

export interface CounterClient {
  increment(key: string): Promise<number>;
  read(key: string): Promise<unknown>;
  close(): Promise<unknown>;
}

export async function connectConcordCounter(
  nodes: readonly string[],
  durability: 'memory' | 'quorum',
): Promise<CounterClient> {
  const cluster = await connect({ nodes });
  const cache = cluster.cache();
  return {
    increment: (key) => cache.increment(key, 1, { durability }),
    read: (key) => cache.get(key),
    close: () => cluster.close(),
  };
}

export function connectRedisCounter(address: string, enableAutoPipelining: boolean): CounterClient {
  const redis = new Redis({ ...parseAddress(address), enableAutoPipelining, retryStrategy: () => null });
  // Without retries, a lost connection rejects the calls in flight, which ends the benchmark.
  redis.on('error', () => {});
  return { increment: (key) => redis.incr(key), read: (key) => redis.get(key), close: () => redis.quit() };
}

/** Returns the increments per second of a new key. @throws Error if an increment was lost or applied twice */
export async function measureIncrements(client: CounterClient, key: string, duration_ms: number): Promise<number> {
  // The first call is not measured, because it waits for the connection.
  let sum = await client.increment(key);
  let count = 1;
  const startedAt = performance.now();
  const repeat = async () => {
    do {
      // Each caller starts its call in an event-loop callback of its own, as the requests of an HTTP server do.
      await nextCallback();
      const value = await client.increment(key);
      sum += value;
      count++;
    } while (performance.now() - startedAt < duration_ms);
  };
  await Promise.all(Array.from({ length: CALLERS }, repeat));
  const perSecond = ((count - 1) * 1000) / (performance.now() - startedAt);

  const stored = Number(await client.read(key));
  if (stored !== count) throw new Error(`key ${key} has the value ${stored} after ${count} increments`);
  if (sum !== (count * (count + 1)) / 2)
    throw new Error(`the increments of key ${key} did not return each number from 1 to ${count} once`);
  return perSecond;
}
