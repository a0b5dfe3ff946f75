/**
 * Soak test `scale`: measures the cost of many held locks and many waiters on one lock, and the effect on other
 * clients.
 */
import type { Cluster, Lock, NodeState } from '../../protocol/client/index.js';
import { TestCluster } from '../support/processes/cluster.js';
import { until } from '../support/until.js';
import { now } from './journal.js';
import { formatSeconds, MIB, percentile, runConcurrently } from './measurements.js';

/**
 * Locks that each session holds. `WAITERS_PER_SESSION` is lower, because a session can have at most 1,024 commands in
 * flight.
 */
const LOCKS_PER_SESSION = 25_000;
const WAITERS_PER_SESSION = 800;
/** Commands in flight per session while the locks are acquired and released. */
const COMMANDS_IN_FLIGHT = 128;
/** The number of acquire-release cycles in one latency measurement. */
const LATENCY_SAMPLE_COUNT = 500;
const LOCK_WAIT_MS = 600_000;
const CALL_TIMEOUT_MS = 60_000;
const SESSION_TTL_MS = 30_000;
const CONTENDED_LOCK = 'crowd';

/** Runs the soak test and reports each measurement. */
export async function runLockScale(locks: number, waiters: number, report: (line: string) => void): Promise<void> {
  // Use the production default for the segment size.
  const flags = ['--segment-bytes', `${16 * MIB}`];
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', flags });
  await cluster.start();
  await cluster.leader('c');
  const options = { ttl_ms: SESSION_TTL_MS, timeout_ms: CALL_TIMEOUT_MS };
  const connectClients = (name: string, count: number) =>
    Promise.all(Array.from({ length: count }, (_, i) => cluster.client({ ...options, clientId: `${name}${i + 1}` })));
  const probeClient = await cluster.client({ ...options, clientId: 'other' });
  const formatMemory = () => {
    const all = [...cluster.nodes.values()].map((node) => `${node.id} ${(node.memory_bytes / MIB).toFixed(0)}`);
    return `RssAnon MiB: ${all.join(' ')}`;
  };

  report(`no locks: ${formatMemory()}; acquire + release: ${await measureLatency(probeClient)}`);

  const holders = await connectClients('holder', Math.ceil(locks / LOCKS_PER_SESSION));
  const held: Lock[][] = holders.map(() => []);
  const acquireTiming = await timeByQuarters(locks, async (onDone) => {
    await Promise.all(
      holders.map((client, h) =>
        runConcurrently(Math.min(LOCKS_PER_SESSION, locks - h * LOCKS_PER_SESSION), COMMANDS_IN_FLIGHT, async (i) => {
          held[h]?.push(await client.lock(`lock-${h}-${i}`).acquire({ wait_ms: 0 }));
          onDone();
        }),
      ),
    );
  });
  report(`${locks} locks acquired by ${holders.length} sessions: ${acquireTiming}`);
  report(`with the locks held: ${formatMemory()}; acquire + release: ${await measureLatency(probeClient)}`);

  const waiterClients = await connectClients('waiter', Math.ceil(waiters / WAITERS_PER_SESSION));
  const firstHold = await probeClient.lock(CONTENDED_LOCK).acquire();
  const grants = new GrantRecorder(waiters);
  const startedAt = now();
  const all = waiterClients.map((client, c) =>
    Array.from({ length: Math.min(WAITERS_PER_SESSION, waiters - c * WAITERS_PER_SESSION) }, async () => {
      const lock = await client.lock(CONTENDED_LOCK).acquire({ wait_ms: LOCK_WAIT_MS });
      grants.recordGrant(lock.token);
      await lock.release();
    }),
  );
  const allReleased = Promise.all(all.flat());
  const countWaiters = async () =>
    Number(((await probeClient.read('lock.find', [CONTENDED_LOCK])).value as readonly unknown[])[5]);
  await until(`${waiters} waiters are queued`, async () => (await countWaiters()) === waiters);
  report(`${waiters} waiters of ${waiterClients.length} sessions queued after ${formatSeconds(now() - startedAt)}`);
  report(`with the waiters queued: ${formatMemory()}; acquire + release: ${await measureLatency(probeClient)}`);

  const leader = await cluster.leader('c');
  const killedAt = now();
  await cluster.kill(leader);
  await acquireAndRelease(probeClient);
  report(`leader killed: the next acquire + release completed after ${formatSeconds(now() - killedAt)}`);
  report(`${await countWaiters()} waiters; the lock is ${firstHold.state}, token ${firstHold.token}`);
  report(`acquire + release with two nodes: ${await measureLatency(probeClient)}`);
  const restartedAt = now();
  await cluster.start(leader);
  const listening_ms = now() - restartedAt;
  await until(`${leader} has caught up`, async () => {
    const [own, leaderReplica] = await Promise.all([
      cluster.replica('c', leader).catch(() => null),
      cluster.replica('c', await cluster.leader('c')),
    ]);
    return own !== null && own.applied >= leaderReplica.commit;
  });
  const { bytes } = (await probeClient.admin('status', {}, { node: leader })).value as NodeState;
  report(
    `restart of ${leader} with ${(bytes.log / MIB).toFixed(0)} MiB of log: listening after ${formatSeconds(listening_ms)}, caught up after ${formatSeconds(now() - restartedAt)}; ${formatMemory()}`,
  );

  grants.startTiming();
  await firstHold.release();
  await allReleased;
  report(
    `all ${waiters} waiters were granted the lock; tokens increased: ${grants.isInTokenOrder ? 'yes' : 'NO'}; ${grants.formatTiming()}`,
  );
  const releaseTiming = await timeByQuarters(locks, async (onDone) => {
    await Promise.all(
      held.map((own) =>
        runConcurrently(own.length, COMMANDS_IN_FLIGHT, async (i) => {
          await own[i]?.release();
          onDone();
        }),
      ),
    );
  });
  report(`${locks} locks released: ${releaseTiming}`);
  const remaining = (await probeClient.read('lock.list', ['*', 0, 1])).value as readonly unknown[];
  report(`${remaining.length} locks left; ${formatMemory()}; acquire + release: ${await measureLatency(probeClient)}`);
}

