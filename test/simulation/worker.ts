/** A worker thread of the seed pool, which runs the seeds that it receives one at a time. */
import { parentPort, workerData } from 'node:worker_threads';
import type { SeedOutcome } from './seed-pool.js';
import { runSeed, SeedFailure } from './seed-run.js';

// Disable stack traces, because a run creates thousands of expected errors. To see them, rerun a failed seed alone.
Error.stackTraceLimit = 0;

parentPort?.on('message', async (seed: number) => {
  parentPort?.postMessage(await runToOutcome(seed));
});

async function runToOutcome(seed: number): Promise<SeedOutcome> {
  try {
    const { commands, succeeded, simulated_ms, faults, ...run } = await runSeed(seed, workerData);
    return { seed, void: run.isInconclusive, commands, succeeded, simulated_ms, faults, broken: null };
  } catch (error) {
    if (!(error instanceof SeedFailure)) throw error;
    const { violation, message } = error;
    const emptyCounts = { commands: 0, succeeded: 0, simulated_ms: 0, faults: new Map() };
    return { seed, void: false, ...emptyCounts, broken: { promise: violation, story: message } };
  }
}
