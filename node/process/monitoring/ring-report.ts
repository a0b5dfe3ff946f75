/** Handles the `ring` request, which explains shard placement according to this node's copy of the cluster map. */
import { ConcordError } from '../../../protocol/errors.js';
import { shardGroupNames } from '../../../protocol/schema/shards.js';
import { describePlacement, explainPlacement } from '../../replication/shards/explain.js';
import type { ClusterMap } from '../../services/cluster/cluster-map.js';

export type RingReport =
  /** `share` is the node's fraction of all shard replicas, from 0 to 1. */
  | { readonly nodes: readonly { readonly id: string; readonly share: number; readonly replicas: number }[] }
  | {
      readonly name: string;
      readonly group: string;
      readonly replicas: readonly string[];
      /** The shard's preferred leader, or null if it has none. */
      readonly leader: string | null;
      readonly epoch: number;
      readonly why: string;
    };

/** Explains where a queue or key is placed, or all nodes' shares if `name` is ''. @throws ConcordError NOT_FOUNDED */
export function buildRingReport(map: ClusterMap, name: string): RingReport {
  const { info } = map;
  if (info === undefined) throw new ConcordError('NOT_FOUNDED');
  const placements = shardGroupNames(info.shards).flatMap((group) => map.placement(group) ?? []);
  const members = [...map.members()];
  if (name === '') {
    const totalReplicas = placements.reduce((sum, { replicas }) => sum + replicas.length, 0);
    const nodes = members.map(({ id }) => {
      const count = placements.filter(({ replicas }) => replicas.includes(id)).length;
      return { id, share: Math.round((1000 * count) / totalReplicas) / 1000, replicas: count };
    });
    return { nodes };
  }
  const activeMembers = members.filter(({ state }) => state === 'member').map(({ id }) => id);
  const explanation = explainPlacement(
    name,
    placements.map(({ replicas, leader }) => ({ replicas, leader: leader || null })),
    activeMembers,
    (id) => map.zoneOf(id),
  );
  const { group } = explanation;
  const { replicas = [], leader = '', epoch = 0 } = map.placement(group) ?? {};
  return { name, group, replicas, leader: leader || null, epoch, why: describePlacement(name, explanation) };
}
