/** Builds the report from which a client learns why Raft groups have no leader. */
import { type GroupView, omitCutPeers, type QuorumReport } from '../../../protocol/schema/quorum.js';
import type { Groups } from '../../replication/groups/groups.js';
import type { StatusSources } from './node-status.js';

export function buildQuorumReport({ options, groups, network }: StatusSources, names: readonly string[]): QuorumReport {
  return {
    contacts: [options.id, ...omitCutPeers(network.peers.connected(), options.faults?.activeFaults())],
    views: [...new Set(names)].flatMap((group) => findView(groups, group) ?? []),
  };
}

function findView(groups: Groups, group: string): GroupView | undefined {
  const placement = groups.clusterMap.placement(group);
  // A former replica's own configuration can be stale. If all replicas are down, only other nodes can name them.
  if (placement?.settled && !placement.replicas.includes(groups.multiRaft.self))
    return { group, leader: '', last: 0, voters: placement.replicas, outgoing: [] };
  const replica = groups.replica(group);
  if (replica === undefined || !groups.isMemberOf(replica)) return undefined;
  const { leader, last, configuration } = replica.raft.view();
  return { group, leader, last, voters: configuration.voters, outgoing: configuration.outgoing };
}
