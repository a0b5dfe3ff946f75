/**
 * Finds the cheapest way to give each shard some nodes, when a node costs more with every shard that it already has. This is a minimum-cost flow from shards to
 * nodes with convex costs, solved by successive shortest paths. Each path is found by Dijkstra's algorithm with potentials (Ahuja, Magnanti and Orlin, Network
 * Flows, 9.7 and 14.4).
 */
import { domainSizes, spreadEvenly, type ZoneLookup } from '../../protocol/replication.js';

/** At most `most` replicas are in one failure domain, and at most `fullest` domains have that many. */
export interface ZoneLimit {
  readonly most: number;
  readonly fullest: number;
}

/** The limit that only the most even spreads of `replicas` over `nodes` satisfy. */
export function zoneLimitOf(nodes: readonly string[], zoneOf: ZoneLookup, replicas: number): ZoneLimit {
  const counts = spreadEvenly(domainSizes(nodes, zoneOf), replicas);
  const [most = 0] = counts;
  return { most, fullest: counts.filter((count) => count === most).length };
}

/** False if every choice of `nodes` is spread equally well: they share one zone, or no two share any. */
export function hasZoneChoice(nodes: readonly string[], zoneOf: ZoneLookup): boolean {
  const domains = domainSizes(nodes, zoneOf).length;
  return domains > 1 && domains < nodes.length;
}

/** A node that a shard may be given. */
export interface Option {
  readonly node: string;
  /** Finite; may be negative. */
  readonly cost: number;
  /** The failure domain of the node. Only used if the shard has a `ZoneLimit`. */
  readonly domain?: string;
}

/** The cost of one more shard on a node that has `load` of them. It must not fall as the load rises. Infinity: the node takes no more. */
export type Burden = (load: number) => number;

/** An option of a shard. */
interface Seat {
  readonly place: NodeSeats;
  readonly cost: number;
  /** All options of the same shard. */
  readonly shard: readonly Seat[];
  readonly domain: string;
  readonly limit: ZoneLimit | undefined;
  taken: boolean;
}

/** A node. */
interface NodeSeats {
  readonly node: string;
  readonly seats: Seat[];
  load: number;
  /** The least cost of bringing one more shard to this node, where other shards may make room for it; Infinity when there is no way. */
  distance: number;
  /** The last step of the cheapest way: the seat that is taken here, and the seat of the same shard that is given up for it, except in the first step. */
  take: Seat | undefined;
  give: Seat | undefined;
  /** True when `distance` is final. */
  settled: boolean;
  /** Potentials are chosen such that, after subtracting their difference, no step has a negative cost: Dijkstra's algorithm requires that. */
  potential: number;
}

/**
 * Gives each shard `copies` different nodes out of its options, so that the sum of all costs is the least. Costs have to be integers whose sums are exact.
 * Throws when there is no such choice.
 *
 * `limits`: by shard. A limit amounts to a layer of capacities between the shard and its nodes, so the problem remains
 * a flow. The layer is not built: it only decides which steps exist.
 */
export function assign(
  shards: readonly (readonly Option[])[],
  copies: number,
  burden: Burden,
  limits: readonly ZoneLimit[] = [],
): string[][] {
  const places = new Map<string, NodeSeats>();
  const table: Seat[][] = [];
  for (const [i, options] of shards.entries()) {
    const shard: Seat[] = [];
    table.push(shard);
    for (const { node, cost, domain = '' } of options) {
      const place = places.get(node) ?? makePlace(node);
      places.set(node, place);
      const seat = { place, cost, shard, domain, limit: limits[i], taken: false };
      shard.push(seat);
      place.seats.push(seat);
    }
  }
  // At any time, the copies that were given out have the least total cost. Adding the next copy in the cheapest way keeps that true.
  const all = [...places.values()];
  for (const shard of table) for (let copy = 0; copy < copies; copy++) addCopy(shard, all, burden);
  return table.map((shard) => shard.filter(({ taken }) => taken).map(({ place }) => place.node));
}

function makePlace(node: string): NodeSeats {
  const distance = Number.POSITIVE_INFINITY;
  return { node, seats: [], load: 0, distance, take: undefined, give: undefined, settled: false, potential: 0 };
}

function addCopy(shard: readonly Seat[], places: readonly NodeSeats[], burden: Burden): void {
  for (const place of places) {
    place.distance = Number.POSITIVE_INFINITY;
    place.settled = false;
  }
  const fits = roomIn(shard);
  for (const seat of shard) if (!seat.taken && fits(seat)) step(seat, undefined, seat.cost);

  // A way that ends at this node, or at one that is further ahead, costs at least `ahead(next) + rest`.
  const rest = Math.min(...places.map(({ potential, load }) => potential + burden(load)));
  let end: NodeSeats | undefined;
  let least = Number.POSITIVE_INFINITY;
  for (let next = nearest(places); next && ahead(next) + rest < least; next = nearest(places)) {
    next.settled = true;
    const cost = next.distance + burden(next.load);
    if (cost < least) [end, least] = [next, cost];
    for (const give of next.seats) if (give.taken) moveOn(give);
  }
  if (!end) throw new Error('no node can take another replica');
  for (const place of places) place.potential += Math.min(ahead(place), least - rest);

  end.load++;
  for (let place: NodeSeats | undefined = end; place; place = place.give?.place) {
    if (place.take) place.take.taken = true;
    if (place.give) place.give.taken = false;
  }
}

/** Looks for other nodes that the shard of a seat could take instead, to make room there. */
function moveOn(give: Seat): void {
  const left = give.place.distance - give.cost;
  const fits = roomIn(give.shard, give);
  for (const take of give.shard)
    if (!take.taken && left + take.cost < take.place.distance && fits(take)) step(take, give, left + take.cost);
}

const ALWAYS = () => true;

/** Returns whether the shard's zone limit allows one more seat, after the shard has given up `give`. */
function roomIn(shard: readonly Seat[], give?: Seat): (take: Seat) => boolean {
  const limit = shard[0]?.limit;
  if (limit === undefined) return ALWAYS;
  const counts = new Map<string, number>();
  let full = 0;
  for (const seat of shard) {
    if (!seat.taken || seat === give) continue;
    const count = (counts.get(seat.domain) ?? 0) + 1;
    counts.set(seat.domain, count);
    if (count === limit.most) full++;
  }
  const most = full < limit.fullest ? limit.most : limit.most - 1;
  return ({ domain }) => (counts.get(domain) ?? 0) < most;
}

function step(take: Seat, give: Seat | undefined, distance: number): void {
  take.place.distance = distance;
  take.place.take = take;
  take.place.give = give;
}

function ahead({ distance, potential }: NodeSeats): number {
  return distance - potential;
}

function nearest(places: readonly NodeSeats[]): NodeSeats | undefined {
  let first: NodeSeats | undefined;
  for (const place of places) if (!place.settled && (!first || ahead(place) < ahead(first))) first = place;
  return first;
}
