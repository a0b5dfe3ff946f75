/** Pure functions that evaluate the state digests of a Raft group's replicas. */
import type { ComparisonResult, ReplicaDifference } from '../../../protocol/schema/node-state.js';
import { allMembers, isQuorum } from '../../raft/quorum.js';
import type { Configuration, NodeId } from '../../raft/types.js';
import type { TableHashes } from '../../state-machine/digest.js';

/** Compares the replicas' digests, which must all have the same version and be computed at the log entry `index`. */
export function compareDigests(
  index: number,
  digests: ReadonlyMap<NodeId, TableHashes>,
  configuration: Configuration,
): ComparisonResult {
  const members = allMembers(configuration).sort();
  const compared = members.filter((id) => digests.has(id));
  const serialize = (id: NodeId) => JSON.stringify(digests.get(id));
  const agreeingSets = [...new Set(compared.map(serialize))].map((text) =>
    compared.filter((id) => serialize(id) === text),
  );
  const majority = agreeingSets.find((ids) => isQuorum(configuration, (id) => ids.includes(id))) ?? [];
  const nodes = agreeingSets.length > 1 ? compared.filter((id) => !majority.includes(id)) : [];
  const hashes = compared.map((id) => new Map(digests.get(id)));
  const names = new Set(hashes.flatMap((tableHashes) => [...tableHashes.keys()]));
  const tables = [...names]
    .filter((name) => new Set(hashes.map((tableHashes) => tableHashes.get(name))).size > 1)
    .sort();
  return { index, nodes, majority, tables, compared, absent: members.filter((id) => !digests.has(id)) };
}

/** Updates which replicas are known to differ. A replica is cleared only by a comparison that included it. */
export function updateDifference(
  previous: ReplicaDifference | undefined,
  { index, nodes, majority, tables, compared, absent }: ComparisonResult,
): ReplicaDifference | undefined {
  if (compared.length < 2)
    return previous?.nodes.some((id) => [...compared, ...absent].includes(id)) ? previous : undefined;
  const unchecked = previous?.nodes.filter((id) => absent.includes(id)) ?? [];
  if (nodes.length > 0) return { index, nodes: [...nodes, ...unchecked].sort(), majority, tables };
  return previous === undefined || unchecked.length === 0 ? undefined : { ...previous, nodes: unchecked, majority };
}

/**
 * Returns the replica that the leader may rebuild: one that has differed twice in a row from a majority that includes
 * the leader. Any other difference needs an operator, because a rebuild could replace the only correct state.
 */
export function replicaToRebuild(leader: NodeId, older: ComparisonResult, newer: ComparisonResult): NodeId | undefined {
  if (!older.majority.includes(leader) || !newer.majority.includes(leader)) return undefined;
  return newer.nodes.find((id) => older.nodes.includes(id));
}
