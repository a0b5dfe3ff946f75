/** Chooses the voters of `c`, the group that every member takes part in. */
import {
  domainFailureTolerance,
  domainSizes,
  failureDomainOf,
  NO_ZONES,
  REPLICAS_DEFAULT,
  spreadEvenly,
  type ZoneLookup,
} from '../../protocol/replication.js';

/** What matters about a member when voters are chosen. */
export interface VoterCandidate {
  readonly id: string;
  /** Index of the entry that made it a member: older members have smaller ones. */
  readonly since: number;
  /** True when there is a link to the member. */
  readonly isUp: boolean;
  /** True when the member has not been heard for long. */
  readonly isLost: boolean;
}

/** The number of voters for at least that many members. More voters would make each entry cost more, and what is acknowledged no safer. */
const VOTERS_BY_CLUSTER_SIZE: readonly (readonly [members: number, voters: number])[] = [
  [9, 7],
  [5, 5],
  [0, 3],
];

/**
 * The voters among `members`, sorted. Present voters stay voters if possible; a lost one is replaced when another member can take its place. A voter that is
 * only down keeps its vote, unless fewer voters are needed: of three voters with one down, both others would have to stay up.
 * Among members that are up or vote already, an even spread over zones comes first.
 */
export function chooseVoters(
  members: readonly VoterCandidate[],
  current: readonly string[],
  replicas = REPLICAS_DEFAULT,
  zoneOf: ZoneLookup = NO_ZONES,
): string[] {
  const count = voterCount(
    members.map(({ id }) => id),
    replicas,
    zoneOf,
  );
  const isShrinking = members.filter(({ id }) => current.includes(id)).length > count;
  const availabilityTier = ({ id, isUp, isLost }: VoterCandidate) =>
    (isLost ? 2 : 0) + (isUp || (current.includes(id) && !isShrinking) ? 0 : 1);
  const rank = ({ id, isUp }: VoterCandidate) => (current.includes(id) ? 0 : 2) + (isUp ? 0 : 1);
  const votersByDomain = new Map<string, number>();
  const votersInDomainOf = ({ id }: VoterCandidate) => votersByDomain.get(failureDomainOf(id, zoneOf)) ?? 0;
  const compare = (a: VoterCandidate, b: VoterCandidate) =>
    availabilityTier(a) - availabilityTier(b) ||
    votersInDomainOf(a) - votersInDomainOf(b) ||
    rank(a) - rank(b) ||
    a.since - b.since ||
    (a.id < b.id ? -1 : 1);
  const remaining = [...members];
  const voters: string[] = [];
  while (voters.length < count) {
    const next = remaining.sort(compare).shift();
    if (next === undefined) break;
    voters.push(next.id);
    votersByDomain.set(failureDomainOf(next.id, zoneOf), votersInDomainOf(next) + 1);
  }
  return voters.sort();
}

/**
 * `c` survives at least as many node failures as a shard. It has more voters than that requires only if they cost no
 * tolerance of zone failures: with zones of 3, 1 and 1 members, three voters survive the loss of a zone and five do not.
 */
function voterCount(members: readonly string[], replicas: number, zoneOf: ZoneLookup): number {
  const [, preferred = 3] = VOTERS_BY_CLUSTER_SIZE.find(([members_min]) => members.length >= members_min) ?? [];
  const copies = Math.min(replicas, members.length);
  const minimum = Math.max(3, copies % 2 === 1 ? copies : copies - 1);
  const sizes = domainSizes(members, zoneOf);
  const zoneFailuresSurvived = (count: number) => domainFailureTolerance(spreadEvenly(sizes, count));
  let best = minimum;
  for (let count = minimum + 2; count <= preferred; count += 2)
    if (zoneFailuresSurvived(count) >= zoneFailuresSurvived(best)) best = count;
  return best;
}
