/** Opens the cluster for a benchmark: a temporary cluster, or the one that `--connect` names. */
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { NodeState } from '../../../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { shardsPerLeaderMax } from '../../../../protocol/schema/shards.js';
import type { GlobalOptions } from '../../../config/global-options.js';
import { fetchNodeState } from '../../../connection/bootstrap-wait.js';
import { createClusterHandle } from '../../../line-mode/line-mode.js';
import { pollUntil } from '../../../platform/control-flow.js';
import type { FaultMode, Supervisor } from '../../../supervisor/types.js';
import { isLocalNode } from '../measurement/proc.js';

/** Time for a temporary cluster to elect and balance its leaders, and for its replicas to catch up. */
const STABLE_CLUSTER_TIMEOUT_MS = 30_000;
/** Time to reach the nodes of an existing cluster. */
const CONNECT_TIMEOUT_MS = 2000;
const POLL_INTERVAL_MS = 20;

/** The cluster under test, with a client that generates no load. */
export interface BenchTarget {
  readonly cluster: Cluster;
  /** The supervisor of the benchmark's temporary cluster; null for an existing cluster. */
  readonly supervisor: Supervisor | null;
  readonly reachableAddresses: readonly string[];
  readonly secret: string | undefined;
  readonly pids: ReadonlyMap<string, number>;
  close(): Promise<void>;
}

/** Starts a temporary cluster in the given fault mode, unless `--connect` is set. @throws ConcordError */
export async function openBenchTarget(
  options: GlobalOptions,
  faults: FaultMode,
  shards?: number,
): Promise<BenchTarget> {
  const temp = options.connect.length === 0;
  const handle = createClusterHandle({ ...options, temp, follow: true }, faults, shards);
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

/** Lists all nodes of the temporary cluster, even one that is briefly disconnected because the machine is busy. */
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
 * Waits until `count` nodes are connected, agree on the leaders, are caught up and lead their share of the shards.
 * Otherwise that work would continue during the measurement.
 * @throws ConcordError START_FAILED
 */
export async function waitUntilSettled(cluster: Cluster, count: number): Promise<void> {
  const isSettled = async () => {
    const connected = cluster.members.filter((member) => member.connected);
    const states = await Promise.all(connected.map(({ id }) => fetchNodeState(cluster, id)));
    const isConverged = [COORDINATION_GROUP, cluster.groupOf()].every((group) => hasConverged(states, group));
    return states.length === count && isConverged && isLeadershipBalanced(states);
  };
  if (await pollUntil(isSettled, STABLE_CLUSTER_TIMEOUT_MS, POLL_INTERVAL_MS)) return;
  const message = `the ${count} nodes did not form a stable cluster within ${STABLE_CLUSTER_TIMEOUT_MS / 1000} s`;
  throw new ConcordError('START_FAILED', message);
}

/** True if all nodes responded, and the group's replicas agree on leader and term and have applied all entries. */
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

/** True if no node leads more than its share of the shards, so that no leadership transfer is due. */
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

/** Waits briefly for all nodes and a leader. An existing cluster with nodes down is measured as it is. */
async function waitForConnections(cluster: Cluster): Promise<void> {
  const isConnected = () =>
    cluster.members.every((member) => member.connected) && cluster.leaderOf(cluster.groupOf()) !== '';
  await pollUntil(isConnected, CONNECT_TIMEOUT_MS, POLL_INTERVAL_MS);
}
