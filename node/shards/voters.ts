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
export interface Candidate {
  readonly id: string;
  /** Index of the entry that made it a member: older members have smaller ones. */
  readonly since: number;
  /** True when there is a link to the member. */
  readonly up: boolean;
  /** True when the member has not been heard for long. */
  readonly lost: boolean;
}

/** The number of voters for at least that many members. More voters would make each entry cost more, and what is acknowledged no safer. */
const VOTERS: readonly (readonly [members: number, voters: number])[] = [
  [9, 7],
  [5, 5],
  [0, 3],
];

/**
 * The voters among `members`, sorted. Present voters stay voters if possible; a lost one is replaced when another member can take its place. A voter that is
 * only down keeps its vote, unless fewer voters are needed: of three voters with one down, both others would have to stay up.
 * Among members that are up or vote already, an even spread over zones comes first.
 */
export function votersAmong(
  members: readonly Candidate[],
  present: readonly string[],
  replicas = REPLICAS_DEFAULT,
  zoneOf: ZoneLookup = NO_ZONES,
): string[] {
  const count = voterCount(
    members.map(({ id }) => id),
    replicas,
    zoneOf,
  );
  const shrinks = members.filter(({ id }) => present.includes(id)).length > count;
  const tier = ({ id, up, lost }: Candidate) => (lost ? 2 : 0) + (up || (present.includes(id) && !shrinks) ? 0 : 1);
  const rank = ({ id, up }: Candidate) => (present.includes(id) ? 0 : 2) + (up ? 0 : 1);
  const chosen = new Map<string, number>();
  const crowding = ({ id }: Candidate) => chosen.get(failureDomainOf(id, zoneOf)) ?? 0;
  const compare = (a: Candidate, b: Candidate) =>
    tier(a) - tier(b) || crowding(a) - crowding(b) || rank(a) - rank(b) || a.since - b.since || (a.id < b.id ? -1 : 1);
  const left = [...members];
  const voters: string[] = [];
  while (voters.length < count) {
    const next = left.sort(compare).shift();
    if (next === undefined) break;
    voters.push(next.id);
    chosen.set(failureDomainOf(next.id, zoneOf), crowding(next) + 1);
  }
  return voters.sort();
}

/**
 * `c` survives at least as many node failures as a shard. It has more voters than that requires only if they cost no
 * tolerance of zone failures: with zones of 3, 1 and 1 members, three voters survive the loss of a zone and five do not.
 */
function voterCount(members: readonly string[], replicas: number, zoneOf: ZoneLookup): number {
  const [, usual = 3] = VOTERS.find(([least]) => members.length >= least) ?? [];
  const copies = Math.min(replicas, members.length);
  const fewest = Math.max(3, copies % 2 === 1 ? copies : copies - 1);
  const sizes = domainSizes(members, zoneOf);
  const survived = (count: number) => domainFailureTolerance(spreadEvenly(sizes, count));
  let best = fewest;
  for (let count = fewest + 2; count <= usual; count += 2) if (survived(count) >= survived(best)) best = count;
  return best;
}
