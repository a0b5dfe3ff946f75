/** The rule that spreads the replicas of one shard over zones. */
import { domainSizes, evenSpread, type ZoneOf } from '../../protocol/replication.js';

/** At most `most` replicas are in one failure domain, and at most `fullest` domains have that many. */
export interface ZoneLimit {
  readonly most: number;
  readonly fullest: number;
}

/** The limit that only the most even spreads of `replicas` over `nodes` satisfy. */
export function zoneLimitOf(nodes: readonly string[], zoneOf: ZoneOf, replicas: number): ZoneLimit {
  const counts = evenSpread(domainSizes(nodes, zoneOf), replicas);
  const [most = 0] = counts;
  return { most, fullest: counts.filter((count) => count === most).length };
}

/** False if every choice of `nodes` is spread equally well: they share one zone, or no two share any. */
export function hasZoneChoice(nodes: readonly string[], zoneOf: ZoneOf): boolean {
  const domains = domainSizes(nodes, zoneOf).length;
  return domains > 1 && domains < nodes.length;
}
