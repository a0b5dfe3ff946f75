/** Native and BullMQ jobs in an outage. Each job has one attempt, and each queue has a worker in every client. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import type * as BullMQ from 'bullmq';
import type { Cluster, Task } from '../../../../protocol/client/types.js';
import { LONG_TIMEOUT_MS } from '../../workloads/features/context.js';
import { type Activity, ignore, LEAD_MS, type Outage } from './outage.js';

/** What a handler does when its signal is aborted. */
const REACTIONS = ['throws', 'returns', 'ignores'] as const;
/** The jobs that are added in the last milliseconds, so that the outage interrupts their delivery or their ack. */
const LATE_JOBS = 3;
const LATE_MS_MAX = 10;
/** The client's default `timeout_ms`. */
const CALL_TIMEOUT_MS = 5000;

/** Calls `add` for some jobs before the outage, and for the late jobs. Resolves with the results. */
function addJobs<T>(outage: Outage, earlyCount: number, add: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(
    Array.from({ length: earlyCount + LATE_JOBS }, async (_, index) => {
      if (index >= earlyCount) await outage.sleepUntil(outage.startsAt - outage.dice.fraction() * LATE_MS_MAX);
      return await add(index);
    }),
  );
}

export async function startNativeJobs(outage: Outage, clients: readonly Cluster[], limit_ms = 0): Promise<Activity> {
  const { cluster, dice } = outage;
  const name = `native-${limit_ms}`;
  const jobs = [...REACTIONS, ...REACTIONS, ...Array.from({ length: LATE_JOBS }, () => dice.pick(REACTIONS))].map(
    (reaction, index) => ({
      reaction,
      endsAt: index < 2 * REACTIONS.length || dice.happens(0.5) ? outage.drawTime() : 0,
      isRunning: false,
      end: undefined as 'finished' | 'timed out' | undefined,
      situations: [] as string[],
    }),
  );
  const handle = async (index: number, task: Task<number>) => {
    const job = jobs[index];
    if (job === undefined) return;
    outage.ensure(!job.isRunning, `job ${index} of ${name} runs twice at the same time`);
    const signal = job.reaction === 'ignores' ? undefined : task.signal;
    const limitAt = limit_ms > 0 ? outage.now + limit_ms : Number.POSITIVE_INFINITY;
    job.isRunning = true;
    await outage.sleepUntil(job.endsAt, signal);
    job.isRunning = false;
    // The worker's timer starts slightly before the handler.
    if (outage.now >= limitAt - 1) {
      job.end = 'timed out';
      job.situations.push('handler that exceeds its time limit');
    } else if (signal?.aborted) {
      job.situations.push(`handler that ${job.reaction} at the abort of its last attempt`);
      if (outage.now + CALL_TIMEOUT_MS < outage.endsAt) job.situations.push('requeue that outlasts the call timeout');
    } else {
      job.end = 'finished';
      if (outage.isOngoing) job.situations.push('handler that finishes during the outage');
      if (outage.isOngoing && limitAt < outage.endsAt) job.situations.push('ack that arrives after the time limit');
    }
    if (job.reaction === 'throws') signal?.throwIfAborted();
  };
  const queues = clients.map((client) => client.queue<number>(name));
  const queue = dice.pick(queues as [(typeof queues)[number]]);
  await queue.settings({ max_deliver: 1, keep_completed: jobs.length });
  const options = { concurrency: jobs.length, signals: false, onFailure: ignore };
  for (const each of queues) void each.work(handle, { ...options, ...(limit_ms > 0 && { limit_ms }) });
  const added = addJobs(outage, jobs.length - LATE_JOBS, (i) => queue.produce(i, { timeout_ms: LONG_TIMEOUT_MS }));

  return {
    pending: () => jobs.flatMap(({ isRunning }, index) => (isRunning ? [`job ${index} of ${name}`] : [])),
    async check() {
      const receipts = await added;
      for (const [index, { reaction, end, situations }] of jobs.entries()) {
        const stored = await queue.get(receipts[index]?.id ?? 0);
        const actual = `${stored?.state} with ${stored?.failures} failures`;
        const expected = end === 'timed out' ? 'dead with 1 failures' : 'completed with 0 failures';
        const description = `job ${index} of ${name}, whose handler ${reaction} (${situations})`;
        outage.ensure(actual === expected, `${description}, is ${actual} instead of ${expected}`);
        outage.ensure(end !== undefined, `${description}, was never finished`);
        for (const situation of situations) cluster.count(situation);
      }
    },
  };
}

/** Returns a `limit_ms` that ends during the outage or while the clients reconnect. */
export function drawTimeLimit(outage: Outage): number {
  return LEAD_MS + outage.draw(0, outage.recoveredAt - outage.startsAt);
}

/** `libraries` has BullMQ in each client's process. */
export function startBullMQJobs(outage: Outage, libraries: readonly (typeof BullMQ)[], lockDuration: number): Activity {
  const { cluster, dice } = outage;
  const name = `bullmq-${lockDuration}`;
  const runs: number[] = [];
  let runningCount = 0;
  const processor = async ({ data: index }: BullMQ.Job<number>) => {
    runs.push(index);
    runningCount++;
    const hasStartedBefore = outage.now < outage.startsAt;
    if (index < 3 || dice.happens(0.5)) await outage.sleepUntil(outage.drawTime());
    runningCount--;
    if (!hasStartedBefore || outage.now < outage.startsAt) return;
    const lock = lockDuration < outage.duration_ms ? 'shorter' : 'longer';
    cluster.count(`BullMQ job that ends ${outage.isOngoing ? 'during' : 'after'} the outage, with a ${lock} lock`);
  };
  const options = { connection: {}, lockDuration, stalledInterval: dice.pick([1000, 30_000]), concurrency: 6 };
  for (const { Worker } of libraries) new Worker(name, processor, options).on('error', ignore);
  const { Queue } = dice.pick(libraries as [typeof BullMQ]);
  const queue = new Queue(name, { connection: {} }).on('error', ignore);
  // A Queue's call times out in a long outage, and can still take effect.
  const added = addJobs(outage, 3, (index) => queue.add('job', index, { jobId: `job${index}` }).catch(ignore));

  return {
    pending: () => (runningCount > 0 ? [`${runningCount} jobs of ${name}`] : []),
    async check() {
      for (const [index, receipt] of (await added).entries()) {
        const job = await queue.getJob(`job${index}`);
        if (job === undefined && receipt === undefined) continue;
        const runCount = runs.filter((run) => run === index).length;
        const actual = `${await job?.getState()}, ${runCount} runs, ${job?.attemptsMade} attempts, ${job?.stalledCounter} stalls`;
        outage.ensure(actual === 'completed, 1 runs, 1 attempts, 0 stalls', `job ${index} of ${name}: ${actual}`);
      }
    },
  };
}
