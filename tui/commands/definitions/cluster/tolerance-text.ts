/** Describes which failures the cluster survives, and how to make it survive more. */

import type { FailureTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import {
  domainFailureTolerance,
  domainSizes,
  REPLICAS_MAX,
  spreadReplicas,
} from '../../../../protocol/schema/primitives/replication.js';
import { pluralize } from '../../../format/format.js';
import { advice, DEFAULT_PLACE, suggest, type Text } from '../../../syntax/advice.js';
import { formatList, formatNames } from '../../../syntax/names.js';

export interface ZonedNode {
  readonly id: string;
  readonly zone: string | null;
}

export function formatToleranceLines(
  tolerance: FailureTolerance,
  nodes: readonly ZonedNode[],
  place = DEFAULT_PLACE,
): string[] {
  // During an outage, showing the tolerance with all nodes up would be misleading.
  if (tolerance.node_failures_left === null)
    return ['too many nodes are down now: some or all commands fail until they return'];
  return [
    describeNodeTolerance(tolerance, nodes.length),
    describeZoneTolerance(tolerance, nodes),
    describeMemoryTolerance(tolerance),
  ].map((line) => place.render(line));
}

function describeMemoryTolerance({
  memory_write_failures,
  node_failures,
  node_failures_left,
}: FailureTolerance): string {
  // Too few copies of files lower both figures, but do not endanger the cache.
  const left = node_failures_left === node_failures ? null : node_failures_left;
  return `cache writes with \`memory\` durability survive ${formatFailures(memory_write_failures, left, 'node')}`;
}

function describeNodeTolerance(tolerance: FailureTolerance, memberCount: number): Text {
  const { replicas, node_failures } = tolerance;
  const factor = replicas === null ? '' : `, replication factor ${replicas}`;
  const summary = `survives ${formatFailures(node_failures, tolerance.node_failures_left, 'node')} (${pluralize(memberCount, 'node')}${factor})`;
  if (tolerance.limited_by_files) return advice`${summary}; files have too few copies: see ${suggest('health')}`;
  if (replicas === null) return summary;
  const goal = node_failures + 1;
  const needed = 2 * goal + 1;
  if (memberCount >= needed && replicas >= needed)
    return advice`${summary}; it will survive more once the replicas have moved: see ${suggest('groups')}`;
  if (memberCount >= needed && needed <= REPLICAS_MAX)
    return advice`${summary}; to survive ${goal}, run ${suggest(`replicas ${needed}`)}`;
  if (replicas >= needed) return `${summary}; to survive ${goal}, add ${pluralize(needed - memberCount, 'node')}`;
  return summary;
}

function describeZoneTolerance(tolerance: FailureTolerance, nodes: readonly ZonedNode[]): Text {
  const { replicas, zone_failures } = tolerance;
  if (zone_failures === null) return 'zone failures are not covered: no node has the `zone` setting';
  const zones = [...new Set(nodes.flatMap(({ zone }) => zone ?? []))].sort();
  const unzoned = nodes.filter(({ zone }) => zone === null).map(({ id }) => id);
  const unzonedNote =
    unzoned.length === 0 ? '' : `; no zone is set on ${formatNames(unzoned)}: each counts as its own zone`;
  const summary = `survives ${formatFailures(zone_failures, tolerance.zone_failures_left, 'zone')} (${zones.length === 1 ? 'zone' : 'zones'} ${formatList(zones)}${unzonedNote})`;
  if (replicas === null || tolerance.limited_by_files) return summary;
  const sizes = domainSizes(
    nodes.map(({ id }) => id),
    (node) => nodes.find(({ id }) => id === node)?.zone ?? '',
  );
  if (domainFailureTolerance(spreadReplicas(sizes, replicas)) > zone_failures)
    return advice`${summary}; it will survive more once the replicas have moved: see ${suggest('groups')}`;
  if (zone_failures > 0) return summary;
  if (sizes.length < 3) return `${summary}; to survive 1 zone failure, spread the nodes over 3 zones`;
  return `${summary}; one zone has half or more of a shard's replicas: even out the zones, or use 3 replicas`;
}

/** Begins with what is `left` now, so that no line promises what only a healthy cluster survives. */
function formatFailures(ifHealthy: number, left: number | null, kind: string): string {
  const count = Math.min(ifHealthy, left ?? ifHealthy);
  const failures = count === 0 ? `no ${kind} failure` : pluralize(count, `${kind} failure`);
  return count === ifHealthy ? failures : `${failures} now, and ${ifHealthy} once all nodes are healthy`;
}
