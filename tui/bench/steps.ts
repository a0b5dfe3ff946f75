/** Benches that measure one thing after the other, each told as soon as it is done. */
import { setTimeout as sleep } from 'node:timers/promises';
import { noiseBefore, rounded, type StepFigures } from './figures.js';
import { Histogram } from './histogram.js';
import { Pipeline } from './pipeline.js';
import { interruptedError } from './workload.js';

/** Load before what counts: code gets compiled, buffers and windows grow. */
export const WARM_UP_MS = 1000;

/** What a step came to. */
export type Measured = Pick<StepFigures, 'what' | 'in_flight'> & {
  readonly latencies: Histogram | null;
  readonly count: number;
  readonly ms: number;
  /** Processor time of all that took part, where that was measured, us. */
  readonly cpu_us?: number | null;
};

/** Goes through the steps; `tell` hears the figures of one after the other. An aborted signal ends it early. @throws ConcordError */
export async function measureSteps(
  { bench, size }: Pick<StepFigures, 'bench' | 'size'>,
  steps: readonly (() => Promise<Measured>)[],
  signal: AbortSignal,
  tell: (figures: StepFigures) => void,
): Promise<void> {
  for (const step of steps) {
    if (signal.aborted) throw interruptedError();
    const noise = noiseBefore();
    const { latencies, count, ms, what, in_flight, cpu_us = null } = await step();
    const quantile = (q: number) => (latencies === null ? null : rounded(latencies.quantile(q), 3));
    const speed = {
      commands: count,
      per_second: Math.round((count / ms) * 1000),
      p50_ms: quantile(0.5),
      p99_ms: quantile(0.99),
      cpu_us: cpu_us && rounded(cpu_us / count, 1),
    };
    tell({ bench, what, in_flight, size, seconds: rounded(ms / 1000, 3), ...speed, ...noise() });
  }
}

/** Calls through the client library, so many under way at once, for so long. */
export async function piped(
  what: string,
  depth: number,
  calls: readonly (() => Promise<unknown>)[],
  ms: number,
): Promise<Measured> {
  const latencies = new Histogram();
  const pipeline = new Pipeline({ calls, depth, calls_max: Number.POSITIVE_INFINITY });
  await sleep(WARM_UP_MS);
  pipeline.record(latencies);
  const began = performance.now();
  await sleep(ms);
  pipeline.record(null);
  const took = performance.now() - began;
  pipeline.stop();
  await pipeline.ended;
  return { what, in_flight: depth, latencies, count: latencies.count, ms: took };
}
