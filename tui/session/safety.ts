/** How safe the cluster is as a whole, and what is said of that. Pure functions of the state. */
import { majorityOf } from '../../protocol/replication.js';
import { type GroupSummary, selectGroups } from './groups.js';
import { describeGroups, describeRisk } from './risk.js';
import { absenceOf, countsTowardQuorum, sortedNodes } from './selectors.js';
import type { NodeAbsence, ScreenState } from './state.js';

/** How safe the cluster is: as its worst group. */
export interface ClusterSafety {
  readonly level: 'unknown' | 'safe' | 'edge' | 'lost';
  readonly alive: number;
  readonly voters: number;
  /** What stopped, or what one more failure would stop. */
  readonly groups: readonly GroupSummary[];
}

/** The worst that holds of any group: no majority, or none to spare. */
export function selectSafety(state: ScreenState): ClusterSafety {
  // Of a group that nobody tells of nothing is known, until all have spoken who could.
  const haveAllReported = !sortedNodes(state).some((node) => STARTUP_ABSENCES.has(absenceOf(state, node)));
  const groups = selectGroups(state).filter(({ voters }) => voters > 0 || haveAllReported);
  const worst = groups.toSorted((a, b) => a.alive - a.majority - (b.alive - b.majority))[0];
  if (!worst) return { level: 'unknown', alive: 0, voters: 0, groups: [] };
  const lost = groups.filter((group) => group.level === 'lost');
  const atRisk = groups.filter((group) => group.level === 'edge');
  const level = lost.length > 0 ? 'lost' : atRisk.length > 0 ? 'edge' : 'safe';
  return { level, alive: worst.alive, voters: worst.voters, groups: lost.length > 0 ? lost : atRisk };
}

/** Nothing is wrong with these yet. */
const STARTUP_ABSENCES: ReadonlySet<NodeAbsence | null> = new Set<NodeAbsence>(['connecting', 'starting']);

/** How much may still fail before something stops: `any one node`, `any 2 nodes`. */
export function describeTolerance(safety: ClusterSafety): string {
  const count = safety.alive - majorityOf(safety.voters);
  return count === 1 ? 'any one node' : `any ${count} nodes`;
}

/** The groups that it is about. */
export function describeAffectedGroups(state: ScreenState, { groups }: ClusterSafety): string {
  return describeGroups(idsOf(groups), selectGroups(state).length);
}

/** What one more failure would stop of groups that stand at the edge. `brief`: in as few words as will do. */
export function describeClusterRisk(state: ScreenState, { groups }: ClusterSafety, brief = false): string {
  const alive = sortedNodes(state).filter(({ id }) => countsTowardQuorum(state, id));
  return describeRisk(groups, idsOf(alive), selectGroups(state).length, brief);
}

const idsOf = (items: readonly { readonly id: string }[]) => items.map(({ id }) => id);
