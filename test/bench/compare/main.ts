/** Runs the same load of writes on Concord, etcd and Redis. Run with `npm run bench:compare`. */
import { connect } from '../../../protocol/client/index.js';
import { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import { CACHE_SERVICE } from '../../../protocol/schema/services/cache.js';
import { DEFAULT_OPTIONS } from '../../../tui/config/global-options.js';
import { CLIENTS_MAX, integerParser, parseDepths } from '../../../tui/tools/bench/load/options.js';
import { type BenchTarget, openBenchTarget } from '../../../tui/tools/bench/load/target.js';
import { type MonitoredCluster, measureWorkload } from '../../../tui/tools/bench/measurement/measure.js';
import { type LoadResult, sampleLoadAverage, summarizeLoad } from '../../../tui/tools/bench/measurement/results.js';
import { detectServerVersion, ServerProcesses } from '../../support/processes/server-processes.js';
import {
  createComparisonCommand,
  measureInTurns,
  reportOutcome,
  runAndExit,
  watchForInterruption,
} from '../comparisons.js';
import { createQuorumWriter } from './concord.js';
import { formatComparison } from './report.js';
import { type ComparedServer, OTHER_SERVERS } from './servers.js';
import { countPutKeys, WriteWorkload } from './write-workload.js';
import type { ServerWriter } from './writer.js';

/** The encoding of a large buffer adds 5 bytes. */
const SIZE_MAX = CACHE_SERVICE.limits.value_bytes_max.value - 5;
const TIMEOUT_MS = 30_000;

/** Replaces the cluster client when another server is measured, whose resource usage is read from /proc. */
const NO_CLUSTER: MonitoredCluster['cluster'] = {
  members: [],
  admin: () => Promise.reject(new ConcordError('UNKNOWN_COMMAND')),
  leaderOf: () => '',
};

interface Options {
  readonly runs: number;
  readonly seconds: number;
  readonly inFlight: readonly number[];
  readonly clients: number;
  readonly size: number;
  readonly shards?: number;
}

interface Contender extends MonitoredCluster, Pick<ComparedServer, 'name' | 'durable'> {
  connect(): Promise<ServerWriter>;
}

function parseOptions(args: readonly string[]): Options {
  return createComparisonCommand('bench:compare', { default: 2, max: 60 })
    .description('Compare writes to keys with etcd and Redis. Needs etcd or redis-server in PATH.')
    .option('--in-flight <n,...>', 'measure each of these numbers of concurrent writes', parseDepths, [1, 64, 512])
    .option('--clients <n>', 'open this many connections to each server', integerParser(1, CLIENTS_MAX), 8)
    .option('--size <bytes>', 'set the size of each value', integerParser(0, SIZE_MAX), 256)
    .option('--shards <n>', "set the number of Concord's shards", integerParser(1, LIMITS.shards_max))
    .parse(args, { from: 'user' })
    .opts<Options>();
}

/** Prints the report, unless a signal interrupts the comparison. Returns the exit code after stopping the servers. */
async function compare(options: Options): Promise<number> {
  const { runs, seconds, clients, size, shards } = options;
  const installed = await findInstalledServers();
  const conditions =
    `Values of ${size} B for ${countPutKeys(size)} keys, over ${clients} connections. ` +
    `${runs === 1 ? 'One run' : `Medians of ${runs} interleaved runs`} of ${seconds} s, ` +
    `with ${installed.map(({ name, version }) => `${name} ${version}`).join(', ')}.`;
  const ended = watchForInterruption();
  const target = await openBenchTarget(DEFAULT_OPTIONS, 'off', shards);
  const processes = new ServerProcesses();
  const run = async () => {
    const contenders = [toConcordContender(target, size)];
    for (const server of installed) contenders.push(await startContender(processes, server, size));
    return measureAll(contenders, options);
  };
  try {
    return reportOutcome(conditions, await Promise.race([ended.promise, run()]));
  } finally {
    await Promise.all([processes.stopAndDeleteData(), target.close()]);
  }
}

/** @throws Error if no server is installed */
async function findInstalledServers(): Promise<(ComparedServer & { readonly version: string })[]> {
  const installed = [];
  for (const server of OTHER_SERVERS) {
    const version = await detectServerVersion(server);
    if (version !== null) installed.push({ ...server, version });
    else console.error(`skipping ${server.name}: install it with \`sudo apt install ${server.debianPackage}\``);
  }
  if (installed.length === 0) throw new Error('none of the servers to compare with is installed');
  return installed;
}

function toConcordContender({ cluster, pids, reachableAddresses: nodes }: BenchTarget, size: number): Contender {
  return {
    ...{ name: 'Concord', durable: 'majority', cluster, pids },
    async connect() {
      const client = await connect({ nodes, timeout_ms: TIMEOUT_MS });
      return { ...createQuorumWriter(client, size), close: () => client.close() };
    },
  };
}

async function startContender(processes: ServerProcesses, server: ComparedServer, size: number): Promise<Contender> {
  const { addresses, pids } = await processes.start(server);
  return {
    ...{ name: server.name, durable: server.durable, cluster: NO_CLUSTER, pids: new Map(Object.entries(pids)) },
    connect: async () => server.connect(await server.chooseNode(addresses), size),
  };
}

async function measureAll(contenders: readonly Contender[], options: Options): Promise<string[]> {
  const names = contenders.map(({ name }) => name);
  const results = await measureInTurns(names, options.runs, (name, run) => {
    console.error(`run ${run + 1} of ${options.runs}: ${name}`);
    return measureRun(contenders[names.indexOf(name)] as Contender, options);
  });
  return formatComparison(
    options.inFlight.flatMap((in_flight, i) =>
      contenders.map(({ name, durable }) => {
        const runs = results[name]?.flatMap((run) => run[i] ?? []) ?? [];
        return { name, durable, in_flight, runs };
      }),
    ),
  );
}

/** Returns a result for each number of writes in flight. */
async function measureRun(contender: Contender, { inFlight, clients, size, seconds }: Options): Promise<LoadResult[]> {
  const writers = await Promise.all(Array.from({ length: clients }, contender.connect));
  const workload = new WriteWorkload(writers, size);
  const load = { bench: 'compare', clients, size, names: 0, queues: 1, slow_disk_ms: null };
  const results = [];
  for (const depth of inFlight) {
    const finishLoadSample = sampleLoadAverage();
    const sample = await measureWorkload(contender, workload, { depth, seconds }, new AbortController().signal);
    results.push(summarizeLoad({ ...load, in_flight: depth, ...finishLoadSample() }, sample));
  }
  await Promise.all(writers.map((writer) => writer.close()));
  return results;
}

await runAndExit(() => compare(parseOptions(process.argv.slice(2))));
