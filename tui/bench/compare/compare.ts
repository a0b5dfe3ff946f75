/** `bench compare`: the same load on Concord and on other servers of this machine, in turns. */
import { ConcordError } from '../../../protocol/errors.js';
import type { NodeState } from '../../../protocol/node-state.js';
import type { Ear } from '../figures.js';
import type { LoadOrder } from '../load.js';
import { runLoad } from '../load.js';
import type { BenchOptions } from '../options.js';
import type { Target } from '../target.js';
import { holdServers, versionOf } from './held-servers.js';
import type { Running } from './processes.js';
import { OTHER_SERVERS, type ServerKind } from './servers.js';
import { type Contender, inTurns, Runs } from './turns.js';

/** A server that is there, and its version. */
type Installed = readonly [ServerKind, string];

/** An aborted signal ends it early, with the medians of what was measured by then. @throws ConcordError */
export async function benchCompare(
  { cluster, nodes, secret, pids }: Pick<Target, 'cluster' | 'nodes' | 'secret' | 'pids'>,
  timeout_ms: number,
  { inFlight, clients, size, seconds, runs }: BenchOptions,
  signal: AbortSignal,
  ear: Ear,
): Promise<void> {
  const installed = await installedServers(ear.note);
  const load = { depths: inFlight, clients, size, names: 0, queues: 1, seconds };
  // What a turn fills is left empty, so that the next one begins like it.
  const shape = { ...load, timeout_ms, slow_disk_ms: null, tidy: true };
  const measured = (order: Pick<LoadOrder, 'kind' | 'nodes' | 'secret' | 'pids'>): Contender['measure'] => {
    return (tell) => runLoad({ ...shape, ...order }, signal, (news) => news.type === 'measured' && tell(news.figures));
  };
  const { version } = (await cluster.admin('status', null)).value as NodeState;
  const concord: Contender = {
    ...{ name: 'Concord', version, command: 'enqueue', nodes: nodes.length, durable: 'majority' },
    measure: measured({ kind: 'queue', nodes, secret, pids: Object.fromEntries(pids) }),
  };
  const found = new Runs();
  ear.note('starting the servers to compare with');
  const held = await holdServers(
    installed.map(([server]) => server),
    signal,
  );
  try {
    const others = installed.map(([{ id, name, command, nodes, durable }, version]): Contender => {
      const { addresses, pids } = held.running.get(id) as Running;
      const measure = measured({ kind: id, nodes: addresses, secret: undefined, pids });
      return { name, version, command, nodes, durable, measure };
    });
    await inTurns([concord, ...others], runs, found, ({ name }, turn) => ear.note(`run ${turn} of ${runs}: ${name}`));
  } finally {
    await held.leave();
    for (const figures of found.medians()) ear.found(figures);
  }
}

/** Names those that are missing, with the packages that have them. @throws ConcordError START_FAILED when none is there */
async function installedServers(note: (text: string) => void): Promise<Installed[]> {
  const versions = await Promise.all(OTHER_SERVERS.map(versionOf));
  const installed = OTHER_SERVERS.flatMap((server, i): Installed[] => {
    const version = versions[i] ?? null;
    return version === null ? [] : [[server, version]];
  });
  const missing = OTHER_SERVERS.filter((_, i) => versions[i] === null);
  const packages = missing.map((server) => `${server.name} (Debian package ${server.package})`).join(', ');
  if (installed.length === 0)
    throw new ConcordError('START_FAILED', `None of the servers to compare with is installed: ${packages}`);
  if (missing.length > 0) note(`skipping servers that are not installed: ${packages}`);
  return installed;
}
