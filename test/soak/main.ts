/**
 * `npm run soak:locks -- locks`, `stuck` or `scale`: tests locks on real processes for minutes. Exits with 1 on a
 * violation.
 */
import { Command } from 'commander';
import { parseDurationOption, parsePositiveInteger } from './arguments.js';
import { formatLockSoakResult } from './lock-report.js';
import { runLockScale } from './lock-scale.js';
import { runLockSoak, SESSION_TTL_MS } from './locks.js';
import { SoakRandom } from './soak-random.js';
import { formatStuckHoldersResult, GRANT_DELAY_MS_MAX, runStuckHolders } from './stuck-holders.js';

const program = new Command('soak').description('Run long lock tests on a real cluster.');

program
  .command('locks')
  .description('use locks while nodes and clients are killed, paused and partitioned, and check the history')
  .option('--runs <n>', 'number of runs', parsePositiveInteger, 5)
  .option('--seconds <n>', 'duration of each run', parsePositiveInteger, 120)
  .option('--seed <n>', 'seed of the first run; incremented for each further run', parsePositiveInteger, 1)
  .action(async ({ runs, seconds, seed }: { runs: number; seconds: number; seed: number }) => {
    for (let runSeed = seed; runSeed < seed + runs; runSeed++) {
      const result = await runLockSoak(runSeed, (nemesis) =>
        nemesis.injectRandomFaults(new SoakRandom(runSeed), SESSION_TTL_MS, AbortSignal.timeout(seconds * 1000)),
      );
      console.log(formatLockSoakResult(runSeed, result));
      if (result.violations.length > 0) process.exitCode = 1;
    }
  });

program
  .command('stuck')
  .description('check that waiters get the locks of holders that never release, once --hold expires')
  .option('--holders <n>', 'number of holders', parsePositiveInteger, 1000)
  .option('--hold <duration>', 'time limit of each hold', parseDurationOption, 2000)
  .action(async ({ holders, hold }: { holders: number; hold: number }) => {
    const result = await runStuckHolders(holders, hold);
    console.log(formatStuckHoldersResult(result));
    if (result.grantDelayLowerBounds_ms.some((ms) => ms > GRANT_DELAY_MS_MAX) || result.abortedHolders < holders)
      process.exitCode = 1;
  });

program
  .command('scale')
  .description('measure latency, memory, failover and restart with many held locks and many waiters on one lock')
  .option('--locks <n>', 'number of held locks', parsePositiveInteger, 100_000)
  .option('--waiters <n>', 'number of waiters on one lock', parsePositiveInteger, 10_000)
  .action(({ locks, waiters }: { locks: number; waiters: number }) => runLockScale(locks, waiters, console.log));

// Call `process.exit`, so that the exit handlers kill the child processes, including paused ones.
process.once('SIGINT', () => process.exit(130));
process.once('SIGTERM', () => process.exit(143));
await program.parseAsync();
