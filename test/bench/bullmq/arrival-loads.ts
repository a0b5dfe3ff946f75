/**
 * The loads whose result is the latency from a job's arrival to its handler. Jobs arrive at random times, whether or not
 * earlier jobs have been added. Latency counts from the planned time, so it includes any stall of the producer.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { createDeferred } from '../../../tui/platform/control-flow.js';
import { LatencyHistogram } from '../../../tui/tools/bench/measurement/histogram.js';
import { seededRandom } from '../../simulation/time.js';
import { JOB, JOB_RESULT, type Load, type LoadRun } from './load.js';

const WORKER_CONCURRENCY = 64;
/** An arrival load lasts this many times as long as a throughput load, because a p99 needs many samples. */
const DURATION_FACTOR = 2;

export interface Latency {
  readonly p50_ms: number;
  readonly p99_ms: number;
}

export const ARRIVAL_LOADS: readonly Load<Latency>[] = [200, 2000].map((perSecond) => ({
  title: `Random arrivals, ${perSecond.toLocaleString('en-US')} jobs/s`,
  measure: (run) => measureArrivals(run, perSecond),
}));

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
  const count = Math.ceil((perSecond * run.duration_ms * DURATION_FACTOR) / 1000);
  const plan = planArrivals(count, perSecond, run.seed);
  const queue = await run.openQueue('dropped');
  const latencies = new LatencyHistogram();
  const workerStarted = createDeferred();
  const allHandled = createDeferred();
  queue.startWorker(
    ({ arrivesAt }) => {
      if (arrivesAt === undefined) workerStarted.resolve();
      else latencies.record(performance.now() - arrivesAt);
      if (latencies.count === count) allHandled.resolve();
      return JOB_RESULT;
    },
    { concurrency: WORKER_CONCURRENCY },
  );
  await queue.add(JOB);
  await workerStarted.promise;

  const startedAt = performance.now();
  const additions: Promise<unknown>[] = [];
  for (const offset_ms of plan) {
    const arrivesAt = startedAt + offset_ms;
    // A timer can fire up to a millisecond early.
    while (performance.now() < arrivesAt) await sleep(arrivesAt - performance.now());
    additions.push(queue.add({ ...JOB, arrivesAt }));
  }
  await Promise.all([...additions, allHandled.promise]);
  return { p50_ms: latencies.quantile(0.5), p99_ms: latencies.quantile(0.99) };
}
