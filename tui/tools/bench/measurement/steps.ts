/** Runs a benchmark that is a sequence of measurements, and reports each result as soon as it is ready. */
import { setTimeout as sleep } from 'node:timers/promises';
import { LatencyHistogram } from './histogram.js';
import { CallPipeline } from './pipeline.js';
import { type BenchStepResult, roundTo, sampleLoadAverage } from './results.js';
import { createInterruptedError } from './workload.js';

/** Duration of the unmeasured load that lets the JIT compile code and lets buffers and windows grow. */
export const WARM_UP_MS = 1000;

export type StepMeasurement = Pick<BenchStepResult, 'what' | 'in_flight'> & {
  readonly latencies: LatencyHistogram | null;
  readonly count: number;
  readonly ms: number;
  /** Total CPU time of all participating processes, if it was measured. */
  readonly cpu_us?: number | null;
};

/** Runs the steps in order. Aborting the signal ends the benchmark early. @throws ConcordError */
export async function measureSteps(
  { bench, size }: Pick<BenchStepResult, 'bench' | 'size'>,
  steps: readonly (() => Promise<StepMeasurement>)[],
  signal: AbortSignal,
  onResult: (result: BenchStepResult) => void,
): Promise<void> {
  for (const step of steps) {
    if (signal.aborted) throw createInterruptedError();
    const finishLoadSample = sampleLoadAverage();
    const { latencies, count, ms, what, in_flight, cpu_us = null } = await step();
    const quantile = (q: number) => (latencies === null ? null : roundTo(latencies.quantile(q), 3));
    const speed = {
      commands: count,
      per_second: Math.round((count / ms) * 1000),
      p50_ms: quantile(0.5),
      p99_ms: quantile(0.99),
      cpu_us: cpu_us && roundTo(cpu_us / count, 1),
    };
    onResult({ bench, what, in_flight, size, seconds: roundTo(ms / 1000, 3), ...speed, ...finishLoadSample() });
  }
}

export async function measurePipelined(
  what: string,
  depth: number,
  calls: readonly (() => Promise<unknown>)[],
  ms: number,
): Promise<StepMeasurement> {
  const latencies = new LatencyHistogram();
  const pipeline = new CallPipeline({ calls, depth, calls_max: Number.POSITIVE_INFINITY });
  await sleep(WARM_UP_MS);
  pipeline.recordInto(latencies);
  const began = performance.now();
  await sleep(ms);
  pipeline.recordInto(null);
  const elapsed = performance.now() - began;
  pipeline.stop();
  await pipeline.ended;
  return { what, in_flight: depth, latencies, count: latencies.count, ms: elapsed };
}
