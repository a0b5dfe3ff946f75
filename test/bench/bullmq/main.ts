/** Compares Concord with BullMQ on the job loads of an application. Run with `npm run bench:bullmq`. */
import { createRequire } from 'node:module';
import { availableParallelism, constants } from 'node:os';
import { createDeferred, onSignals } from '../../../tui/platform/control-flow.js';
import { Comparison } from './comparison.js';
import { type ComparisonOptions, parseOptions, USAGE } from './options.js';
import { BenchServers, readRedisVersion } from './servers.js';

/** Prints the report, unless a signal interrupts the comparison. Returns the exit code after stopping the servers. */
async function compare(options: ComparisonOptions): Promise<number> {
  const conditions = describeConditions(options, await readRedisVersion());
  // The first signal or background error ends the comparison. Later errors are only the effect of stopping the servers.
  const ended = createDeferred<NodeJS.Signals | Error>();
  onSignals(['SIGINT', 'SIGTERM', 'SIGHUP'], ended.resolve);
  process.on('uncaughtException', ended.resolve);
  // If the client library ignored an option, a row would show a different load than its title names.
  process.on('warning', (warning) => warning.name === 'ConcordWarning' && ended.resolve(warning));

  const servers = new BenchServers();
  try {
    const comparison = new Comparison(await servers.start(ended.resolve), options, console.error);
    const outcome = await Promise.race([ended.promise, comparison.run()]);
    if (outcome instanceof Error) throw outcome;
    if (typeof outcome === 'string') return 128 + constants.signals[outcome];
    console.log([conditions, ...outcome].join('\n\n'));
    return 0;
  } finally {
    await servers.stop();
  }
}

function describeConditions({ runs, seconds }: ComparisonOptions, redisVersion: string): string {
  const bullmq = createRequire(import.meta.url)('bullmq/package.json') as { version: string };
  const versions = `BullMQ ${bullmq.version}, Redis ${redisVersion}, Node.js ${process.versions.node}`;
  const method = runs === 1 ? 'One run' : `Medians of ${runs} interleaved runs`;
  return `${method} of ${seconds} s on ${availableParallelism()} cores, with ${versions}.`;
}

// Exits explicitly, because BullMQ's connections keep reconnecting after an interrupted load.
try {
  const options = parseOptions(process.argv.slice(2));
  if (options.isHelp) console.log(USAGE);
  process.exit(options.isHelp ? 0 : await compare(options));
} catch (error) {
  console.error(`bench:bullmq: ${(error as Error).message}`);
  process.exit(1);
}
