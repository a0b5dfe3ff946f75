/** Stops all nodes under locks, an election, native jobs and BullMQ jobs, and checks that the outage costs no work. */
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { startCluster } from '../scenario-helpers.js';
import { drawTimeLimit, startBullMQJobs, startNativeJobs } from './job-activities.js';
import { HOLDER_KINDS, startElection, startHolder } from './lock-activities.js';
import { type Activity, Outage } from './outage.js';

/** Longer than the last activity needs after the recovery: the expiry of a session, and a reconnection. */
const FINISH_MS_MAX = 60_000;
/** Time for the last acks and redeliveries. */
const SETTLE_MS = 2000;

async function startActivities(outage: Outage) {
  const { cluster, dice } = outage;
  const workers = await Promise.all([outage.connect('a'), outage.connect('b')]);
  const libraries = workers.map((client) => loadBullMQ(cluster, client));
  const activities: Activity[] = [
    await startNativeJobs(outage, workers),
    await startNativeJobs(outage, workers, drawTimeLimit(outage)),
    startBullMQJobs(outage, libraries, dice.pick([2000, 4000, 30_000])),
    startBullMQJobs(outage, libraries, 300_000),
    startElection(outage, workers),
  ];
  for (const kind of HOLDER_KINDS)
    activities.push(startHolder(outage, kind, await outage.connect(kind), dice.pick(workers)));
  return { workers, activities };
}

/** Returns how often the seed has reached each situation. @throws InvariantViolation */
export async function runOutageSeed(seed: number): Promise<ReadonlyMap<string, number>> {
  const cluster = await startCluster({}, seed);
  const outage = new Outage(cluster);
  outage.schedule();
  try {
    const { workers, activities } = await cluster.result(startActivities(outage));
    await cluster.advance(outage.startsAt - outage.now);
    const sessions = workers.map(({ session }) => session.id).join();
    await cluster.advance(outage.recoveredAt - outage.now);
    const pending = () => activities.flatMap((activity) => activity.pending());
    await cluster.until(
      () => pending().length === 0,
      FINISH_MS_MAX,
      () => `these have ended (${outage}): ${pending().join(', ')}`,
    );
    await cluster.advance(SETTLE_MS);
    outage.ensure(workers.map(({ session }) => session.id).join() === sessions, "a worker's session has expired");
    await cluster.result(Promise.all(activities.map((activity) => activity.check())));
  } finally {
    cluster.closeWorkers();
  }
  if (outage.violations.length > 0)
    throw new InvariantViolation([`Outage of seed ${seed} (${outage}):`, ...outage.violations].join('\n  '));
  return cluster.faultCounts;
}

/** The situations that `runOutageSeed` counts. */
export const SITUATIONS = [
  'withLock() that succeeds, whose function ends during the outage',
  'withLock() that succeeds, whose function ends after the outage',
  'withLock() that fails because it read its signal',
  'withLock() that fails because its lock was expired',
  'withLock() that fails because its lock was revoked',
  'leader after a lost leadership',
  'handler that throws at the abort of its last attempt',
  'handler that returns at the abort of its last attempt',
  'handler that finishes during the outage',
  'handler that exceeds its time limit',
  'requeue that outlasts the call timeout',
  'ack that arrives after the time limit',
  'BullMQ job that ends during the outage, with a shorter lock',
  'BullMQ job that ends during the outage, with a longer lock',
  'BullMQ job that ends after the outage, with a shorter lock',
  'BullMQ job that ends after the outage, with a longer lock',
];
