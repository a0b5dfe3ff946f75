/** Runs many seeds on a pool of worker threads. Each thread takes the next seed when it has finished one. */
import { Worker } from 'node:worker_threads';
import type { WorkloadName } from './seed-config.js';
import type { SeedOptions } from './seed-run.js';

export interface SeedRequest extends Pick<SeedOptions, 'schedule'> {
  readonly seed: number;
  /** The workload. Default: the seed chooses its own. */
  readonly work?: WorkloadName | undefined;
}

/** The result of a seed, in a form that can be passed between threads. */
export interface SeedOutcome extends SeedRequest {
  /** True if the seed is inconclusive, because too few calls were made or succeeded. */
  readonly void: boolean;
  /** Number of commands and reads that the simulated clients sent. */
  readonly commands: number;
  readonly succeeded: number;
  readonly simulated_ms: number;
  /** Number of occurrences of each fault. */
  readonly faults: ReadonlyMap<string, number>;
  /** The violated invariant and a report with the preceding trace, or null if the seed passed. */
  readonly broken: { readonly promise: string; readonly story: string } | null;
}

export interface SeedPoolOptions {
  /** A thread takes its next seed only after it has reported the outcome of its previous seed. */
  readonly seeds: Iterable<SeedRequest>;
  /** Number of threads, at least 1. */
  readonly jobs: number;
  /** If true, no more seeds are started after one has failed. */
  readonly stop?: boolean;
  readonly onOutcome: (outcome: SeedOutcome) => void;
}

/**
 * Size of a worker's young generation heap, in MB. Most objects of a simulated event become garbage right after it, and
 * a large heap avoids copying them.
 */
const YOUNG_GENERATION_MB = 64;

/** Runs the seeds, or with `stop` only until the first failure. Rejects if a worker thread crashes. */
export async function runSeeds({ seeds, jobs, stop = false, onOutcome }: SeedPoolOptions): Promise<void> {
  const remaining = seeds[Symbol.iterator]();
  let isStopped = false;
  const runThread = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const worker = new Worker(new URL('./worker.js', import.meta.url), {
        resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
      });
      const sendNextSeed = () => {
        const seed: SeedRequest | undefined = isStopped ? undefined : remaining.next().value;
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
  await Promise.all(Array.from({ length: jobs }, runThread));
}
