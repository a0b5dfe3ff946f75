/** Runs seeded sequences of faults, and compares the TUI's claims with the truth each time the cluster has settled. */
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { LIMITS } from '../../../protocol/limits.js';
import { renderState } from '../../support/tui/rendered-screen.js';
import { SimulatedCluster } from '../cluster/cluster.js';
import { waitForLeader } from '../scenarios/scenario-helpers.js';
import { findFalseClaims, type SettledStep } from './claims.js';
import {
  CACHED_KEYS,
  findToken,
  inspectNodes,
  probeGroups,
  queueIn,
  runningNodes,
  type Truth,
} from './ground-truth.js';
import { EventHistory } from './history-claims.js';
import { RandomFaults } from './random-faults.js';
import { SimulatedScreen } from './simulated-screen.js';

const STEPS_PER_SEED = 3;
/** The time that the nodes and the TUI get to notice a fault or a repair. */
const SETTLE_MS = 8000;
/** Leaders, leases and cache lines must not have changed for this long before a comparison. */
const STABLE_MS = 2000;
const SETTLE_ATTEMPTS_MAX = 8;
const LOAD_INTERVAL_MS = 400;

const isServed = ({ leader }: Truth['groups'][number]) => leader !== null;

/** The situations in which a wrong model would make a false claim. */
const SITUATIONS: Readonly<Record<string, (step: SettledStep) => boolean>> = {
  'a healed cluster': ({ nodes }) => nodes.every(({ peers }) => peers.length === nodes.length - 1),
  'a recovery from an outage': ({ groups, history }) =>
    groups.every(isServed) && history.some((truth) => !truth.groups.every(isServed)),
  'no available group': ({ groups }) => !groups.some(isServed),
  'some unavailable groups': ({ groups }) => groups.some(isServed) && !groups.every(isServed),
  'a leader on the smaller side': ({ nodes }) =>
    nodes.some(({ leads, peers }) => leads.length > 0 && 2 * (peers.length + 1) < nodes.length),
  'a cut link between nodes with a common peer': ({ nodes }) =>
    nodes.some((a) => nodes.some((b) => a.peers.includes(b.id) && a.peers.length !== b.peers.length)),
  'a paused node without a supervisor': ({ nodes, isLocal }) =>
    !isLocal && nodes.some(({ process }) => process === 'paused'),
  'an owner without a lease beside a valid copy': ({ nodes }) =>
    CACHED_KEYS.some(
      (key) =>
        nodes.some(({ hasLease, lines }) => !hasLease && lines[key] === 'E') &&
        nodes.some(({ hasLease, lines }) => hasLease && key in lines),
    ),
};

export const SITUATION_NAMES = Object.keys(SITUATIONS);

