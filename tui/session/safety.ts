/** How safe the cluster is as a whole, and what is said of that. Pure functions of the state. */
import { majorityOf } from '../../protocol/replication.js';
import { type GroupSummary, groupsOf } from './groups.js';
import { nameGroups, riskOf } from './risk.js';
import { absenceOf, counts, nodesInOrder } from './selectors.js';
import type { Absence, ScreenState } from './state.js';

/** How safe the cluster is: as its worst group. */
export interface Safety {
  readonly level: 'unknown' | 'safe' | 'edge' | 'lost';
  readonly alive: number;
  readonly voters: number;
  /** What stopped, or what one more failure would stop. */
  readonly groups: readonly GroupSummary[];
}

/** The worst that holds of any group: no majority, or none to spare. */
export function safetyOf(state: ScreenState): Safety {
  // Of a group that nobody tells of nothing is known, until all have spoken who could.
  const isWhole = !nodesInOrder(state).some((node) => COMING.has(absenceOf(state, node)));
  const groups = groupsOf(state).filter(({ voters }) => voters > 0 || isWhole);
  const worst = groups.toSorted((a, b) => a.alive - a.majority - (b.alive - b.majority))[0];
  if (!worst) return { level: 'unknown', alive: 0, voters: 0, groups: [] };
  const lost = groups.filter((group) => group.level === 'lost');
  const edge = groups.filter((group) => group.level === 'edge');
  const level = lost.length > 0 ? 'lost' : edge.length > 0 ? 'edge' : 'safe';
  return { level, alive: worst.alive, voters: worst.voters, groups: lost.length > 0 ? lost : edge };
}

/** Nothing is wrong with these yet. */
const COMING: ReadonlySet<Absence | null> = new Set<Absence>(['connecting', 'starting']);

/** How much may still fail before something stops: `any one node`, `any 2 nodes`. */
export function spare(safety: Safety): string {
  const count = safety.alive - majorityOf(safety.voters);
  return count === 1 ? 'any one node' : `any ${count} nodes`;
}

/** The groups that it is about. */
export function namesIn(state: ScreenState, { groups }: Safety): string {
  return nameGroups(idsOf(groups), groupsOf(state).length);
}

/** What one more failure would stop of groups that stand at the edge. `brief`: in as few words as will do. */
export function riskIn(state: ScreenState, { groups }: Safety, brief = false): string {
  const alive = nodesInOrder(state).filter(({ id }) => counts(state, id));
  return riskOf(groups, idsOf(alive), groupsOf(state).length, brief);
}

const idsOf = (all: readonly { readonly id: string }[]) => all.map(({ id }) => id);
