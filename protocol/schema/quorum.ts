/** Decides from the reports of the reachable nodes whether a Raft group lacks a quorum, and describes why. */
import { list, text, tuple, u53 } from '../encoding/fields.js';
import { LIMITS } from '../limits.js';
import type { Fault, NodeState } from './node-state.js';
import { majorityOf } from './primitives/replication.js';

/** `details.quorum` of an error: the call needed a Raft group that has no quorum within the client's reach. */
export interface QuorumLoss {
  /** The name of the Raft group, such as `c` or `s0`. */
  readonly group: string;
  /** The ids of the Raft group's voters. Learners do not count toward a quorum. */
  readonly voters: readonly string[];
  /** The number of voters that form a majority. */
  readonly needed: number;
  /** The largest set of reachable voters that one of them is in contact with, including itself. */
  readonly available: readonly string[];
  /** The voters that neither the client nor any node that it reaches is in contact with. */
  readonly unreachable: readonly string[];
  /** The voters that are running, but are cut off from those in `available`. */
  readonly separated: readonly string[];
  /** False if the unreachable voters may have a quorum of their own, on the other side of a network partition. */
  readonly certain: boolean;
}

export function quorumLossOf(error: { readonly details?: { readonly quorum?: unknown } }): QuorumLoss | undefined {
  return error.details?.quorum as QuorumLoss | undefined;
}

/** One node's view of a Raft group. */
export interface GroupView {
  readonly group: string;
  readonly leader: string;
  /** The last index of the node's log, or 0 if it has no replica and knows the voters from the cluster map. */
  readonly last: number;
  readonly voters: readonly string[];
  /** During joint consensus, the previous voters, of which the group also needs a majority. */
  readonly outgoing: readonly string[];
}

export interface QuorumReport {
  /** The members that the node can exchange messages with, including itself. */
  readonly contacts: readonly string[];
  readonly views: readonly GroupView[];
}

const ID = text(LIMITS.id_length_max);
const IDS = list(ID, LIMITS.members_max);
const REPORT = tuple(IDS, list(tuple(text(LIMITS.group_length_max), ID, u53, IDS, IDS), LIMITS.groups_max));

/** Builds the result of the admin request `quorum`. */
export function encodeQuorumReport({ contacts, views }: QuorumReport): unknown {
  return [contacts, views.map(({ group, leader, last, voters, outgoing }) => [group, leader, last, voters, outgoing])];
}

/** @throws FieldError */
export function decodeQuorumReport(value: unknown): QuorumReport {
  const [contacts, rows] = REPORT.check(value);
  const views = rows.map(([group, leader, last, voters, outgoing]) => ({ group, leader, last, voters, outgoing }));
  return { contacts, views };
}

/** A status covers only the node's own replicas. */
export function toQuorumReport({ members, faults, groups }: NodeState): QuorumReport {
  const peers = members.filter(({ connected }) => connected).map(({ id }) => id);
  const views = Object.entries(groups).map(([group, { leader, last, voters, previous_voters = [] }]) => ({
    group,
    leader,
    last,
    voters: [...voters],
    outgoing: previous_voters,
  }));
  return { contacts: omitCutPeers(peers, faults), views };
}

/** True if a fault drops every message of a link in at least one direction. Raft needs both directions. */
export function isCuttingFault({ fault, percent }: Fault): boolean {
  return fault === 'partition' || (fault === 'lose' && percent === 100);
}

/** An injected fault can drop every message of a connection that stays open. */
export function omitCutPeers(connected: readonly string[], faults: readonly Fault[] = []): string[] {
  const cuts = faults.filter(isCuttingFault);
  return connected.filter((id) => !cuts.some(({ peer }) => peer === id));
}

export interface QuorumEvidence {
  readonly reportByNode: ReadonlyMap<string, QuorumReport>;
  isReachable(node: string): boolean;
  /** True if an unreachable node is known not to be running. */
  isDown(node: string): boolean;
}

/** Returns undefined if the voters of the most advanced of the `views` of one Raft group may be able to elect a leader. */
export function findQuorumLoss(
  views: readonly GroupView[],
  { reportByNode, isReachable, isDown }: QuorumEvidence,
): QuorumLoss | undefined {
  const [view] = views.toSorted((a, b) => b.last - a.last);
  if (view === undefined) return undefined;
  // A link counts as working unless one of its ends reports otherwise.
  const reaches = (from: string, to: string) => reportByNode.get(from)?.contacts.includes(to) !== false;
  for (const voters of [view.voters, view.outgoing]) {
    const needed = majorityOf(voters.length);
    const reachable = voters.filter(isReachable);
    const [available = []] = reachable
      .map((candidate) => reachable.filter((id) => reaches(candidate, id) && reaches(id, candidate)))
      .sort((a, b) => b.length - a.length);
    if (voters.length === 0 || available.length >= needed) continue;
    const unreachable = voters.filter((id) => !reachable.includes(id));
    const separated = reachable.filter((id) => !available.includes(id));
    const unknown = voters.filter((id) => (reachable.includes(id) ? !reportByNode.has(id) : !isDown(id)));
    return {
      group: view.group,
      voters: [...voters],
      needed,
      available,
      unreachable,
      separated,
      certain: unknown.length < needed,
    };
  }
  return undefined;
}

export function describeQuorumLoss({
  group,
  voters,
  needed,
  available,
  unreachable,
  separated,
  certain,
}: QuorumLoss): string {
  const clause = (ids: readonly string[], state: string) =>
    ids.length === 0 ? [] : [`${joinIds(ids)} ${ids.length === 1 ? 'is' : 'are'} ${state}`];
  const causes = [...clause(unreachable, 'unreachable'), ...clause(separated, `cut off from ${joinIds(available)}`)];
  const need = voters.length === 1 ? 'its only voter' : `a majority, ${needed} of its ${voters.length} voters`;
  return `Raft group ${group} has no ${certain ? '' : 'reachable '}quorum: it needs ${need}, but ${causes.join(', and ')}`;
}

function joinIds(ids: readonly string[]): string {
  return ids.length < 2 ? ids.join() : `${ids.slice(0, -1).join(', ')} and ${ids.at(-1)}`;
}
