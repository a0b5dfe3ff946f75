/** Compares the cache with Redis under the loads of a web application. Run with `npm run bench:cache`. */
import { existsSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { InvalidArgumentError, Option } from 'commander';
import type { Durability } from '../../../protocol/client/index.js';
import { CallPipeline } from '../../../tui/tools/bench/measurement/pipeline.js';
import { projectRoot } from '../../mutations/project-files.js';
import { parsePositiveInteger } from '../../support/command-line.js';
import { readRedisVersion } from '../../support/processes/redis.js';
import { planArrivals } from '../bullmq/arrival-loads.js';
import {
  createComparisonCommand,
  measureInTurns,
  reportOutcome,
  runAndExit,
  watchForInterruption,
} from '../comparisons.js';
import { describePeers } from '../coordination/servers.js';
import { checkMajoritySupport } from '../redis-majority.js';
import { LOAD_IDS, type LoadId, prepareLoad } from './loads.js';
import { type CacheResult, measureRequests } from './measurement.js';
import { formatTables, type LoadResults } from './report.js';
import { CacheServers, type CacheSystem, REDIS_PERSISTENCE } from './servers.js';

/** With `memory` durability, Concord flushes writes, and Redis syncs them, after this time. */
const LEAD_IN_SECONDS = 1;

interface CacheOptions {
  readonly runs: number;
  readonly seconds: number;
  readonly rate: number;
  readonly warmUp: number;
  readonly only: readonly LoadId[];
  readonly durability: Durability;
  readonly baseline?: string;
}

function parseOptions(): CacheOptions {
  return createComparisonCommand('bench:cache', { default: 3, max: 30 })
    .description('Compare the cache with Redis under the loads of a web application. Needs Redis 7.2 or later in PATH.')
    .option('--rate <count>', 'send this many requests per second', parsePositiveInteger, 300)
    .option('--warm-up <count>', 'send this many requests to each system before each load', parsePositiveInteger, 3000)
    .addOption(new Option('--only <load...>', 'run only these loads').choices(LOAD_IDS).default(LOAD_IDS, 'all'))
    .addOption(
      new Option('--durability <level>', 'write with this durability, and give Redis the closest setting')
        .choices(Object.keys(REDIS_PERSISTENCE))
        .default('quorum'),
    )
    .option('--baseline <directory>', 'also measure this built checkout of Concord', (directory) => {
      if (existsSync(join(directory, 'dist/tui/testing.js'))) return directory;
      throw new InvalidArgumentError('Expected a checkout of Concord in which `npm ci` has run.');
    })
    .parse()
    .opts<CacheOptions>();
}

/** Prints the report, unless a signal interrupts the comparison. Returns the exit code after stopping the servers. */
async function compare(options: CacheOptions): Promise<number> {
  const { runs, seconds, baseline } = options;
  const versions = [...(await describePeers(['redis'])), `Node.js ${process.versions.node}`];
  checkMajoritySupport((await readRedisVersion()) ?? '');
  const method = runs === 1 ? 'One run' : `Medians of ${runs} interleaved runs`;
  const conditions = `${method} of ${seconds} s on ${availableParallelism()} cores, with ${versions.join(', ')}.`;
  const ended = watchForInterruption();
  const servers = new CacheServers(options.durability);
  try {
    const systems = {
      Concord: await servers.startConcord(projectRoot()),
      'Redis, majority': await servers.startRedis('majority'),
      'Redis, asynchronous': await servers.startRedis('asynchronous'),
      ...(baseline !== undefined && { Baseline: await servers.startConcord(baseline) }),
    };
    return reportOutcome(conditions, await Promise.race([ended.promise, measureLoads(systems, options)]));
  } finally {
    await servers.stop();
  }
}

async function measureLoads(systems: Record<string, CacheSystem>, options: CacheOptions): Promise<string[]> {
  const names = Object.keys(systems);
  const results = new Map<LoadId, LoadResults>();
  for (const load of LOAD_IDS.filter((id) => options.only.includes(id))) {
    console.error(`Measuring: ${load}`);
    const measurers = new Map<string, Measurer>();
    for (const [name, system] of Object.entries(systems)) measurers.set(name, await warmUp(system, load, options));
    results.set(load, await measureInTurns(names, options.runs, (name, run) => (measurers.get(name) as Measurer)(run)));
  }
  return formatTables(names, results, options.rate);
}

type Measurer = (run: number) => Promise<CacheResult>;

/** The warm-up has its own keys, so that its length does not change the hit ratio of the measurements. */
async function warmUp({ clients, readUsage }: CacheSystem, load: LoadId, options: CacheOptions): Promise<Measurer> {
  const { rate, seconds } = options;
  const send = await prepareLoad(load, clients, 'measured');
  const calls = [await prepareLoad(load, clients, 'warm-up')];
  await new CallPipeline({ calls, depth: clients.length, calls_max: options.warmUp }).finish();
  const count = Math.ceil(rate * (LEAD_IN_SECONDS + seconds));
  // Seed 0 chooses the keys, which must not correlate with the arrival times.
  return (run) => measureRequests(send, readUsage, planArrivals(count, rate, run + 1), rate * LEAD_IN_SECONDS);
}

await runAndExit(() => compare(parseOptions()));
