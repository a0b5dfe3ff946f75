/** Compares Concord with BullMQ on the job loads of an application. Run with `npm run bench:bullmq`. */
import { createRequire } from 'node:module';
import { availableParallelism } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { reportOutcome, runAndExit, watchForInterruption } from '../comparisons.js';
import { Comparison } from './comparison.js';
import { findRunnableSystems } from './installed-servers.js';
import { type ComparisonOptions, parseOptions } from './options.js';
import { BenchServers } from './servers.js';

const SIGNAL_GRACE_MS = 200;

/** Prints the report, unless a signal interrupts the comparison. Returns the exit code after stopping the servers. */
async function compare(options: ComparisonOptions): Promise<number> {
  const { systems, versions } = await findRunnableSystems(options.systems, console.error);
  const conditions = describeConditions(options, versions);
  const ended = watchForInterruption();
  let signal: NodeJS.Signals | undefined;
  process.once('SIGINT', (received) => {
    signal = received;
  });
  const servers = new BenchServers();
  try {
    const comparison = new Comparison(await servers.start(systems, ended.resolve), options, console.error);
    const outcome = await Promise.race([ended.promise, comparison.run()]).catch((error: Error) => error);
    // A signal to the process group also stops Redis, whose closed connection can be noticed before the signal.
    if (outcome instanceof Error) await delay(SIGNAL_GRACE_MS);
    return reportOutcome(conditions, signal ?? outcome);
  } finally {
    await servers.stop();
  }
}

function describeConditions({ runs, seconds }: ComparisonOptions, serverVersions: readonly string[]): string {
  const bullmq = createRequire(import.meta.url)('bullmq/package.json') as { version: string };
  const versions = [`BullMQ ${bullmq.version}`, ...serverVersions, `Node.js ${process.versions.node}`].join(', ');
  const method = runs === 1 ? 'One run' : `Medians of ${runs} interleaved runs`;
  return `${method} of ${seconds} s on ${availableParallelism()} cores, with ${versions}.`;
}

await runAndExit(() => compare(parseOptions(process.argv.slice(2))));
