/** What a node says of the ring: how the shards lie on the members, and why a name lives where it does. As far as it knows the map. */
import { ConcordError } from '../../protocol/errors.js';
import { shardGroupNames } from '../../protocol/shards.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import { describePlacement, explainPlacement } from '../shards/explain.js';

/** What it answers to `ring`. */
export type RingReport =
  /** share: of all replicas of shards, 0 to 1. */
  | { readonly nodes: readonly { readonly id: string; readonly share: number; readonly replicas: number }[] }
  | {
      readonly name: string;
      readonly group: string;
      readonly replicas: readonly string[];
      /** The member that should lead it, or null. */
      readonly leader: string | null;
      readonly epoch: number;
      readonly why: string;
    };

/** About the queue or key of that name, or about all members when it is ''. @throws ConcordError NOT_FOUNDED */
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
