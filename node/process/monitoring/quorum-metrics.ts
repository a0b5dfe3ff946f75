/** Metrics that let alerts distinguish a lost quorum from a leader that Prometheus cannot scrape. */
import { majorityOf } from '../../../protocol/schema/primitives/replication.js';
import type { Groups } from '../../replication/groups/groups.js';
import type { Replica } from '../../replication/replicas/replica.js';
import type { MetricsRegistry } from './metrics.js';

export function addQuorumMetrics(metrics: MetricsRegistry, groups: Groups, isConnected: (id: string) => boolean): void {
  metrics.addDynamic('has_leader', () =>
    [...groups.replicas()].flatMap((replica) => {
      const known = hasLeader(replica, groups, isConnected);
      return known === null ? [] : [[{ group: replica.raft.id }, Number(known)] as const];
    }),
  );
  metrics.addDynamic('voters', () =>
    [...groups.replicas()]
      .filter(({ raft }) => raft.isLeader)
      .map(({ raft }) => [{ group: raft.id }, raft.view().configuration.voters.length]),
  );
}

/** Returns whether the Raft group has a leader, or null if this node cannot know. */
function hasLeader({ raft }: Replica, groups: Groups, isConnected: (id: string) => boolean): boolean | null {
  const { self } = groups.multiRaft;
  const { voters } = raft.view().configuration;
  if (raft.isLeader || (voters.includes(self) && raft.leader !== '')) return true;
  // A former replica's own configuration can be stale, so the cluster map decides.
  const replicas = groups.clusterMap.placement(raft.id)?.replicas ?? voters;
  if (voters.includes(self) && replicas.includes(self)) return false;
  // If all replicas of a shard are down, only the other nodes can report it.
  const reachable = replicas.filter((id) => id === self || isConnected(id)).length;
  return replicas.length > 0 && reachable < majorityOf(replicas.length) ? false : null;
}
