/** A thread of the pool: plays the seeds that it gets, one after the other. */
import { parentPort, workerData } from 'node:worker_threads';
import type { SeedOutcome } from './pool.js';
import { runSeed, SeedFailure } from './scenario.js';

// Errors are ordinary answers here, and there are thousands. A failed seed shows its stack traces when it is played alone.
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
