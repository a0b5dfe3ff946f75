/** One measurement: load at one depth until all the time has been measured, in several stretches when the cluster fills up meanwhile. */
import type { Cluster } from '../../protocol/client/types.js';
import { delay } from '../control-flow.js';
import { LatencyHistogram } from './histogram.js';
import { addUsage, countElections, type ResourceUsage, sampleEnd, sampleStart, usageBetween } from './marks.js';
import { CallPipeline } from './pipeline.js';
import { readProcesses, readRssAnon } from './proc.js';
import type { Workload } from './workload.js';
import { createInterruptedError } from './workload.js';

/** Load before each stretch that counts, ms: code gets compiled, buffers and windows grow. A short stretch has twice its own length. */
const WARM_UP_MS_MAX = 2000;
const WARM_UP_POLL_MS = 20;

/** The cluster as it is watched while it is under load. */
export interface MonitoredCluster {
  /** A client that makes none of the calls. */
  readonly cluster: Pick<Cluster, 'members' | 'admin' | 'leaderOf'>;
  /** Of the nodes on this machine. */
  readonly pids: ReadonlyMap<string, number>;
}

/** What was measured at one depth. */
export interface LoadSample {
  /** What was answered in the time that counts. */
  readonly latencies: LatencyHistogram;
  readonly usage: ResourceUsage;
  /** From the release of a lock to the next holder; null where there is no such thing. */
  readonly handOvers: LatencyHistogram | null;
  /** The leader of the group that has most to do, at its end, or ''. */
  readonly leader: string;
  /** From the first call to the last, the ones that do not count among them. */
  readonly elections: number;
  /** Failed calls by code, those that do not count among them. */
  readonly failures: ReadonlyMap<string, number>;
  /** Bytes by node at the end. */
  readonly finalRssAnonBytes: ReadonlyMap<string, number>;
  /** It ended before its time. */
  readonly interrupted: boolean;
}

/**
 * Measures for so many seconds. An aborted signal ends it early: with what was measured so far, or with CANCELLED when that is
 * nothing. @throws ConcordError
 */
export async function measureWorkload(
  { cluster, pids }: MonitoredCluster,
  workload: Workload,
  { depth, seconds }: { readonly depth: number; readonly seconds: number },
  signal: AbortSignal,
): Promise<LoadSample> {
  const duration_ms = seconds * 1000;
  const { calls_max = Number.POSITIVE_INFINITY } = workload;
  const latencies = new LatencyHistogram();
  workload.handOvers?.clear();
  const failures = new Map<string, number>();
  const first = await sampleStart(cluster, pids);
  let usage: ResourceUsage | null = null;
  let hasGivenUp = false;
  while (!hasGivenUp && !signal.aborted && (usage?.ms ?? 0) < duration_ms) {
    await workload.drain?.();
    const pipeline = new CallPipeline({ calls: workload.createCalls(depth), depth, calls_max });
    try {
      await warmUp(Math.min(WARM_UP_MS_MAX, 2 * duration_ms), pipeline, calls_max, signal);
      if (signal.aborted) break;
      const from = await sampleStart(cluster, pids);
      pipeline.recordInto(latencies);
      workload.setRecording?.(true);
      await waitWhileRunning(duration_ms - (usage?.ms ?? 0), pipeline, signal);
      pipeline.recordInto(null);
      workload.setRecording?.(false);
      const intervalUsage = usageBetween(from, await sampleEnd(cluster, pids));
      usage = usage === null ? intervalUsage : addUsage(usage, intervalUsage);
    } finally {
      pipeline.stop();
      await pipeline.ended;
      workload.recordFailures?.(pipeline.failureCount, pipeline.firstFailure);
      for (const [code, count] of pipeline.failuresByCode) failures.set(code, (failures.get(code) ?? 0) + count);
    }
    // So many calls failed that further stretches would come to nothing either.
    hasGivenUp = pipeline.hasTooManyFailures;
  }
  if (usage === null) throw createInterruptedError();
  await workload.check?.();
  return {
    latencies,
    handOvers: workload.handOvers ?? null,
    usage,
    leader: cluster.leaderOf(workload.group),
    elections: countElections(first, await sampleEnd(cluster, pids)),
    failures,
    finalRssAnonBytes: readProcesses(pids, readRssAnon),
    interrupted: signal.aborted,
  };
}

/** Large messages fill the queue soon: most of what fits is for measuring. */
async function warmUp(ms: number, pipeline: CallPipeline, calls_max: number, signal: AbortSignal): Promise<void> {
  const deadline = performance.now() + ms;
  const isWarm = () => pipeline.isDone || performance.now() > deadline || pipeline.successCount >= calls_max / 4;
  while (!isWarm() && !signal.aborted) await waitWhileRunning(WARM_UP_POLL_MS, pipeline, signal);
}

/** Lets time pass, less when the pipeline ends before or the signal is aborted. */
async function waitWhileRunning(ms: number, pipeline: Pick<CallPipeline, 'ended'>, signal: AbortSignal): Promise<void> {
  const timer = new AbortController();
  await Promise.race([delay(ms, AbortSignal.any([signal, timer.signal])), pipeline.ended]);
  timer.abort();
}
