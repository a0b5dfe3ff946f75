/** Evaluates the digests of a Raft group's replicas. Pure. */
import type { ComparisonResult, ReplicaDifference } from '../../protocol/node-state.js';
import { everyone, isQuorum } from '../raft/quorum.js';
import type { Configuration, NodeId } from '../raft/types.js';
import type { TableHashes } from '../services/digest.js';

/** Compares digests of the same version, all as of the entry at `index`. */
export function compareDigests(
  index: number,
  digests: ReadonlyMap<NodeId, TableHashes>,
  configuration: Configuration,
): ComparisonResult {
  const members = everyone(configuration).sort();
  const compared = members.filter((id) => digests.has(id));
  const textOf = (id: NodeId) => JSON.stringify(digests.get(id));
  const classes = [...new Set(compared.map(textOf))].map((text) => compared.filter((id) => textOf(id) === text));
  const majority = classes.find((ids) => isQuorum(configuration, (id) => ids.includes(id))) ?? [];
  const nodes = classes.length > 1 ? compared.filter((id) => !majority.includes(id)) : [];
  const hashes = compared.map((id) => new Map(digests.get(id)));
  const names = new Set(hashes.flatMap((one) => [...one.keys()]));
  const tables = [...names].filter((name) => new Set(hashes.map((one) => one.get(name))).size > 1).sort();
  return { index, nodes, majority, tables, compared, absent: members.filter((id) => !digests.has(id)) };
}

/** The difference that is known after a comparison. A replica is cleared only by a comparison that it took part in. */
export function differenceAfter(
  before: ReplicaDifference | undefined,
  { index, nodes, majority, tables, compared, absent }: ComparisonResult,
): ReplicaDifference | undefined {
  if (compared.length < 2)
    return before?.nodes.some((id) => [...compared, ...absent].includes(id)) ? before : undefined;
  const unchecked = before?.nodes.filter((id) => absent.includes(id)) ?? [];
  if (nodes.length > 0) return { index, nodes: [...nodes, ...unchecked].sort(), majority, tables };
  return before === undefined || unchecked.length === 0 ? undefined : { ...before, nodes: unchecked, majority };
}

/**
 * The replica that the leader may rebuild: one that has differed twice in a row from a majority that includes the
 * leader. Any other difference needs an operator, because a rebuild could then replace the only correct state.
 */
export function replicaToRebuild(
  leader: NodeId,
  first: ComparisonResult,
  second: ComparisonResult,
): NodeId | undefined {
  if (!first.majority.includes(leader) || !second.majority.includes(leader)) return undefined;
  return second.nodes.find((id) => first.nodes.includes(id));
}
