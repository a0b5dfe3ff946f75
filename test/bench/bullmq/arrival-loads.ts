/**
 * The loads whose result is a latency: from a job's arrival to its handler, or from a call to its response. Jobs and
 * calls arrive at random times, whether or not earlier ones have ended. Latency counts from the planned time, so it
 * includes any stall of the producer.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { LatencyHistogram } from '../../../tui/tools/bench/measurement/histogram.js';
import { seededRandom } from '../../simulation/environment/time.js';
import { JOB, JOB_RESULT, type Load, type LoadRun } from './load.js';

const WORKER_CONCURRENCY = 64;
/** An arrival load lasts this many times as long as a throughput load, because a p99 needs many samples. */
const DURATION_FACTOR = 2;
const CALLS_PER_SECOND = 300;

export interface Latency {
  readonly p50_ms: number;
  readonly p99_ms: number;
}

export const ARRIVAL_LOADS: readonly Load<Latency>[] = [200, 2000].map((perSecond) => ({
  title: `Random arrivals, ${perSecond.toLocaleString('en-US')} jobs/s`,
  measure: (run) => measureArrivals(run, perSecond),
}));

export const CALL_LOADS: readonly Load<Latency>[] = [
  { title: `Adds, ${CALLS_PER_SECOND} calls/s`, measure: (run) => measureCalls(run, false) },
  { title: `Adds and reads in turn, ${CALLS_PER_SECOND} calls/s`, measure: (run) => measureCalls(run, true) },
];

/** Returns the times of `count` arrivals of a Poisson process, in milliseconds from its start. */
export function planArrivals(count: number, perSecond: number, seed: number): number[] {
  const random = seededRandom(seed);
  let time = 0;
  return Array.from({ length: count }, () => {
    time -= (Math.log(1 - random.uint32() / 2 ** 32) * 1000) / perSecond;
    return time;
  });
}

async function measureArrivals(run: LoadRun, perSecond: number): Promise<Latency> {
  const plan = planRun(run, perSecond);
  const queue = await run.openQueue('dropped');
  const latencies = new LatencyHistogram();
  const workerStarted = Promise.withResolvers<void>();
  const allHandled = Promise.withResolvers<void>();
  queue.startWorker(
    ({ arrivesAt }) => {
      if (arrivesAt === undefined) workerStarted.resolve();
      else latencies.record(performance.now() - arrivesAt);
      if (latencies.count === plan.length) allHandled.resolve();
      return JOB_RESULT;
    },
    { concurrency: WORKER_CONCURRENCY },
  );
  await queue.add(JOB);
  await workerStarted.promise;

  await Promise.all([callAtArrivals(plan, (arrivesAt) => queue.add({ ...JOB, arrivesAt })), allHandled.promise]);
  return summarize(latencies);
}

async function measureCalls(run: LoadRun, hasReads: boolean): Promise<Latency> {
  const queue = await run.openQueue('dropped');
  const read = await queue.addForReading(JOB);
  const latencies = new LatencyHistogram();
  let callCount = 0;
  await callAtArrivals(planRun(run, CALLS_PER_SECOND), async (arrivesAt) => {
    await (hasReads && callCount++ % 2 === 1 ? read() : queue.add(JOB));
    latencies.record(performance.now() - arrivesAt);
  });
  return summarize(latencies);
}

/** Starts `call` at each time of `plan`, and passes it that time. Resolves when all calls have ended. */
export async function callAtArrivals(
  plan: readonly number[],
  call: (arrivesAt: number) => Promise<unknown>,
): Promise<void> {
  const startedAt = performance.now();
  const calls: Promise<unknown>[] = [];
  for (const offset_ms of plan) {
    const arrivesAt = startedAt + offset_ms;
    // A timer can fire up to a millisecond early.
    for (let now = performance.now(); now < arrivesAt; now = performance.now()) await sleep(arrivesAt - now);
    calls.push(call(arrivesAt));
  }
  await Promise.all(calls);
}

function planRun({ duration_ms, seed }: LoadRun, perSecond: number): number[] {
  return planArrivals(Math.ceil((perSecond * duration_ms * DURATION_FACTOR) / 1000), perSecond, seed);
}

function summarize(latencies: LatencyHistogram): Latency {
  return { p50_ms: latencies.quantile(0.5), p99_ms: latencies.quantile(0.99) };
}
