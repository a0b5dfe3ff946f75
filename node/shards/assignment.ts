/**
 * Finds the cheapest way to give each shard some nodes, when a node costs more with every shard that it already has. This is a minimum-cost flow from shards to
 * nodes with convex costs, solved by successive shortest paths. Each path is found by Dijkstra's algorithm with potentials (Ahuja, Magnanti and Orlin, Network
 * Flows, 9.7 and 14.4).
 */
import { domainSizes, spreadEvenly, type ZoneLookup } from '../../protocol/replication.js';

/** At most `most` replicas are in one failure domain, and at most `fullest` domains have that many. */
export interface ZoneLimit {
  readonly replicas_max: number;
  readonly fullDomains_max: number;
}

/** The limit that only the most even spreads of `replicas` over `nodes` satisfy. */
export function zoneLimitOf(nodes: readonly string[], zoneOf: ZoneLookup, replicas: number): ZoneLimit {
  const counts = spreadEvenly(domainSizes(nodes, zoneOf), replicas);
  const [replicas_max = 0] = counts;
  return { replicas_max, fullDomains_max: counts.filter((count) => count === replicas_max).length };
}

/** False if every choice of `nodes` is spread equally well: they share one zone, or no two share any. */
export function hasZoneChoice(nodes: readonly string[], zoneOf: ZoneLookup): boolean {
  const domains = domainSizes(nodes, zoneOf).length;
  return domains > 1 && domains < nodes.length;
}

/** A node that a shard may be given. */
export interface NodeOption {
  readonly node: string;
  /** Finite; may be negative. */
  readonly cost: number;
  /** The failure domain of the node. Only used if the shard has a `ZoneLimit`. */
  readonly domain?: string;
}

/** The cost of one more shard on a node that has `load` of them. It must not fall as the load rises. Infinity: the node takes no more. */
export type LoadCost = (load: number) => number;

/** An option of a shard. */
interface FlowEdge {
  readonly vertex: FlowVertex;
  readonly cost: number;
  /** All options of the same shard. */
  readonly shardEdges: readonly FlowEdge[];
  readonly domain: string;
  readonly limit: ZoneLimit | undefined;
  isAssigned: boolean;
}

/** A node. */
interface FlowVertex {
  readonly node: string;
  readonly edges: FlowEdge[];
  load: number;
  /** The least cost of bringing one more shard to this node, where other shards may make room for it; Infinity when there is no way. */
  distance: number;
  /** The last step of the cheapest way: the seat that is taken here, and the seat of the same shard that is given up for it, except in the first step. */
  acquired: FlowEdge | undefined;
  released: FlowEdge | undefined;
  /** True when `distance` is final. */
  isSettled: boolean;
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
export function assignReplicas(
  shards: readonly (readonly NodeOption[])[],
  copies: number,
  loadCost: LoadCost,
  limits: readonly ZoneLimit[] = [],
): string[][] {
  const vertices = new Map<string, FlowVertex>();
  const edgesByShard: FlowEdge[][] = [];
  for (const [i, options] of shards.entries()) {
    const shardEdges: FlowEdge[] = [];
    edgesByShard.push(shardEdges);
    for (const { node, cost, domain = '' } of options) {
      const vertex = vertices.get(node) ?? createVertex(node);
      vertices.set(node, vertex);
      const edge = { vertex, cost, shardEdges, domain, limit: limits[i], isAssigned: false };
      shardEdges.push(edge);
      vertex.edges.push(edge);
    }
  }
  // At any time, the copies that were given out have the least total cost. Adding the next copy in the cheapest way keeps that true.
  const allVertices = [...vertices.values()];
  for (const shard of edgesByShard) for (let copy = 0; copy < copies; copy++) addReplica(shard, allVertices, loadCost);
  return edgesByShard.map((shard) => shard.filter(({ isAssigned }) => isAssigned).map(({ vertex }) => vertex.node));
}

function createVertex(node: string): FlowVertex {
  const distance = Number.POSITIVE_INFINITY;
  return {
    node,
    edges: [],
    load: 0,
    distance,
    acquired: undefined,
    released: undefined,
    isSettled: false,
    potential: 0,
  };
}

function addReplica(shard: readonly FlowEdge[], vertices: readonly FlowVertex[], loadCost: LoadCost): void {
  for (const vertex of vertices) {
    vertex.distance = Number.POSITIVE_INFINITY;
    vertex.isSettled = false;
  }
  const isAllowed = zoneFilterOf(shard);
  for (const edge of shard) if (!edge.isAssigned && isAllowed(edge)) relax(edge, undefined, edge.cost);

  // A way that ends at this node, or at one that is further ahead, costs at least `ahead(next) + rest`.
  const sinkCost = Math.min(...vertices.map(({ potential, load }) => potential + loadCost(load)));
  let end: FlowVertex | undefined;
  let bestCost = Number.POSITIVE_INFINITY;
  for (
    let next = nearestUnsettled(vertices);
    next && reducedDistance(next) + sinkCost < bestCost;
    next = nearestUnsettled(vertices)
  ) {
    next.isSettled = true;
    const cost = next.distance + loadCost(next.load);
    if (cost < bestCost) [end, bestCost] = [next, cost];
    for (const released of next.edges) if (released.isAssigned) relaxMovesFrom(released);
  }
  if (!end) throw new Error('no node can take another replica');
  for (const vertex of vertices) vertex.potential += Math.min(reducedDistance(vertex), bestCost - sinkCost);

  end.load++;
  for (let vertex: FlowVertex | undefined = end; vertex; vertex = vertex.released?.vertex) {
    if (vertex.acquired) vertex.acquired.isAssigned = true;
    if (vertex.released) vertex.released.isAssigned = false;
  }
}

/** Looks for other nodes that the shard of a seat could take instead, to make room there. */
function relaxMovesFrom(released: FlowEdge): void {
  const baseDistance = released.vertex.distance - released.cost;
  const isAllowed = zoneFilterOf(released.shardEdges, released);
  for (const acquired of released.shardEdges)
    if (!acquired.isAssigned && baseDistance + acquired.cost < acquired.vertex.distance && isAllowed(acquired))
      relax(acquired, released, baseDistance + acquired.cost);
}

const ALLOW_ALL = () => true;

/** Returns whether the shard's zone limit allows one more seat, after the shard has given up `give`. */
function zoneFilterOf(shard: readonly FlowEdge[], released?: FlowEdge): (acquired: FlowEdge) => boolean {
  const limit = shard[0]?.limit;
  if (limit === undefined) return ALLOW_ALL;
  const counts = new Map<string, number>();
  let fullDomains = 0;
  for (const edge of shard) {
    if (!edge.isAssigned || edge === released) continue;
    const count = (counts.get(edge.domain) ?? 0) + 1;
    counts.set(edge.domain, count);
    if (count === limit.replicas_max) fullDomains++;
  }
  const allowed = fullDomains < limit.fullDomains_max ? limit.replicas_max : limit.replicas_max - 1;
  return ({ domain }) => (counts.get(domain) ?? 0) < allowed;
}

function relax(acquired: FlowEdge, released: FlowEdge | undefined, distance: number): void {
  acquired.vertex.distance = distance;
  acquired.vertex.acquired = acquired;
  acquired.vertex.released = released;
}

function reducedDistance({ distance, potential }: FlowVertex): number {
  return distance - potential;
}

function nearestUnsettled(vertices: readonly FlowVertex[]): FlowVertex | undefined {
  let best: FlowVertex | undefined;
  for (const vertex of vertices)
    if (!vertex.isSettled && (!best || reducedDistance(vertex) < reducedDistance(best))) best = vertex;
  return best;
}
