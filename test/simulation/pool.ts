/** Plays many seeds in several threads. Each thread takes the next seed when it has finished one. */
import { Worker } from 'node:worker_threads';
import type { WorkloadName } from './swarm.js';

/** The result of a seed, in a form that can be passed between threads. */
export interface SeedOutcome {
  readonly seed: number;
  /** True when too little happened to prove anything. */
  readonly void: boolean;
  /** Number of commands and reads, and of those that succeeded. */
  readonly commands: number;
  readonly succeeded: number;
  readonly simulated_ms: number;
  /** How often each fault was met. */
  readonly faults: ReadonlyMap<string, number>;
  /** The broken promise, and what happened before; null when all were kept. */
  readonly broken: { readonly promise: string; readonly story: string } | null;
}

export interface SeedPoolOptions {
  readonly seeds: readonly number[];
  /** What clients do; default: what the seeds choose. */
  readonly work?: WorkloadName | undefined;
  /** Number of threads, at least 1. */
  readonly jobs: number;
  /** Take no more seeds after a broken promise. */
  readonly stop?: boolean;
  readonly onOutcome: (outcome: SeedOutcome) => void;
}

/** Size of the young generation, MB: most objects of a simulated event are garbage right after it, and should not be copied before. */
const YOUNG_GENERATION_MB = 64;

/** Resolves when all seeds were played, or after the first broken promise. @throws the error with which a thread has ended */
export async function runSeeds({
  seeds,
  work: workerData,
  jobs,
  stop = false,
  onOutcome,
}: SeedPoolOptions): Promise<void> {
  let next = 0;
  let isStopped = false;
  const work = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const worker = new Worker(new URL('./worker.js', import.meta.url), {
        workerData,
        resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
      });
      const sendNextSeed = () => {
        const seed = isStopped ? undefined : seeds[next++];
        if (seed === undefined) worker.terminate().then(() => resolve(), reject);
        else worker.postMessage(seed);
      };
      worker.on('message', (outcome: SeedOutcome) => {
        isStopped ||= stop && outcome.broken !== null;
        onOutcome(outcome);
        sendNextSeed();
      });
      worker.on('error', reject);
      sendNextSeed();
    });
  await Promise.all(Array.from({ length: Math.min(jobs, seeds.length) }, work));
}
