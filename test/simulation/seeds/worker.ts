/** A worker thread of the seed pool, which runs the seeds that it receives one at a time. */
import { parentPort } from 'node:worker_threads';
import type { SeedOutcome, SeedRequest } from './seed-pool.js';
import { formatSeedCommand, runSeed, SeedFailure } from './seed-run.js';

// Disable stack traces, because a run creates thousands of expected errors. To see them, rerun a failed seed alone.
Error.stackTraceLimit = 0;
// Clients warn of the outages that a seed injects. Printing the warnings would bury the report of a failed seed.
process.removeAllListeners('warning');

parentPort?.on('message', async (request: SeedRequest) => {
  parentPort?.postMessage(await runToOutcome(request));
});

async function runToOutcome({ seed, work, ...options }: SeedRequest): Promise<SeedOutcome> {
  try {
    const { commands, succeeded, simulated_ms, faults, ...run } = await runSeed(seed, work, options);
    return { seed, work, void: run.isInconclusive, commands, succeeded, simulated_ms, faults, broken: null };
  } catch (error) {
    if (!(error instanceof SeedFailure)) throw error;
    const { violation, message } = error;
    const story = `${message}\nto reproduce: ${formatSeedCommand(seed, work, options)}`;
    const emptyCounts = { commands: 0, succeeded: 0, simulated_ms: 0, faults: new Map() };
    return { seed, work, void: false, ...emptyCounts, broken: { promise: violation, story } };
  }
}
