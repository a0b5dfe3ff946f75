/** Spreads the shards that prefer an avoided member over their other replicas. All nodes compute the same result. */
import { addCount } from '../../../protocol/util/maps.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import type { Placement } from '../../services/cluster/placements.js';

/** Returns each shard's preferred leader. That is an avoided member only if all replicas of the shard are avoided. */
export function choosePreferredLeaders(
  placements: readonly Pick<Placement, 'group' | 'replicas' | 'leader'>[],
  isAvoided: (id: NodeId) => boolean,
): ReadonlyMap<GroupId, NodeId> {
  const leaders = new Map(placements.map(({ group, leader }) => [group, leader]));
  const counts = new Map<NodeId, number>();
  for (const { leader } of placements) addCount(counts, leader, 1);
  const displaced = placements.filter(({ leader }) => isAvoided(leader)).sort((a, b) => (a.group < b.group ? -1 : 1));
  for (const { group, replicas } of displaced) {
    const [leader] = replicas
      .filter((id) => !isAvoided(id))
      .sort((a, b) => (counts.get(a) ?? 0) - (counts.get(b) ?? 0));
    if (leader === undefined) continue;
    leaders.set(group, leader);
    addCount(counts, leader, 1);
  }
  return leaders;
}
