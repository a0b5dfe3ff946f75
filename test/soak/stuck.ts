/** `stuck`: holders that never release, each for a bounded time; others wait for their locks, and get them in time. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, LockNews } from '../../protocol/client/index.js';
import { TestCluster } from '../integration/cluster.js';
import { formatPercentiles } from './figures.js';
import { now } from './journal.js';

/** Sessions of the holders, and of those who wait. One is told of 500 losses at a time. */
const SESSION_COUNT = 4;
/** Waiters for each lock. */
const WAITERS_PER_LOCK = 2;
const WAIT_MS = 60_000;
/** Later than the end of a hold by at most this, ms. */
export const GRANT_DELAY_MS_MAX = 1000;
/** Until the holders have been told, it is looked this often, ms. */
const POLL_INTERVAL_MS = 10;
/** Others that acquire and release locks of their own meanwhile, as fast as it goes. */
const BACKGROUND_LOOPS = 16;

/** What it came to. Times in ms. */
export interface StuckHoldersResult {
  readonly holders: number;
  readonly hold_ms: number;
  /** For each lock: from when its holder heard of the grant to when the next one did, less the time for which it was to be held. */
  readonly late_ms: readonly number[];
  /** The same from when the holder asked for it: what is true lies between both. */
  readonly lateSinceRequest_ms: readonly number[];
  /** Holders that were told of their loss, by their signal and by news. */
  readonly aborted: number;
  readonly lossEvents: number;
  /** Cycles of the load. */
  readonly cycles: number;
}

/** Holds `holders` locks for `hold_ms` each, and waits until others have had them. */
export async function runStuckHolders(holders: number, hold_ms: number): Promise<StuckHoldersResult> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak' });
  await cluster.start();
  await cluster.leader('c');
  const holderClients = await connectClients(cluster, 'holder');
  const waiterClients = await connectClients(cluster, 'waiter');
  const load = new BackgroundLockLoad(await cluster.client({ clientId: 'load' }));
  const lossEvents: LockNews[] = [];
  for (const client of holderClients) client.onLockNews((event) => lossEvents.push(event));
  let aborted = 0;
  const late_ms: number[] = [];
  const lateSinceRequest_ms: number[] = [];
  await Promise.all(
    Array.from({ length: holders }, async (_, i) => {
      const name = `stuck-${i}`;
      const requestedAt = now();
      const lock = await clientAt(holderClients, i).lock(name).acquire({ hold_ms, wait_ms: WAIT_MS });
      const grantedAt = now();
      lock.signal.addEventListener('abort', () => aborted++);
      const nextGrantTimes = await Promise.all(
        Array.from({ length: WAITERS_PER_LOCK }, (_, w) => awaitGrant(clientAt(waiterClients, i + w), name)),
      );
      late_ms.push(Math.min(...nextGrantTimes) - grantedAt - hold_ms);
      lateSinceRequest_ms.push(Math.min(...nextGrantTimes) - requestedAt - hold_ms);
    }),
  );
  const cycles = await load.stop();
  const deadline = now() + GRANT_DELAY_MS_MAX;
  while (Math.min(aborted, lossEvents.length) < holders && now() < deadline) await sleep(POLL_INTERVAL_MS);
  return { holders, hold_ms, late_ms, lateSinceRequest_ms, aborted, lossEvents: lossEvents.length, cycles };
}

/** Waits for the lock and releases it. Resolves with the time of the grant. */
async function awaitGrant(client: Cluster, name: string): Promise<number> {
  const lock = await client.lock(name).acquire({ wait_ms: WAIT_MS });
  const grantedAt = now();
  await lock.release();
  return grantedAt;
}

/** Acquires and releases locks that nobody else wants. */
class BackgroundLockLoad {
  #cycles = 0;
  #isStopped = false;
  readonly #workers: readonly Promise<void>[];

  constructor(client: Cluster) {
    this.#workers = Array.from({ length: BACKGROUND_LOOPS }, (_, i) => this.#runLoop(client, `load-${i}`));
  }

  async stop(): Promise<number> {
    this.#isStopped = true;
    await Promise.all(this.#workers);
    return this.#cycles;
  }

  async #runLoop(client: Cluster, name: string): Promise<void> {
    while (!this.#isStopped) {
      await client.withLock(name, () => {});
      this.#cycles++;
    }
  }
}

function connectClients(cluster: TestCluster, name: string): Promise<Cluster[]> {
  return Promise.all(Array.from({ length: SESSION_COUNT }, (_, i) => cluster.client({ clientId: `${name}${i + 1}` })));
}

function clientAt(clients: readonly Cluster[], i: number): Cluster {
  const [client] = clients.slice(i % clients.length);
  if (client === undefined) throw new RangeError('there are no clients');
  return client;
}

/** What it came to, in some lines. */
export function formatStuckHoldersResult({
  holders,
  hold_ms,
  late_ms,
  lateSinceRequest_ms,
  aborted,
  lossEvents,
  cycles,
}: StuckHoldersResult): string {
  const lateCount = late_ms.filter((ms) => ms > GRANT_DELAY_MS_MAX).length;
  return [
    `${holders} holders for ${hold_ms} ms each, ${WAITERS_PER_LOCK} waiters per lock, ${cycles} background cycles`,
    `delay after grant + hold: ${formatPercentiles(late_ms)}; more than ${GRANT_DELAY_MS_MAX} ms: ${lateCount}`,
    `delay after request + hold: ${formatPercentiles(lateSinceRequest_ms)}`,
    `notified of their loss: ${aborted} by signal, ${lossEvents} by event`,
    lateCount === 0 && aborted === holders ? 'ok' : 'FAILED',
  ].join('\n');
}
