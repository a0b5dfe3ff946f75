/** `npm run soak:locks -- locks`, `stuck` or `scale`: locks on real processes, for minutes. Exit 1 when a promise was broken. */
import { Command } from 'commander';
import { duration, wholeNumber } from './arguments.js';
import { describeRun } from './describe.js';
import { Dice } from './dice.js';
import { runLocks, TTL_MS } from './locks.js';
import { runScale } from './scale.js';
import { describeStuck, LATE_MS, runStuck } from './stuck.js';

const program = new Command('soak').description('Run long lock tests on a real cluster.');

program
  .command('locks')
  .description('use locks while nodes and clients are killed, paused and partitioned, and check the history')
  .option('--runs <n>', 'number of runs', wholeNumber, 5)
  .option('--seconds <n>', 'duration of each run', wholeNumber, 120)
  .option('--seed <n>', 'seed of the first run; incremented for each further run', wholeNumber, 1)
  .action(async ({ runs, seconds, seed }: { runs: number; seconds: number; seed: number }) => {
    for (let one = seed; one < seed + runs; one++) {
      const run = await runLocks(one, (nemesis) =>
        nemesis.rage(new Dice(one), TTL_MS, AbortSignal.timeout(seconds * 1000)),
      );
      console.log(describeRun(one, run));
      if (run.violations.length > 0) process.exitCode = 1;
    }
  });

program
  .command('stuck')
  .description('check that waiters get the locks of holders that never release, once --hold expires')
  .option('--holders <n>', 'number of holders', wholeNumber, 1000)
  .option('--hold <duration>', 'time limit of each hold', duration, 2000)
  .action(async ({ holders, hold }: { holders: number; hold: number }) => {
    const run = await runStuck(holders, hold);
    console.log(describeStuck(run));
    if (run.late_ms.some((ms) => ms > LATE_MS) || run.aborted < holders) process.exitCode = 1;
  });

program
  .command('scale')
  .description('measure latency, memory, failover and restart with many held locks and many waiters on one lock')
  .option('--locks <n>', 'number of held locks', wholeNumber, 100_000)
  .option('--waiters <n>', 'number of waiters on one lock', wholeNumber, 10_000)
  .action(({ locks, waiters }: { locks: number; waiters: number }) => runScale(locks, waiters, console.log));

// By `exit`, so that what was started or stopped ends too.
process.once('SIGINT', () => process.exit(130));
process.once('SIGTERM', () => process.exit(143));
await program.parseAsync();
