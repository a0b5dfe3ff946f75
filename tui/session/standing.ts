/** How a group stands: which of its voters count, and whose failure would stop it. Pure arithmetic of majorities. */
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { NodeState } from '../../protocol/node-state.js';
import { majorityOf } from '../../protocol/replication.js';

/** A voter as far as it is known. */
export interface VoterStatus {
  readonly id: string;
  /** It is there, and follows the leader, if there is one. */
  readonly alive: boolean;
  /** It is there and has no vote, since part of its data was damaged. Alive, it keeps and acknowledges entries for the leader. */
  readonly repairing: boolean;
}

/** What follows from them. */
export interface QuorumHealth {
  /** `edge`: it works, and there is a node whose failure would stop it. */
  readonly level: 'safe' | 'edge' | 'lost';
  /** Voters that are alive and have their vote. */
  readonly alive: number;
  readonly majority: number;
  /** Each of these alone would stop it by failing. */
  readonly critical: readonly string[];
  /** Without their vote, whether they follow yet or not. */
  readonly repairing: readonly string[];
}

/**
 * A group with a leader works while a majority acknowledges what it sends, those under repair among them; one without needs a majority
 * of votes to get one.
 */
export function computeQuorumHealth(voters: readonly VoterStatus[], leader: string): QuorumHealth {
  const majority = majorityOf(voters.length);
  const alive = voters.filter((voter) => voter.alive);
  const survivesLossOf = (failed: string) => {
    const remaining = alive.filter(({ id }) => id !== failed);
    const hasLeader = leader !== '' && leader !== failed;
    return (hasLeader ? remaining : remaining.filter(({ repairing }) => !repairing)).length >= majority;
  };
  const isLost = !survivesLossOf('');
  const critical = isLost ? [] : alive.map(({ id }) => id).filter((id) => !survivesLossOf(id));
  return {
    level: isLost ? 'lost' : critical.length > 0 ? 'edge' : 'safe',
    alive: alive.filter(({ repairing }) => !repairing).length,
    majority,
    critical,
    repairing: voters.filter(({ repairing }) => repairing).map(({ id }) => id),
  };
}

/**
 * True if the reporting member exchanges heartbeats with node `id`: evidence that the node works, for a client that
 * cannot reach it. An open connection is not enough, because it can outlast a hung process.
 */
export function confirmsPeerUp(
  { members, responsive }: Partial<Pick<NodeState, 'members' | 'responsive'>>,
  groups: NodeState['groups'],
  id: string,
): boolean {
  if (responsive === undefined || !members?.some((member) => member.id === id && member.connected)) return false;
  return responsive.includes(id) || groups[COORDINATION_GROUP]?.leader === id;
}
