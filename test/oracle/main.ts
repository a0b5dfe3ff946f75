/** Compares BullMQ on Concord with BullMQ on Redis: `npm run oracle -- --seeds 1000`. */
import { Command } from 'commander';
import { hasRedis, startConcord, startRedis } from '../support/client/bullmq/servers.js';
import { parsePositiveInteger } from '../support/command-line.js';
import { compareLoads } from './loads/run.js';
import { recordAnswers } from './recording.js';
import { compareSeed } from './run.js';

const CONCURRENT_SEEDS = 8;

type Options = { first: number; seeds: number; load: boolean; record: boolean };

const program = new Command('npm run oracle --')
  .option('--first <n>', 'start with this seed', parsePositiveInteger, 1)
  .option('--seeds <n>', 'compare this many seeds', parsePositiveInteger, 100)
  .option('--load', 'compare running workers, bursts and bulk calls instead of single steps', false)
  .option('--record', 'record the answers of Redis for `npm run test:ci` instead', false)
  .parse();

async function main({ first, seeds, load, record }: Options): Promise<void> {
  await using redis = await startRedis();
  if (record) return await recordAnswers(redis);
  await using concord = await startConcord();
  const compare = load ? compareLoads : compareSeed;
  let [next, agreeing] = [first, 0];
  const compareRemaining = async () => {
    for (let seed = next++; seed < first + seeds; seed = next++) {
      const difference = await compare(concord, redis, seed).catch((error: Error) => `seed ${seed}, ${error.stack}`);
      if (difference === undefined) agreeing++;
      else process.stdout.write(`${difference}\n\n`);
    }
  };
  await Promise.all(Array.from({ length: load ? 1 : CONCURRENT_SEEDS }, compareRemaining));
  process.stdout.write(`${agreeing} of ${seeds} seeds agree\n`);
  if (agreeing < seeds) process.exitCode = 1;
}

if (!hasRedis()) program.error('redis-server was not found: install it, such as with `sudo apt install redis-server`');
await main(program.opts());
