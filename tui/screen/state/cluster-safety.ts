/** Computes and describes how close the whole cluster is to losing a quorum. Pure. */
import type { ClusterReports, MemberReport } from '../../../protocol/schema/cluster-reports.js';
import type { GroupSummary } from '../../health/cluster-model.js';
import { describeGroups, describeRisk } from '../../health/risk.js';
import { isNodePresent, selectGroups, selectModel } from './group-summaries.js';
import type { NodeAbsence, ScreenState } from './screen-state.js';
import { absenceOf, isLive, sortedNodes } from './selectors.js';

/** The quorum health of the cluster, which is that of its worst Raft group. */
export interface ClusterSafety {
  readonly level: 'unknown' | 'safe' | 'edge' | 'lost';
  readonly alive: number;
  /** The Raft groups that have no quorum, or else those that one more failure would stop. */
  readonly groups: readonly GroupSummary[];
}

export function selectSafety(state: ScreenState): ClusterSafety {
  // Ignore a group that no node has reported until all connecting and starting nodes have sent their status.
  const haveAllReported = !sortedNodes(state).some((node) => STARTING_NODE_STATES.has(absenceOf(state, node)));
  const groups = selectGroups(state).filter(({ voters }) => voters > 0 || haveAllReported);
  const worst = groups.toSorted((a, b) => a.alive - a.majority - (b.alive - b.majority))[0];
  if (!worst) return { level: 'unknown', alive: 0, groups: [] };
  const lost = groups.filter((group) => group.level === 'lost');
  const atRisk = groups.filter((group) => group.level === 'edge');
  const level = lost.length > 0 ? 'lost' : atRisk.length > 0 ? 'edge' : 'safe';
  return { level, alive: worst.alive, groups: lost.length > 0 ? lost : atRisk };
}

const STARTING_NODE_STATES: ReadonlySet<NodeAbsence | null> = new Set<NodeAbsence>(['connecting', 'starting']);

/** Returns the nodes' reports as `status` would collect them, so that both compute the same failure tolerance. */
export function selectReports(state: ScreenState): ClusterReports {
  const members = sortedNodes(state).map((node): MemberReport => {
    const { id, told, groups } = node;
    if (!isNodePresent(state, node)) return { id, state: null };
    return isLive(state, node) ? { id, state: { ...told, groups } } : { id, state: null, isUpViaPeers: true };
  });
  return { groups: idsOf(selectGroups(state)), members };
}

/** Describes how many more nodes can fail: `any one node`, `any 2 nodes`. */
export function describeTolerance(count: number): string {
  return count === 1 ? 'any one node' : `any ${count} nodes`;
}

export function describeAffectedGroups(state: ScreenState, { groups }: ClusterSafety): string {
  return describeGroups(idsOf(groups), selectGroups(state).length);
}

/** Describes what one more node failure would stop. `brief` shortens the text. */
export function describeClusterRisk(state: ScreenState, { groups }: ClusterSafety, brief = false): string {
  return describeRisk(groups, selectModel(state).working, selectGroups(state).length, brief);
}

const idsOf = (items: readonly { readonly id: string }[]) => items.map(({ id }) => id);
