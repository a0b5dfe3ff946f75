/** `bench compare`: runs the same load on Concord and on other servers on this machine, in interleaved runs. */
import { ConcordError } from '../../../../protocol/errors.js';
import type { NodeState } from '../../../../protocol/schema/node-state.js';
import { CACHE_SERVICE } from '../../../../protocol/schema/services/cache.js';
import { type ComparedServer, OTHER_SERVERS } from '../drivers/servers.js';
import { type LoadRequest, runLoadProcess } from '../load/load-process.js';
import type { BenchOptions } from '../load/options.js';
import type { BenchTarget } from '../load/target.js';
import type { BenchReporter } from '../measurement/results.js';
import { ComparisonRuns, type Contender, runInterleaved } from './interleaved-runs.js';
import { detectServerVersion, startServers } from './server-host.js';
import type { RunningServer } from './server-processes.js';

/** A cache value has a lower limit than a message. The encoding of a large buffer adds 5 bytes. */
const PUT_BYTES_MAX = CACHE_SERVICE.limits.value_bytes_max.value - 5;

type ServerWithVersion = readonly [ComparedServer, string];

/** Aborting the signal ends the comparison early, with the medians of the runs so far. @throws ConcordError */
export async function benchCompare(
  target: Pick<BenchTarget, 'cluster' | 'reachableAddresses' | 'secret' | 'pids'>,
  timeout_ms: number,
  { inFlight, clients, size, seconds, runs }: BenchOptions,
  signal: AbortSignal,
  reporter: BenchReporter,
): Promise<void> {
  const { cluster, reachableAddresses, secret, pids } = target;
  const installed = await findInstalledServers(reporter.onProgress);
  const load = { depths: inFlight, clients, size, names: 0, queues: 1, seconds };
  const common = { ...load, timeout_ms, slow_disk_ms: null, tidy: true };
  const createMeasure = (request: Pick<LoadRequest, 'kind' | 'nodes' | 'secret' | 'pids'>): Contender['measure'] => {
    const fullRequest = { ...common, ...request };
    return (onResult) =>
      runLoadProcess(fullRequest, signal, (event) => event.type === 'measured' && onResult(event.figures));
  };
  const { version } = (await cluster.admin('status', null)).value as NodeState;
  const access = { nodes: reachableAddresses, secret, pids: Object.fromEntries(pids) };
  const enqueues: Contender = {
    ...{ name: 'Concord', version, command: 'enqueue', nodes: reachableAddresses.length, durable: 'majority' },
    workload: 'enqueue',
    measure: createMeasure({ kind: 'queue', ...access }),
  };
  const puts: Contender = {
    ...enqueues,
    // Scripts select the result of the enqueues by the name "Concord".
    name: 'Concord-KV',
    command: 'set',
    workload: 'put',
    measure: createMeasure({ kind: 'put', ...access }),
  };
  const concord = [enqueues];
  if (size <= PUT_BYTES_MAX) concord.push(puts);
  else reporter.onProgress(`skipping ${puts.name}, which requires a --size of at most ${PUT_BYTES_MAX}`);
  const results = new ComparisonRuns();
  reporter.onProgress('starting the servers to compare with');
  const servers = await startServers(
    installed.map(([server]) => server),
    signal,
  );
  try {
    const others = installed.map(([{ id, name, command, workload, nodes, durable }, version]): Contender => {
      const { addresses, pids } = servers.running.get(id) as RunningServer;
      const measure = createMeasure({ kind: id, nodes: addresses, secret: undefined, pids });
      return { name, version, command, workload, nodes, durable, measure };
    });
    await runInterleaved([...concord, ...others], runs, results, ({ name }, run) =>
      reporter.onProgress(`run ${run} of ${runs}: ${name}`),
    );
  } finally {
    await servers.stop();
    for (const result of results.medians()) reporter.onResult(result);
  }
}

/** Reports missing servers with their Debian packages. @throws ConcordError START_FAILED if none is installed */
async function findInstalledServers(onProgress: (text: string) => void): Promise<ServerWithVersion[]> {
  const versions = await Promise.all(OTHER_SERVERS.map(detectServerVersion));
  const installed = OTHER_SERVERS.flatMap((server, i): ServerWithVersion[] => {
    const version = versions[i] ?? null;
    return version === null ? [] : [[server, version]];
  });
  const missing = OTHER_SERVERS.filter((_, i) => versions[i] === null);
  const packages = missing.map((server) => `${server.name} (Debian package ${server.debianPackage})`).join(', ');
  if (installed.length === 0)
    throw new ConcordError('START_FAILED', `None of the servers to compare with is installed: ${packages}`);
  if (missing.length > 0) onProgress(`skipping servers that are not installed: ${packages}`);
  return installed;
}
