/**
 * Finds the cheapest assignment of nodes to shards, where each additional shard on a node costs more. This is a
 * minimum-cost flow with convex costs, solved by successive shortest paths. Each path is found by Dijkstra's algorithm
 * with potentials (Ahuja, Magnanti and Orlin, Network Flows, 9.7 and 14.4).
 */
import { domainSizes, spreadReplicas, type ZoneLookup } from '../../../protocol/schema/primitives/replication.js';

/** A shard can have `replicas_max` replicas per failure domain, in at most `domainsAtLimit_max` domains. */
export interface ZoneLimit {
  readonly replicas_max: number;
  readonly domainsAtLimit_max: number;
}

/** Returns the zone limit that forces a shard's `replicas` to be spread as evenly as possible over the zones. */
export function zoneLimitOf(nodes: readonly string[], zoneOf: ZoneLookup, replicas: number): ZoneLimit {
  const counts = spreadReplicas(domainSizes(nodes, zoneOf), replicas);
  const [replicas_max = 0] = counts;
  return { replicas_max, domainsAtLimit_max: counts.filter((count) => count === replicas_max).length };
}

/** False if zones cannot affect the placement, because all nodes share one zone or no two nodes share a zone. */
export function hasZoneChoice(nodes: readonly string[], zoneOf: ZoneLookup): boolean {
  const domains = domainSizes(nodes, zoneOf).length;
  return domains > 1 && domains < nodes.length;
}

export interface CandidateNode {
  readonly node: string;
  /** The cost of placing the shard on this node. Must be finite, and can be negative. */
  readonly cost: number;
  /** The node's failure domain. Used only if the shard has a `ZoneLimit`. */
  readonly domain?: string;
}

/** The cost of one more shard on a node that has `load` shards. It must never decrease. Infinity means full. */
export type LoadCost = (load: number) => number;

/** An edge of the flow network, from a shard to one of its candidate nodes. */
interface FlowEdge {
  readonly vertex: FlowVertex;
  readonly cost: number;
  readonly shardEdges: readonly FlowEdge[];
  readonly domain: string;
  readonly limit: ZoneLimit | undefined;
  isAssigned: boolean;
}

interface FlowVertex {
  readonly node: string;
  readonly edges: FlowEdge[];
  load: number;
  /** Lowest cost of bringing one more shard to this node, possibly by moving others. Infinity if unreachable. */
  distance: number;
  /** The last step of the shortest path assigns this edge and, unless it is the first step, frees `released`. */
  acquiredEdge: FlowEdge | undefined;
  releasedEdge: FlowEdge | undefined;
  isSettled: boolean;
  /** Subtracting the difference of potentials makes every step's cost non-negative, as Dijkstra's algorithm needs. */
  potential: number;
}

/**
 * Assigns each shard `copies` distinct nodes from its options at the minimum total cost. Costs must be integers whose
 * sums are exact. Throws if no assignment exists.
 *
 * `limits` has one zone limit per shard. A limit acts as a layer of capacities between the shard and its nodes, so the
 * problem remains a flow. That layer is not built: it only determines which steps exist.
 */
export function assignReplicas(
  shards: readonly (readonly CandidateNode[])[],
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
  // Invariant: the replicas assigned so far have the minimum cost. Adding one along the shortest path preserves it.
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
    acquiredEdge: undefined,
    releasedEdge: undefined,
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
  for (const edge of shard) if (!edge.isAssigned && isAllowed(edge)) relaxEdge(edge, undefined, edge.cost);

  // A path that ends at `next`, or at a more distant node, costs at least `reducedDistance(next) + sinkCost`.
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
  for (let vertex: FlowVertex | undefined = end; vertex; vertex = vertex.releasedEdge?.vertex) {
    if (vertex.acquiredEdge) vertex.acquiredEdge.isAssigned = true;
    if (vertex.releasedEdge) vertex.releasedEdge.isAssigned = false;
  }
}

/** Relaxes the edges to other nodes that this edge's shard could move to, which would free this edge's node. */
function relaxMovesFrom(released: FlowEdge): void {
  const baseDistance = released.vertex.distance - released.cost;
  const isAllowed = zoneFilterOf(released.shardEdges, released);
  for (const acquired of released.shardEdges)
    if (!acquired.isAssigned && baseDistance + acquired.cost < acquired.vertex.distance && isAllowed(acquired))
      relaxEdge(acquired, released, baseDistance + acquired.cost);
}

const ALLOW_ANY_ZONE = () => true;

/** Returns a predicate for whether the shard's zone limit allows another edge once `released` is freed. */
function zoneFilterOf(shard: readonly FlowEdge[], released?: FlowEdge): (acquired: FlowEdge) => boolean {
  const limit = shard[0]?.limit;
  if (limit === undefined) return ALLOW_ANY_ZONE;
  const counts = new Map<string, number>();
  let fullDomains = 0;
  for (const edge of shard) {
    if (!edge.isAssigned || edge === released) continue;
    const count = (counts.get(edge.domain) ?? 0) + 1;
    counts.set(edge.domain, count);
    if (count === limit.replicas_max) fullDomains++;
  }
  const allowed = fullDomains < limit.domainsAtLimit_max ? limit.replicas_max : limit.replicas_max - 1;
  return ({ domain }) => (counts.get(domain) ?? 0) < allowed;
}

function relaxEdge(acquired: FlowEdge, released: FlowEdge | undefined, distance: number): void {
  acquired.vertex.distance = distance;
  acquired.vertex.acquiredEdge = acquired;
  acquired.vertex.releasedEdge = released;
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
