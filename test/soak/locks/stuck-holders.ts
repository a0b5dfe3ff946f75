/** Soak test `stuck`: holders never release their time-limited locks, and waiters must get those locks on time. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, LockEvent } from '../../../protocol/client/index.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { now } from '../journal.js';
import { formatPercentiles } from '../measurements.js';
import { type CriterionResult, integer } from '../scenario.js';

export const STUCK_HOLDERS_OPTIONS = {
  holders: integer(1000, 'number of holders'),
  hold_ms: integer(2000, 'time limit of each hold'),
};

/**
 * The number of sessions for the holders, and also for the waiters. Several are needed, because a session is notified
 * of at most 500 lost locks at a time.
 */
const SESSION_COUNT = 4;
const WAITERS_PER_LOCK = 2;
const LOCK_WAIT_MS = 60_000;
/** Pass criterion: the maximum delay from the end of a hold to the next grant. */
const GRANT_DELAY_MS_MAX = 1000;
/** How often to check whether all holders have been notified. */
const POLL_INTERVAL_MS = 10;
/** The number of background loops that acquire and release their own locks as fast as possible. */
const BACKGROUND_LOOPS = 16;

export interface StuckHoldersResult {
  readonly holders: number;
  readonly hold_ms: number;
  /**
   * For each lock, a lower bound on how late the waiter got it: the time from the holder's grant to the next grant,
   * minus `hold_ms`.
   */
  readonly grantDelayLowerBounds_ms: readonly number[];
  /**
   * For each lock, an upper bound on how late the waiter got it: the time from the holder's request to the next grant,
   * minus `hold_ms`.
   */
  readonly grantDelayUpperBounds_ms: readonly number[];
  /** The number of holders whose abort signal reported the loss of the lock. */
  readonly abortedHolders: number;
  readonly lossEvents: number;
  /** The number of acquire-release cycles that the background load completed. */
  readonly backgroundCycles: number;
}

/** Acquires `holders` locks for `hold_ms` each, and waits until all their waiters have been granted them. */
export async function runStuckHolders(
  holders: number,
  hold_ms: number,
  notificationTimeout_ms = GRANT_DELAY_MS_MAX,
): Promise<StuckHoldersResult> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak' });
  await cluster.start();
  await cluster.leader('c');
  const holderClients = await connectClients(cluster, 'holder');
  const waiterClients = await connectClients(cluster, 'waiter');
  await using load = new BackgroundLockLoad(await cluster.client({ clientId: 'load' }));
  const lossEvents: LockEvent[] = [];
  for (const client of holderClients) client.onLockNews((event) => lossEvents.push(event));
  let abortedHolders = 0;
  const grantDelayLowerBounds_ms: number[] = [];
  const grantDelayUpperBounds_ms: number[] = [];
  await Promise.all(
    Array.from({ length: holders }, async (_, i) => {
      const name = `stuck-${i}`;
      const requestedAt = now();
      const lock = await clientAt(holderClients, i).lock(name).acquire({ hold_ms, wait_ms: LOCK_WAIT_MS });
      const grantedAt = now();
      if (lock.signal.aborted) abortedHolders++;
      else lock.signal.addEventListener('abort', () => abortedHolders++);
      const nextGrantTimes = await Promise.all(
        Array.from({ length: WAITERS_PER_LOCK }, (_, w) => awaitGrant(clientAt(waiterClients, i + w), name)),
      );
      grantDelayLowerBounds_ms.push(Math.min(...nextGrantTimes) - grantedAt - hold_ms);
      grantDelayUpperBounds_ms.push(Math.min(...nextGrantTimes) - requestedAt - hold_ms);
    }),
  );
  const backgroundCycles = await load.stop();
  const deadline = now() + notificationTimeout_ms;
  while (Math.min(abortedHolders, lossEvents.length) < holders && now() < deadline) await sleep(POLL_INTERVAL_MS);
  return {
    holders,
    hold_ms,
    grantDelayLowerBounds_ms,
    grantDelayUpperBounds_ms,
    abortedHolders,
    lossEvents: lossEvents.length,
    backgroundCycles,
  };
}

/** Waits for the lock and then releases it. Resolves with the time of the grant. */
async function awaitGrant(client: Cluster, name: string): Promise<number> {
  const lock = await client.lock(name).acquire({ wait_ms: LOCK_WAIT_MS });
  const grantedAt = now();
  await lock.release();
  return grantedAt;
}

/** Acquires and releases uncontended locks until it is stopped. */
class BackgroundLockLoad implements AsyncDisposable {
  #completedCycles = 0;
  #isStopped = false;
  readonly #loops: readonly Promise<void>[];

  constructor(client: Cluster) {
    this.#loops = Array.from({ length: BACKGROUND_LOOPS }, (_, i) => this.#runLoop(client, `load-${i}`));
  }

  async stop(): Promise<number> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
    return this.#completedCycles;
  }

  /** After a failure, closing the client would reject the loops' calls, which would hide that failure. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  async #runLoop(client: Cluster, name: string): Promise<void> {
    while (!this.#isStopped) {
      await client.withLock(name, () => {});
      this.#completedCycles++;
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

export function evaluateStuckHolders(run: StuckHoldersResult): CriterionResult[] {
  const { holders, grantDelayLowerBounds_ms, grantDelayUpperBounds_ms, abortedHolders } = run;
  return [
    {
      criterion: `a waiter gets each of ${holders} locks within ${GRANT_DELAY_MS_MAX} ms after its hold of ${run.hold_ms} ms`,
      observed: `at least ${formatPercentiles(grantDelayLowerBounds_ms)}; at most ${formatPercentiles(grantDelayUpperBounds_ms)}; ${run.backgroundCycles} background cycles`,
      passed: grantDelayLowerBounds_ms.every((ms) => ms <= GRANT_DELAY_MS_MAX),
    },
    {
      criterion: 'each holder is notified of its loss',
      observed: `${abortedHolders} by signal, ${run.lossEvents} by event`,
      passed: abortedHolders === holders,
    },
  ];
}
