/**
 * Compares counters with Redis, watches, elections and locks with etcd, and files with NATS Object Store. Run with
 * `npm run bench:coordination`.
 */
import { createRequire } from 'node:module';
import { availableParallelism } from 'node:os';
import { reportOutcome, runAndExit, watchForInterruption } from '../comparisons.js';
import { Comparison } from './comparison.js';
import { readEtcd3Version } from './etcd-client.js';
import { type ComparisonOptions, parseOptions, REQUIREMENTS } from './options.js';
import { BenchServers, describePeers, type PeerId } from './servers.js';

/** Prints the report, unless a signal interrupts the comparison. Returns the exit code after stopping the servers. */
async function compare(options: ComparisonOptions): Promise<number> {
  const requirements = options.loads.flatMap((load) => REQUIREMENTS[load]);
  const peers = requirements.filter((name) => name !== 'etcd3');
  const conditions = await describeConditions(options, peers, requirements.includes('etcd3'));
  const ended = watchForInterruption();
  const servers = new BenchServers();
  try {
    const comparison = new Comparison(await servers.start(peers), options, ended.resolve);
    return reportOutcome(conditions, await Promise.race([ended.promise, comparison.run()]));
  } finally {
    await servers.stop();
  }
}

async function describeConditions(
  { runs, seconds }: ComparisonOptions,
  peers: readonly PeerId[],
  usesEtcd3: boolean,
): Promise<string> {
  const versionOf = (name: string) =>
    (createRequire(import.meta.url)(`${name}/package.json`) as { version: string }).version;
  const versions = [
    ...(await describePeers(peers)),
    ...(peers.includes('redis') ? [`ioredis ${versionOf('ioredis')}`] : []),
    ...(peers.includes('nats') ? [`nats.js ${versionOf('nats')}`] : []),
    ...(usesEtcd3 ? [`etcd3 ${readEtcd3Version()}`] : []),
    `Node.js ${process.versions.node}`,
  ];
  const method = runs === 1 ? 'One run' : `${runs} interleaved runs`;
  return `${method} of ${seconds} s on ${availableParallelism()} cores, with ${versions.join(', ')}.`;
}

await runAndExit(() => compare(parseOptions(process.argv.slice(2))));
