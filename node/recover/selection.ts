/** Decides which surviving replica of a Raft group is used. Logs are never merged. Pure. */
import type { Configuration } from '../raft/types.js';
import type { Placement } from '../services/cluster/placements.js';

interface Candidate {
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly checkpoint: { readonly index: number };
}

/** Sorts by Raft's election rule, the most recent log first. Of equal logs, the one with least to replay is first. */
export function rankReplicas<C extends Candidate>(replicas: readonly C[]): C[] {
  return replicas.toSorted(
    (a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex || b.checkpoint.index - a.checkpoint.index,
  );
}

/**
 * False for a former replica. A node keeps the log of a shard that has moved away, and that log can be arbitrarily old.
 * A node that was down during the move is still in its own configuration, so the cluster map is checked too.
 */
export function isCurrentReplica(
  node: string,
  { voters, outgoing, learners }: Configuration,
  placement: Pick<Placement, 'replicas' | 'settled'> | undefined,
): boolean {
  if (![...voters, ...outgoing, ...learners].includes(node)) return false;
  return placement === undefined || !placement.settled || placement.replicas.includes(node);
}
