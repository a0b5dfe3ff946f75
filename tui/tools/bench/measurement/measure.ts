/** Measures a workload at one depth (calls in flight). If the queues fill up, it drains them and continues. */
import type { Cluster } from '../../../../protocol/client/types.js';
import { delay } from '../../../platform/control-flow.js';
import { LatencyHistogram } from './histogram.js';
import { CallPipeline } from './pipeline.js';
import { readPerNodeProcess, readRssAnon } from './proc.js';
import {
  addUsage,
  countElections,
  type IntervalUsage,
  sampleUsageAtEnd,
  sampleUsageAtStart,
  usageBetween,
} from './usage.js';
import { createInterruptedError, type Workload } from './workload.js';

/** Warm-up before each interval, for JIT compilation and buffer growth. It is at most twice the measured time. */
const WARM_UP_MS_MAX = 2000;
const WARM_UP_POLL_MS = 20;

export interface MonitoredCluster {
  /** A client that only monitors the cluster and generates no load. */
  readonly cluster: Pick<Cluster, 'members' | 'admin' | 'leaderOf'>;
  readonly pids: ReadonlyMap<string, number>;
}

export interface LoadSample {
  /** Latencies of the calls that completed during the measured intervals. */
  readonly latencies: LatencyHistogram;
  readonly usage: IntervalUsage;
  /** Times from a lock's release until the next holder has it; null if the load has no contended locks. */
  readonly handOverLatencies: LatencyHistogram | null;
  /** The leader of the busiest Raft group at the end of the measurement, or '' if it has none. */
  readonly leader: string;
  /** Number of elections from the first call to the last, including the warm-up. */
  readonly elections: number;
  /** Failed calls by error code, including those of the warm-up. */
  readonly failures: ReadonlyMap<string, number>;
  readonly finalRssAnonBytes: ReadonlyMap<string, number>;
  readonly interrupted: boolean;
}

/** Aborting the signal ends the measurement early. @throws ConcordError CANCELLED if nothing was measured yet */
export async function measureWorkload(
  { cluster, pids }: MonitoredCluster,
  workload: Workload,
  { depth, seconds }: { readonly depth: number; readonly seconds: number },
  signal: AbortSignal,
): Promise<LoadSample> {
  const duration_ms = seconds * 1000;
  const { calls_max = Number.POSITIVE_INFINITY } = workload;
  const latencies = new LatencyHistogram();
  workload.handOverLatencies?.clear();
  const failures = new Map<string, number>();
  const first = await sampleUsageAtStart(cluster, pids);
  let usage: IntervalUsage | null = null;
  let hasGivenUp = false;
  while (!hasGivenUp && !signal.aborted && (usage?.ms ?? 0) < duration_ms) {
    await workload.drain?.();
    const pipeline = new CallPipeline({ calls: workload.createCalls(depth), depth, calls_max });
    try {
      await warmUp(Math.min(WARM_UP_MS_MAX, 2 * duration_ms), pipeline, calls_max, signal);
      if (signal.aborted) break;
      const from = await sampleUsageAtStart(cluster, pids);
      pipeline.recordInto(latencies);
      workload.setRecording?.(true);
      await waitWhileRunning(duration_ms - (usage?.ms ?? 0), pipeline, signal);
      pipeline.recordInto(null);
      workload.setRecording?.(false);
      const intervalUsage = usageBetween(from, await sampleUsageAtEnd(cluster, pids));
      usage = usage === null ? intervalUsage : addUsage(usage, intervalUsage);
    } finally {
      pipeline.stop();
      await pipeline.ended;
      workload.recordFailures?.(pipeline.failureCount, pipeline.firstFailure);
      for (const [code, count] of pipeline.failuresByCode) failures.set(code, (failures.get(code) ?? 0) + count);
    }
    // After too many failed calls, further intervals would fail too.
    hasGivenUp = pipeline.hasTooManyFailures;
  }
  if (usage === null) throw createInterruptedError();
  await workload.checkNoDataLoss?.();
  return {
    latencies,
    handOverLatencies: workload.handOverLatencies ?? null,
    usage,
    leader: cluster.leaderOf(workload.group),
    elections: countElections(first, await sampleUsageAtEnd(cluster, pids)),
    failures,
    finalRssAnonBytes: readPerNodeProcess(pids, readRssAnon),
    interrupted: signal.aborted,
  };
}

/** Warms up for `ms`, or for a quarter of `calls_max` calls so that most queue capacity is left for measuring. */
async function warmUp(ms: number, pipeline: CallPipeline, calls_max: number, signal: AbortSignal): Promise<void> {
  const deadline = performance.now() + ms;
  const isWarm = () => pipeline.isDone || performance.now() > deadline || pipeline.successCount >= calls_max / 4;
  while (!isWarm() && !signal.aborted) await waitWhileRunning(WARM_UP_POLL_MS, pipeline, signal);
}

/** Waits for `ms`, or until the pipeline ends or the signal is aborted. */
async function waitWhileRunning(ms: number, pipeline: Pick<CallPipeline, 'ended'>, signal: AbortSignal): Promise<void> {
  const timer = new AbortController();
  await Promise.race([delay(ms, AbortSignal.any([signal, timer.signal])), pipeline.ended]);
  timer.abort();
}