/** Records when each waiter was granted the lock, and whether the fencing tokens increased. */
class GrantRecorder {
  isInTokenOrder = true;
  readonly #expectedCount: number;
  readonly #grantTimes: number[] = [];
  #lastToken = 0;
  #startedAt = 0;

  constructor(expectedCount: number) {
    this.#expectedCount = expectedCount;
  }

  startTiming(): void {
    this.#startedAt = now();
  }

  recordGrant(token: number): void {
    if (token <= this.#lastToken) this.isInTokenOrder = false;
    this.#lastToken = token;
    this.#grantTimes.push(now());
  }

  formatTiming(): string {
    return formatQuarterDurations(this.#startedAt, this.#grantTimes, this.#expectedCount);
  }
}

/**
 * Times `run`, which must call `onDone` once for each of `count` items. Returns the duration of each quarter as text.
 */
async function timeByQuarters(count: number, run: (onDone: () => void) => Promise<void>): Promise<string> {
  const times: number[] = [];
  const startedAt = now();
  await run(() => times.push(now()));
  return formatQuarterDurations(startedAt, times, count);
}

function formatQuarterDurations(startedAt: number, times: readonly number[], count: number): string {
  const boundaries = [0, 1, 2, 3, 4].map((quarter) =>
    quarter === 0 ? startedAt : (times[Math.ceil((count * quarter) / 4) - 1] ?? Number.NaN),
  );
  const parts = boundaries.slice(1).map((boundary, i) => formatSeconds(boundary - (boundaries[i] ?? startedAt)));
  return `${formatSeconds((boundaries.at(-1) ?? startedAt) - startedAt)} (by quarter: ${parts.join(', ')})`;
}

/** Measures the latency of sequential acquire-release cycles on an uncontended lock. */
async function measureLatency(client: Cluster): Promise<string> {
  const times: number[] = [];
  for (let i = 0; i < LATENCY_SAMPLE_COUNT; i++) {
    const startedAt = now();
    await acquireAndRelease(client);
    times.push(now() - startedAt);
  }
  return `p50 ${percentile(times, 50).toFixed(1)} p99 ${percentile(times, 99).toFixed(1)} ms`;
}

async function acquireAndRelease(client: Cluster): Promise<void> {
  const lock = await client.lock('uncontended').acquire();
  await lock.release();
}
