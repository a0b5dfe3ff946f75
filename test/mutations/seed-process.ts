/**
 * Runs the seeds in its arguments with one workload, until a seed fails: `seed-process.js <workload> <seed>...`. After
 * each seed, it sends the violated invariant to the parent process, or null.
 */
import type { WorkloadName } from '../simulation/seeds/seed-config.js';
import { runSeed, SeedFailure } from '../simulation/seeds/seed-run.js';

// Disable stack traces, because a run creates thousands of expected errors.
Error.stackTraceLimit = 0;

const [workload, ...seeds] = process.argv.slice(2);
for (const seed of seeds) {
  const violation = await runSeed(Number(seed), workload as WorkloadName).then(
    () => null,
    (error) => (error instanceof SeedFailure ? error.violation : Promise.reject(error)),
  );
  await new Promise((resolve) => process.send?.({ violation }, resolve));
  if (violation !== null) break;
}
process.exit();
