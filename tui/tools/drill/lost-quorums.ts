/** Finds the Raft groups whose quorum a fault of a drill has taken away. */
import {
  describeQuorumLoss,
  findQuorumLoss,
  type QuorumLoss,
  toQuorumReport,
} from '../../../protocol/schema/quorum.js';
import { formatList } from '../../syntax/names.js';
import { type ClusterObservation, listStates } from './drill-cluster.js';

export function findLostQuorums(before: ClusterObservation, now: ClusterObservation): QuorumLoss[] {
  // If all replicas of a group are down, only the earlier observation has its voters.
  const views = [now, before].flatMap(listStates).flatMap((state) => toQuorumReport(state).views);
  const listLosses = (observation: ClusterObservation) => {
    const { status, processes } = observation;
    const reportByNode = new Map(listStates(observation).map((state) => [state.node, toQuorumReport(state)]));
    const isDown = (id: string) => processes !== null && processes.get(id)?.isPaused !== false;
    const isContact = (id: string) => [...reportByNode.values()].some(({ contacts }) => contacts.includes(id));
    const isReachable = (id: string) =>
      // A member without a local process is down only if it does not respond.
      processes === null ? isContact(id) : !isDown(id) || reportByNode.has(id);
    return status.groups.flatMap(
      (group) =>
        findQuorumLoss(
          views.filter((view) => view.group === group),
          { reportByNode, isReachable, isDown },
        ) ?? [],
    );
  };
  const earlier = listLosses(before).map(({ group }) => group);
  return listLosses(now).filter(({ group }) => !earlier.includes(group));
}

/** Describes one loss in full, preferably that of the Raft group under load. Returns '' if there is none. */
export function describeLostQuorums(losses: readonly QuorumLoss[], loadedGroup: string): string {
  const first = losses.findLast(({ group }) => group === loadedGroup) ?? losses[0];
  if (first === undefined) return '';
  const others = [...new Set(losses.map(({ group }) => group))].filter((group) => group !== first.group);
  const rest = `; ${formatList(others)} ${others.length === 1 ? 'has' : 'have'} no quorum either`;
  return describeQuorumLoss(first) + (others.length === 0 ? '' : rest);
}
