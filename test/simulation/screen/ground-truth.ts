/** Reads the true state of a cluster from the simulator, without status reports and without the code of the TUI. */
import type { CallOptions, Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import type { LineState } from '../../../protocol/schema/services/cache.js';
import type { SimulatedCluster } from '../cluster/cluster.js';

const PROBE_TIMEOUT_MS = 1000;

export const CACHED_KEYS = ['city', 'river', 'stock', 'total'];

export interface NodeTruth {
  readonly id: string;
  readonly process: 'running' | 'paused' | 'killed';
  /** The running nodes with which this node can exchange messages in both directions. */
  readonly peers: readonly string[];
  /** The Raft groups in which the node acts as leader. */
  readonly leads: readonly string[];
  readonly hasLease: boolean;
  /** The cache lines that the node has in memory, whether or not it can serve them. */
  readonly lines: Readonly<Record<string, LineState>>;
  /** The number of cache lines that were invalidated since the node started. Absent unless the node is running. */
  readonly invalidations?: number;
}

export interface GroupTruth {
  readonly id: string;
  readonly voters: readonly string[];
  /** The node that committed a command, or null if the command failed. */
  readonly leader: string | null;
}

export interface Truth {
  readonly nodes: readonly NodeTruth[];
  readonly groups: readonly GroupTruth[];
}

export function lostGroups({ groups }: Truth): string[] {
  return groups.flatMap(({ id, leader }) => (leader === null ? id : []));
}

export function runningNodes(cluster: SimulatedCluster): string[] {
  return cluster.ids.filter((id) => cluster.machine(id).process?.paused === false);
}

export function inspectNodes(cluster: SimulatedCluster, isBlocked: (from: string, to: string) => boolean): NodeTruth[] {
  const running = runningNodes(cluster);
  return cluster.ids.map((id) => {
    if (!running.includes(id))
      return { id, process: cluster.isUp(id) ? 'paused' : 'killed', peers: [], leads: [], hasLease: false, lines: {} };
    const { host } = cluster.node(id).cache;
    const lines = CACHED_KEYS.map((key) => [key, host.controller.stateOf(key) ?? 'I'] as const);
    return {
      id,
      process: 'running',
      peers: running.filter((peer) => peer !== id && !isBlocked(id, peer) && !isBlocked(peer, id)),
      leads: cluster.groups.filter((group) => cluster.leaders(group).includes(id)),
      hasLease: host.hasLease(),
      invalidations: host.controller.history.counts.invalidations,
      lines: Object.fromEntries(lines.filter(([, state]) => state !== 'I')),
    };
  });
}

export function findToken(cluster: SimulatedCluster, lock: string): number | undefined {
  const holds = runningNodes(cluster).flatMap((id) => cluster.node(id).groups.locks.exclusiveHoldOf(lock) ?? []);
  return holds[0]?.lock.token;
}

/** Sends a command to each Raft group. `client` must reach every node. */
export function probeGroups(cluster: SimulatedCluster, client: Cluster): Promise<GroupTruth[]> {
  const probe = async (id: string): Promise<GroupTruth> => {
    const voters = cluster.groupMembers(id);
    try {
      return { id, voters, leader: await commitCommand(client, id, `probe-${Math.floor(cluster.time.now())}`) };
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      cluster.note(`the probe of ${id} failed: ${error.message}`);
      return { id, voters, leader: null };
    }
  };
  return Promise.all(cluster.groups.map(probe));
}

/** Returns the node that committed the command. `name` must be new. */
async function commitCommand(client: Cluster, group: string, name: string): Promise<string> {
  let node = '';
  const options: CallOptions = { timeout_ms: PROBE_TIMEOUT_MS, onReceipt: (receipt) => ({ node } = receipt) };
  if (group === COORDINATION_GROUP) await client.lock(name).acquire({ ...options, wait_ms: 0 });
  else await client.queue(queueIn(client, group)).enqueue(name, options);
  return node;
}

export function queueIn(client: Cluster, shard: string): string {
  for (let i = 0; ; i++) if (client.groupOf(`q${i}`) === shard) return `q${i}`;
}

/** Returns the sets of running nodes that reach each other, directly or through other nodes. */
export function findSides({ nodes }: Truth): string[][] {
  let sides: string[][] = [];
  for (const { id, peers } of nodes.filter(({ process }) => process === 'running')) {
    const joined = sides.filter((side) => side.some((peer) => peers.includes(peer)));
    sides = [...sides.filter((side) => !joined.includes(side)), [...joined.flat(), id].sort()];
  }
  return sides.sort();
}

/** True if one of the voters reaches a majority of them, even without the node `failed`. */
export function hasConnectedMajority({ nodes }: Truth, { voters }: GroupTruth, failed = ''): boolean {
  const counts = (id: string) => voters.includes(id) && id !== failed;
  return nodes.some(({ id, peers }) => counts(id) && 2 * (peers.filter(counts).length + 1) > voters.length);
}
