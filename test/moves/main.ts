/** Checks `concord import` and `concord export` against a model: `npm run test:release -- moves -- --seeds 1000`. */
import { Command } from 'commander';
import { parsePositiveInteger } from '../support/command-line.js';
import { print } from '../support/report.js';
import { runSeed } from './operator.js';
import { startServers } from './servers.js';

const CONCURRENT_SEEDS = 8;

async function main({ first, seeds }: { first: number; seeds: number }): Promise<void> {
  await using servers = await startServers();
  const remaining = Array.from({ length: seeds }, (_, i) => first + i).values();
  let passedCount = 0;
  const runRemaining = async () => {
    for (const seed of remaining) {
      const violation = await runSeed(servers, seed);
      if (violation === undefined) passedCount++;
      else print(violation);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_SEEDS }, runRemaining));
  print(`${passedCount} of ${seeds} seeds passed`);
  if (passedCount < seeds) process.exitCode = 1;
}

await main(
  new Command('npm run test:release -- moves --')
    .option('--first <n>', 'start with this seed', parsePositiveInteger, 1)
    .option('--seeds <n>', 'run this many seeds', parsePositiveInteger, 200)
    .parse()
    .opts(),
);
