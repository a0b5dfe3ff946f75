/** Computes a Raft group's quorum health: which voters count, and whose failure would stop the group. Pure. */

import { countSpareVoters, type VoterSets } from '../../protocol/schema/failure-tolerance.js';
import type { NodeState } from '../../protocol/schema/node-state.js';
import { majorityOf } from '../../protocol/schema/primitives/replication.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';

export interface VoterStatus {
  readonly id: string;
  /** True if the voter is up, can store entries, and follows the leader, if it has a link to one. */
  readonly alive: boolean;
  /** True if corrupt data has suspended the voter's vote. It still stores and acknowledges entries while alive. */
  readonly repairing: boolean;
}

export interface QuorumHealth {
  /** `edge` means that the group works, but the failure of a single node would stop it. */
  readonly level: 'safe' | 'edge' | 'lost';
  /** The voter that reaches the most voters; '' if none is alive. A quorum is on its side of a partition. */
  readonly hub: string;
  /** The number of voters. In a joint configuration, the three numbers describe the set with the fewest to spare. */
  readonly voters: number;
  /** The number of voters that are alive, can vote and reach `hub`. */
  readonly alive: number;
  readonly majority: number;
  /** The voters whose individual failure would stop the group. */
  readonly criticalVoters: readonly string[];
  /** The voters that are under repair and cannot vote, whether or not they follow the leader yet. */
  readonly repairing: readonly string[];
}

/** Computes quorum health. Replicas under repair count toward a leader's majority, but not in an election. */
export function computeQuorumHealth(
  voters: readonly VoterStatus[],
  leader: string,
  isCut: (a: string, b: string) => boolean = () => false,
  voterSets: VoterSets = [voters.map(({ id }) => id)],
): QuorumHealth {
  const alive = voters.filter((voter) => voter.alive);
  const electors = alive.filter(({ repairing }) => !repairing);
  const listReached = (from: string, among: readonly VoterStatus[], failed = '') =>
    among.map(({ id }) => id).filter((id) => id !== failed && !isCut(from, id));
  const countSpare = (ids: readonly string[], sets = voterSets) => countSpareVoters(sets, (id) => ids.includes(id));
  const survivesLossOf = (failed: string) =>
    (leader !== '' && leader !== failed && countSpare(listReached(leader, alive, failed)) >= 0) ||
    electors.some(({ id }) => id !== failed && countSpare(listReached(id, electors, failed)) >= 0);
  const hub =
    electors.toSorted((a, b) => listReached(b.id, alive).length - listReached(a.id, alive).length)[0]?.id ?? '';
  const reached = listReached(hub, electors);
  const [weakest = []] = voterSets.toSorted((a, b) => countSpare(reached, [a]) - countSpare(reached, [b]));
  const isLost = !survivesLossOf('');
  const criticalVoters = isLost ? [] : alive.map(({ id }) => id).filter((id) => !survivesLossOf(id));
  return {
    level: isLost ? 'lost' : criticalVoters.length > 0 ? 'edge' : 'safe',
    hub,
    voters: weakest.length,
    alive: weakest.filter((id) => reached.includes(id)).length,
    majority: majorityOf(weakest.length),
    criticalVoters,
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
