/** Describes the sides of a network partition and the cut links, for `health` and the TUI. Pure. */
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { formatList, formatNames } from '../syntax/names.js';
import type { ClusterModel } from './cluster-model.js';
import type { Reachability } from './reachability.js';

const NAMED_SIDES_MAX = 5;

export interface PartitionSide {
  readonly nodes: readonly string[];
  /** The Raft groups that have their quorum on this side. */
  readonly groups: readonly string[];
}

/** Returns the sides of the partition, or none if there is no partition. */
export function listSides({ network: { sides }, groups }: ClusterModel): PartitionSide[] {
  if (sides.length < 2) return [];
  const served = [...groups.values()].filter(({ level }) => level !== 'lost');
  return sides.map((nodes) => ({
    nodes,
    groups: served.filter(({ hub }) => nodes.includes(hub)).map(({ id }) => id),
  }));
}

/** Describes the shards that have a quorum, but cannot learn of sessions on their side; '' if there are none. */
export function describeLimitedShards(sides: readonly PartitionSide[]): string {
  const shards = sides.flatMap(({ groups }) => (groups.includes(COORDINATION_GROUP) ? [] : groups));
  if (shards.length === 0) return '';
  return `without ${COORDINATION_GROUP}, ${formatNames(shards)} cannot serve new sessions or cached keys`;
}

/** True if every cut link belongs to one isolated node. The texts about that node then describe the whole fault. */
export function isSingleIsolation(network: Reachability): boolean {
  const { sides } = network;
  return sides.length === 2 && sides.some((side) => side.length === 1) && network.listInnerCuts().length === 0;
}

/** Returns `the network is split into n1 n2 | n3 n4 n5`, `the link n1/n2 is cut`, both, or '' if no link is cut. */
export function describeNetwork(network: Reachability): string {
  const split = network.sides.length < 2 ? '' : `the network is split into ${formatSides(network)}`;
  return [split, describeInnerCuts(network)].filter((text) => text !== '').join(', and ');
}

export function formatSides({ sides }: Reachability): string {
  return sides.length > NAMED_SIDES_MAX ? `${sides.length} sides` : sides.map(formatNames).join(' | ');
}

/** Describes the cut links within a side; '' if there are none. A slash separates IDs, which can contain hyphens. */
export function describeInnerCuts(network: Reachability): string {
  const links = network.listInnerCuts().map((ends) => ends.join('/'));
  if (links.length === 0) return '';
  return links.length === 1 ? `the link ${links[0]} is cut` : `the links ${formatList(links)} are cut`;
}
