/** Compares counters with Redis, and watches and elections with etcd. Run with `npm run bench:coordination`. */
import { createRequire } from 'node:module';
import { availableParallelism } from 'node:os';
import { reportOutcome, runAndExit, watchForInterruption } from '../comparisons.js';
import { Comparison } from './comparison.js';
import { readEtcd3Version } from './etcd-client.js';
import { type ComparisonOptions, parseOptions } from './options.js';
import { BenchServers, describePeers, type PeerId } from './servers.js';

/** Prints the report, unless a signal interrupts the comparison. Returns the exit code after stopping the servers. */
async function compare(options: ComparisonOptions): Promise<number> {
  const peers = options.loads.map((load): PeerId => (load === 'increments' ? 'redis' : 'etcd'));
  const conditions = await describeConditions(options, peers);
  const ended = watchForInterruption();
  const servers = new BenchServers();
  try {
    const comparison = new Comparison(await servers.start(peers), options, ended.resolve);
    return reportOutcome(conditions, await Promise.race([ended.promise, comparison.run()]));
  } finally {
    await servers.stop();
  }
}

async function describeConditions({ runs, seconds }: ComparisonOptions, peers: readonly PeerId[]): Promise<string> {
  const ioredis = createRequire(import.meta.url)('ioredis/package.json') as { version: string };
  const versions = [
    ...(await describePeers(peers)),
    ...(peers.includes('redis') ? [`ioredis ${ioredis.version}`] : []),
    ...(peers.includes('etcd') ? [`etcd3 ${readEtcd3Version()}`] : []),
    `Node.js ${process.versions.node}`,
  ];
  const method = runs === 1 ? 'One run' : `${runs} interleaved runs`;
  return `${method} of ${seconds} s on ${availableParallelism()} cores, with ${versions.join(', ')}.`;
}

await runAndExit(() => compare(parseOptions(process.argv.slice(2))));
