/** Replication factors, zones and failure domains, shared by the settings, the cluster map and the CLI. */

export const REPLICAS_DEFAULT = 3;
export const REPLICAS_MAX = 9;

/** Accepts Kubernetes label values, so that `topology.kubernetes.io/zone` can be used as a zone name. */
export const ZONE_PATTERN = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$/;
export const ZONE_RULE = '1 to 63 letters, digits, dots, underscores or hyphens, starting with a letter or digit';
export const ZONE_LENGTH_MAX = 63;

/** Returns the zone of a node, or '' if the node has none. */
export type ZoneLookup = (node: string) => string;

export const NO_ZONES: ZoneLookup = () => '';

/** A node's failure domain is its zone. A node without a zone is a failure domain of its own. */
export function failureDomainOf(node: string, zoneOf: ZoneLookup): string {
  // The leading space keeps a node ID distinct from any zone name, because zone names have no spaces.
  return zoneOf(node) || ` ${node}`;
}

/** The number of `nodes` in each failure domain, largest first. */
export function domainSizes(nodes: readonly string[], zoneOf: ZoneLookup): number[] {
  const sizes = new Map<string, number>();
  for (const node of nodes) {
    const domain = failureDomainOf(node, zoneOf);
    sizes.set(domain, (sizes.get(domain) ?? 0) + 1);
  }
  return [...sizes.values()].sort((a, b) => b - a);
}

/** Spreads replicas evenly over failure domains of `sizes` nodes. Returns the count per domain, largest first. */
export function spreadReplicas(sizes: readonly number[], replicas: number): number[] {
  const counts = sizes.map(() => 0);
  let remaining = Math.min(replicas, sum(sizes));
  for (let level = 0; remaining > 0; level++)
    for (const [i, size] of sizes.entries()) {
      if (remaining === 0 || size <= level) continue;
      counts[i] = level + 1;
      remaining--;
    }
  return counts.filter((count) => count > 0).sort((a, b) => b - a);
}

export function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** How many failure domains (`sizes`: largest first) can fail while at least `needed` nodes remain. */
export function domainFailureTolerance(sizes: readonly number[], needed = majorityOf(sum(sizes))): number {
  let remaining = sum(sizes);
  let failures = 0;
  for (const size of sizes) {
    remaining -= size;
    if (remaining < needed) break;
    failures++;
  }
  return failures;
}

/** The nodes that must store a file's bytes before it is committed. The other members fetch the bytes later. */
export interface FileQuorum {
  readonly nodes: number;
  /** The number of failure domains that the storing nodes must span. */
  readonly domains: number;
}

/** A majority of the members, but at least two if the cluster has two or more. */
export function fileMajoritySize(members: number): number {
  return Math.min(members, Math.max(2, majorityOf(members)));
}

/**
 * Files must survive the zone failures that evenly spread shards survive. A plain majority does not if zones are
 * uneven: it can lie within one large zone, and cannot be reached once that zone is down.
 */
export function fileQuorumOf(members: readonly string[], zoneOf: ZoneLookup, replicas: number): FileQuorum {
  const sizes = domainSizes(members, zoneOf);
  const failures = domainFailureTolerance(spreadReplicas(sizes, replicas));
  return { nodes: Math.min(fileMajoritySize(members.length), sum(sizes.slice(failures))), domains: failures + 1 };
}

export function isFileQuorum(holders: readonly string[], zoneOf: ZoneLookup, { nodes, domains }: FileQuorum): boolean {
  return holders.length >= nodes && (domains === 1 || domainSizes(holders, zoneOf).length >= domains);
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/** Returns the best of the replicas' reported values, up to a majority of `count`. `compare` sorts best first. */
export function bestMajorityOf(values: readonly number[], count: number, compare: (a: number, b: number) => number) {
  return [...values].sort(compare).slice(0, majorityOf(count));
}
