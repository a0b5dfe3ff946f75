/** Chooses the voters of the coordination group `c`, of which every member has a replica. */
import {
  domainFailureTolerance,
  domainSizes,
  failureDomainOf,
  NO_ZONES,
  REPLICAS_DEFAULT,
  spreadReplicas,
  type ZoneLookup,
} from '../../../protocol/schema/primitives/replication.js';

export interface VoterCandidate {
  readonly id: string;
  /** Index of the log entry that added the member. Older members have lower indexes. */
  readonly since: number;
  readonly isUp: boolean;
  /** True if the member has been unreachable for a long time. */
  readonly isLost: boolean;
}

/** The number of voters for clusters of at least the given size. More voters would only make each entry costlier. */
const VOTERS_BY_CLUSTER_SIZE: readonly (readonly [members: number, voters: number])[] = [
  [9, 7],
  [5, 5],
  [0, 3],
];

/**
 * Returns the sorted voters. Current voters are kept if possible, but a lost voter is replaced if another member is
 * available. A voter that is only down keeps its vote, unless the number of voters shrinks: with one of three down,
 * both others would have to stay up. Among members that are up or already vote, an even spread over zones comes first.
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
 * Group `c` survives at least as many node failures as a shard. It gets more voters only if that does not reduce its
 * tolerance of zone failures: with zones of 3, 1 and 1 members, three voters survive a zone's loss and five do not.
 */
function voterCount(members: readonly string[], replicas: number, zoneOf: ZoneLookup): number {
  const [, preferred = 3] = VOTERS_BY_CLUSTER_SIZE.find(([members_min]) => members.length >= members_min) ?? [];
  const copies = Math.min(replicas, members.length);
  const minimum = Math.max(3, copies % 2 === 1 ? copies : copies - 1);
  const sizes = domainSizes(members, zoneOf);
  const zoneFailuresSurvived = (count: number) => domainFailureTolerance(spreadReplicas(sizes, count));
  let best = minimum;
  for (let count = minimum + 2; count <= preferred; count += 2)
    if (zoneFailuresSurvived(count) >= zoneFailuresSurvived(best)) best = count;
  return best;
}
