/** The cluster that a bench is about: one made for it, or the one that its user names. */
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { NodeState } from '../../protocol/node-state.js';
import { shardsPerLeaderMax } from '../../protocol/shards.js';
import type { FaultMode, Supervisor } from '../cluster/types.js';
import { pollUntil } from '../control-flow.js';
import type { GlobalOptions } from '../options.js';
import { createClusterHandle } from '../plain/line-mode.js';
import { fetchNodeState } from '../session/first-start.js';
import { isLocalNode } from './proc.js';

/** How long the nodes of a cluster of its own may take to agree, and those of another to answer as far as they run, ms. */
const SETTLE_TIMEOUT_MS = 30_000;
const CONNECT_TIMEOUT_MS = 2000;
const POLL_INTERVAL_MS = 20;

/** A cluster, and a client of it that puts no load on it. */
export interface BenchTarget {
  readonly cluster: Cluster;
  /** Of the nodes that were made for this bench and go with it; null for somebody else's. */
  readonly supervisor: Supervisor | null;
  /** Addresses of the nodes that can be reached. */
  readonly reachableAddresses: readonly string[];
  /** Shown to them, where they ask for one. */
  readonly secret: string | undefined;
  /** Processes of the nodes on this machine, by node. */
  readonly pids: ReadonlyMap<string, number>;
  close(): Promise<void>;
}

/** Makes a cluster, whose nodes take these faults, or connects to that of --connect. @throws ConcordError */
export async function openBenchTarget(options: GlobalOptions, faults: FaultMode): Promise<BenchTarget> {
  const temp = options.connect.length === 0;
  const handle = createClusterHandle({ ...options, temp, follow: true }, faults);
  try {
    const cluster = await handle.context.cluster();
    const supervisor = await handle.context.supervisor();
    if (supervisor === null) await waitForConnections(cluster);
    else await waitUntilSettled(cluster, supervisor.nodes.length);
    return {
      cluster,
      supervisor,
      ...(supervisor === null ? await listReachableNodes(cluster) : listSupervisedNodes(supervisor)),
      secret: handle.loginEnv.env.network.identity?.trust?.secrets?.map(({ text }) => text).join(' '),
      close: () => handle.close(),
    };
  } catch (error) {
    await handle.close();
    throw error;
  }
}

/** All nodes of a cluster made for the bench, also one whose connection is lost at the moment: the machine may be busy. */
function listSupervisedNodes({ nodes }: Pick<Supervisor, 'nodes'>): Pick<BenchTarget, 'reachableAddresses' | 'pids'> {
  return {
    reachableAddresses: nodes.map(({ address }) => address),
    pids: new Map(nodes.flatMap(({ id, pid }) => (pid === null ? [] : [[id, pid]]))),
  };
}

async function listReachableNodes(cluster: Cluster): Promise<Pick<BenchTarget, 'reachableAddresses' | 'pids'>> {
  const connected = cluster.members.filter((member) => member.connected);
  const states = await Promise.all(connected.map(({ id }) => fetchNodeState(cluster, id)));
  const local = states.filter((state) => state !== null && isLocalNode(state)) as NodeState[];
  return {
    reachableAddresses: connected.map(({ address }) => address),
    pids: new Map(local.map(({ node, pid }) => [node, pid])),
  };
}

/**
 * Waits until so many nodes are there, agree on leaders, are brought up to date, and each leads its share of the shards: what is left of
 * that would go on under load. @throws ConcordError START_FAILED
 */
export async function waitUntilSettled(cluster: Cluster, count: number): Promise<void> {
  const isSettled = async () => {
    const connected = cluster.members.filter((member) => member.connected);
    const states = await Promise.all(connected.map(({ id }) => fetchNodeState(cluster, id)));
    const isConverged = [COORDINATION_GROUP, cluster.groupOf()].every((group) => hasConverged(states, group));
    return states.length === count && isConverged && isLeadershipBalanced(states);
  };
  if (await pollUntil(isSettled, SETTLE_TIMEOUT_MS, POLL_INTERVAL_MS)) return;
  const message = `the ${count} nodes did not form a stable cluster within ${SETTLE_TIMEOUT_MS / 1000} s`;
  throw new ConcordError('START_FAILED', message);
}

/** True when all answer, and those that take part in the group have the same leader in the same term, and have applied the same. */
export function hasConverged(states: readonly (Pick<NodeState, 'groups'> | null)[], group: string): boolean {
  if (states.includes(null)) return false;
  const views = states.map((state) => state?.groups[group]).filter((view) => view !== undefined);
  const [first] = views;
  return (
    first !== undefined &&
    first.leader !== '' &&
    views.every(
      (view) =>
        view.leader === first.leader &&
        view.term === first.term &&
        view.applied === first.last &&
        view.last === first.last,
    )
  );
}

/** True when leaders are handed over no more. */
function isLeadershipBalanced(states: readonly (NodeState | null)[]): boolean {
  const shardsOf = (state: NodeState | null) =>
    Object.entries(state?.groups ?? {}).filter(([group]) => group !== COORDINATION_GROUP);
  return states.every((state) => {
    const shards = shardsOf(state);
    return (
      shards.filter(([, { role }]) => role === 'leader').length <= shardsPerLeaderMax(shards.length, states.length)
    );
  });
}

/** Some nodes of somebody else's cluster may be down: it is measured as it is. */
async function waitForConnections(cluster: Cluster): Promise<void> {
  const isConnected = () =>
    cluster.members.every((member) => member.connected) && cluster.leaderOf(cluster.groupOf()) !== '';
  await pollUntil(isConnected, CONNECT_TIMEOUT_MS, POLL_INTERVAL_MS);
}
