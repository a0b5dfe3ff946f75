/** States in words which failures the cluster survives, and how to survive more. */
import { domainFailureTolerance, domainSizes, REPLICAS_MAX, spreadEvenly } from '../../protocol/replication.js';
import { formatList, formatNames } from '../names.js';
import type { FailureTolerance } from '../session/tolerance.js';
import { pluralize } from '../spelling.js';

export interface PlacedNode {
  readonly id: string;
  readonly zone: string | null;
}

/** One sentence per line. */
export function toleranceLines(tolerance: FailureTolerance, nodes: readonly PlacedNode[]): string[] {
  // During an outage, the tolerance with all nodes up would read as reassurance.
  if (tolerance.node_failures_left === null)
    return ['too many nodes are down now: some or all commands fail until they return'];
  return [
    nodeLine(tolerance, nodes.length),
    zoneLine(tolerance, nodes),
    `cache writes with \`memory\` durability survive ${failures(tolerance.memory_write_failures, 'node')}`,
    ...currentLine(tolerance),
  ];
}

/** Empty while no failure has used up any tolerance. */
function currentLine({
  node_failures,
  node_failures_left,
  zone_failures,
  zone_failures_left,
}: FailureTolerance): string[] {
  if (node_failures_left === node_failures && zone_failures_left === zone_failures) return [];
  const zones = zone_failures_left === null ? '' : ` and ${failures(zone_failures_left, 'further zone')}`;
  return [`with the nodes that are up now, survives ${failures(node_failures_left ?? 0, 'further node')}${zones}`];
}

function nodeLine({ replicas, node_failures }: FailureTolerance, members: number): string {
  const factor = replicas === null ? '' : `, replication factor ${replicas}`;
  const fact = `survives ${failures(node_failures, 'node')} (${pluralize(members, 'node')}${factor})`;
  if (replicas === null) return fact;
  const goal = node_failures + 1;
  const needed = 2 * goal + 1;
  if (members >= needed && replicas >= needed)
    return `${fact}; it will survive more once the replicas have moved: see \`groups\``;
  if (members >= needed && needed <= REPLICAS_MAX)
    return `${fact}; to survive ${goal}, run \`concord replicas ${needed}\``;
  if (replicas >= needed) return `${fact}; to survive ${goal}, add ${pluralize(needed - members, 'node')}`;
  return fact;
}

function zoneLine({ replicas, zone_failures }: FailureTolerance, nodes: readonly PlacedNode[]): string {
  if (zone_failures === null) return 'zone failures are not covered: no node has the `zone` setting';
  const zones = [...new Set(nodes.flatMap(({ zone }) => zone ?? []))].sort();
  const unzoned = nodes.filter(({ zone }) => zone === null).map(({ id }) => id);
  const rest = unzoned.length === 0 ? '' : `; no zone is set on ${formatNames(unzoned)}: each counts as its own zone`;
  const fact = `survives ${failures(zone_failures, 'zone')} (${zones.length === 1 ? 'zone' : 'zones'} ${formatList(zones)}${rest})`;
  if (replicas === null) return fact;
  const sizes = domainSizes(
    nodes.map(({ id }) => id),
    (node) => nodes.find(({ id }) => id === node)?.zone ?? '',
  );
  if (domainFailureTolerance(spreadEvenly(sizes, replicas)) > zone_failures)
    return `${fact}; it will survive more once the replicas have moved: see \`groups\``;
  if (zone_failures > 0) return fact;
  if (sizes.length < 3) return `${fact}; to survive 1 zone failure, spread the nodes over 3 zones`;
  return `${fact}; one zone has half or more of a shard's replicas: even out the zones, or use 3 replicas`;
}

function failures(count: number, of: string): string {
  return count === 0 ? `no ${of} failure` : pluralize(count, `${of} failure`);
}
