/** Derives from the cluster status which leaderships a drained node still has, and why they cannot move. Pure. */

import { diskFailureOf, findNewestReplica, isUp } from '../../../../protocol/schema/cluster-reports.js';
import { verdictOf } from '../../../../protocol/schema/member-verdict.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { avoidancesOf } from '../../../health/avoided-members.js';
import { type ClusterStatus, findLeaderId, modelOf } from '../../../health/cluster-status.js';

interface RemainingGroup {
  readonly group: string;
  /** Why no other replica can lead the group; null if one can. */
  readonly obstacle: string | null;
}

export function listLedGroups(status: ClusterStatus, node: string): string[] {
  return status.groups.filter((group) => findLeaderId(status, group) === node);
}

/** Includes the groups that are between two leaders, because the drained node can still win that election. */
export function listRemainingGroups(status: ClusterStatus, node: string): RemainingGroup[] {
  return [...modelOf(status).groups.values()].flatMap(({ id: group, leader, level }): RemainingGroup[] => {
    const voters = findNewestReplica(status, group)?.voters ?? [];
    if (leader === '') return level !== 'lost' && voters.includes(node) ? [{ group, obstacle: null }] : [];
    if (leader !== node) return [];
    const reasons = voters.filter((id) => id !== node).map((id) => explainUnusable(status, id, group));
    if (reasons.length === 0) return [{ group, obstacle: 'no other node has a replica' }];
    return [{ group, obstacle: reasons.includes(null) ? null : reasons.join(', ') }];
  });
}

/** True if every node that follows a leader of `c` has applied the drain, and so sends no new work to the node. */
export function isDrainKnown(status: ClusterStatus, node: string): boolean {
  return status.members.every(
    ({ state }) =>
      !state?.groups[COORDINATION_GROUP]?.leader ||
      state.members.some(({ id, avoided }) => id === node && avoided?.drained === true),
  );
}

/** Returns null also for a node that is only catching up, because the wait outlasts that. */
function explainUnusable(status: ClusterStatus, id: string, group: string): string | null {
  const member = status.members.find((other) => other.id === id);
  const diskFailure = diskFailureOf(member?.state) ?? (member?.state?.space === 'low' ? 'nearly full' : null);
  const verdict = verdictOf({
    isDown: member === undefined || !isUp(member),
    isLowOnSpace: diskFailure !== null,
    hasStoppedReplica: member?.state?.groups[group]?.stopped !== undefined,
    isCutOff: modelOf(status).isolated.has(id),
    avoidance: avoidancesOf(status).get(id),
  });
  if (verdict === 'down') return `${id} is ${member?.condition ?? 'down'}`;
  if (verdict === 'no space') return `the disk of ${id} is ${diskFailure}`;
  if (verdict === 'stopped replica') return `the replica on ${id} is stopped`;
  return verdict === 'usable' ? null : `${id} is ${verdict}`;
}