/** Fails if the TUI makes a false claim. Returns the names of the situations that the seed has reached. */
export async function checkScreenSeed(seed: number): Promise<string[]> {
  const nodeIds = ['n1', 'n2', 'n3', 'n4', 'n5'].slice(0, seed % 2 === 0 ? 3 : 5);
  const isInjected = seed % 3 === 0;
  const cluster = new SimulatedCluster(seed, { nodeIds, shards: nodeIds.length - 1, allowsFaultInjection: isInjected });
  cluster.start(...nodeIds);
  for (const group of cluster.groups) await waitForLeader(cluster, group);
  const connect = (name: string) => cluster.result(cluster.client(name, { ttl_ms: LIMITS.ttl_ms_max }));
  const isLocal = cluster.randomBelow(2) === 0;
  const screen = new SimulatedScreen(cluster, await connect('screen'), isLocal);
  const [prober, user] = [await connect('prober'), await connect('user')];
  const faults = new RandomFaults(cluster, isInjected ? user : null);
  const observe = () => observeSettled(cluster, faults, screen, prober);
  const tokenOf = (lock: string) => findToken(cluster, lock);
  const events = new EventHistory();
  screen.onAction = () => events.observe(screen.store.get().feed);
  await fillPanels(cluster, user);
  await accessKeys(cluster, user);
  const history: Truth[] = [await observe()];
  const changes: string[] = [];
  const failures: string[] = [];
  const reached: string[] = [];
  for (let i = 0; i < STEPS_PER_SEED; i++) {
    const startedAt = cluster.time.now();
    const isLoaded = cluster.randomBelow(2) === 0;
    const stopLoad = isLoaded ? startLoad(cluster, user) : () => {};
    changes.push(`${await cluster.result(faults.applyNext())}${isLoaded ? ' under load' : ''}`);
    screen.reportProcesses();
    await cluster.advance(SETTLE_MS - STABLE_MS);
    if (cluster.randomBelow(2) === 0) await accessKeys(cluster, user);
    const step = { ...(await observe()), isLocal, startedAt, history: [...history], tokenOf };
    stopLoad();
    const claims = findFalseClaims(step, await renderState(step.state), events);
    if (claims.length > 0) failures.push(`after ${changes.join('; ')}`, describeGroups(step), ...claims);
    reached.push(...SITUATION_NAMES.filter((name) => SITUATIONS[name]?.(step)));
    history.push(step);
  }
  if (failures.length > 0)
    expect.fail([`seed ${seed}, ${nodeIds.length} ${isLocal ? 'local' : 'remote'} nodes`, ...failures].join('\n'));
  return reached;
}

async function observeSettled(
  cluster: SimulatedCluster,
  faults: RandomFaults,
  screen: SimulatedScreen,
  prober: Cluster,
) {
  const group = cluster.groups[cluster.randomBelow(cluster.groups.length)] ?? '';
  screen.store.dispatch({ kind: 'view', ...screen.store.get().view, focus: group });
  for (let attempt = 0; attempt < SETTLE_ATTEMPTS_MAX; attempt++) {
    const nodes = inspectNodes(cluster, faults.isBlocked);
    const hasChanged = () => !isDeepStrictEqual(inspectNodes(cluster, faults.isBlocked), nodes);
    await cluster.advance(STABLE_MS);
    // Read the screen first, because the commands and the probes make idle nodes report.
    const state = screen.store.get();
    if (hasChanged()) continue;
    const [results, groups] = await cluster.result(
      Promise.all([screen.runCommands(group), probeGroups(cluster, prober)]),
    );
    if (!hasChanged()) return { nodes, groups, state, results };
  }
  throw new Error(`the cluster does not settle:\n${cluster.trace.slice(-30).join('\n')}`);
}

function describeGroups({ groups }: Truth): string {
  return groups.map(({ id, voters, leader }) => `${id} (${voters.join(' ')}): ${leader ?? 'unavailable'}`).join(', ');
}

async function fillPanels(cluster: SimulatedCluster, client: Cluster): Promise<void> {
  await cluster.result(client.lock('deploy').acquire());
  await cluster.result(client.files.put('readme', Buffer.from('text')));
}

/** Reads or writes each key on a random node. */
async function accessKeys(cluster: SimulatedCluster, client: Cluster): Promise<void> {
  const running = runningNodes(cluster);
  const calls = CACHED_KEYS.map((key) => {
    const options = { node: running[cluster.randomBelow(running.length)] ?? '', timeout_ms: 1000 };
    return cluster.randomBelow(2) === 0
      ? client.cache({ durability: 'memory' }).set(key, 1, options)
      : client.cache().get(key, options);
  });
  await cluster.result(Promise.allSettled(calls));
}

/** Enqueues to one shard, so that the nodes without its replicas stay idle. Returns a function that stops the load. */
function startLoad(cluster: SimulatedCluster, client: Cluster): () => void {
  const queue = client.queue(queueIn(client, `s${cluster.randomBelow(cluster.groups.length - 1)}`));
  let timer = cluster.testProcess.after(0, function enqueue() {
    queue.enqueue(0, { timeout_ms: LOAD_INTERVAL_MS }).catch(() => {});
    timer = cluster.testProcess.after(LOAD_INTERVAL_MS, enqueue);
  });
  return () => timer.cancel();
}
