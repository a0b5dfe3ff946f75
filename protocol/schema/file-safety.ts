/** Decides from the copies of files how many failures they survive. Nodes, the CLI and the gateway all use it. Pure. */
import type { FileAmount, FileCensus } from './node-state.js';
import { domainSizes, type ZoneLookup } from './primitives/replication.js';

export const NO_FILES: FileAmount = { files: 0, versions: 0, bytes: 0 };

export interface FileHolder {
  readonly id: string;
  /** True if the member can serve its copies now. */
  readonly isUp: boolean;
  /** If false, the node's copies do not count for `marginLeft`, even if the node is up. Default: true. */
  readonly isDependable?: boolean;
  /** False if the member may not have, or is about to lose, the copies that the census lists for it. */
  readonly isReliable: boolean;
}

/** The numbers of node and zone failures that can happen. */
export interface FailureMargin {
  readonly nodes: number;
  readonly zones: number;
}

/** Some file versions, and the members that have a copy of any of them. */
export interface HeldFiles extends FileAmount {
  readonly on: readonly string[];
}

export interface FileSafety {
  /** The number of existing files whose newest version is on no member. */
  readonly lost: number;
  /** The versions that are only on members that are not up. */
  readonly unreachable: HeldFiles;
  /** The failures after which every file still has a copy, if all members are up. Infinite without files. */
  readonly margin: FailureMargin;
  /** Like `margin`, but counts only the members that are up. */
  readonly marginLeft: FailureMargin;
  /** Returns the versions that have a copy, but do not survive the failures in `goal`. */
  findAtRisk(goal: FailureMargin): HeldFiles;
  /** Returns the versions of which only this member has a copy. */
  findLastCopies(node: string): FileAmount;
}

export function assessFiles(census: FileCensus, members: readonly FileHolder[], zoneOf: ZoneLookup): FileSafety {
  const idsOf = (isIncluded: (member: FileHolder) => boolean) => members.filter(isIncluded).map(({ id }) => id);
  const up = idsOf(({ isUp }) => isUp);
  const reliable = idsOf(({ isReliable }) => isReliable);
  const groups = census.groups.map((group) => ({ ...group, on: idsOf(({ id }) => group.on.includes(id)) }));
  const held = groups.filter(({ on }) => on.length > 0);
  // An earlier version without a copy does not count, because nothing but five overwrites would remove it.
  const lost = sumFiles(groups.filter(({ on }) => on.length === 0)).files;
  const marginOf = ({ on }: HeldFiles, counted: readonly string[]): FailureMargin => {
    const holders = on.filter((id) => counted.includes(id));
    return { nodes: holders.length - 1, zones: domainSizes(holders, zoneOf).length - 1 };
  };
  const worstMargin = (counted: readonly string[]): FailureMargin => {
    const margins = held.map((group) => marginOf(group, counted));
    if (lost > 0) margins.push({ nodes: 0, zones: 0 });
    if (census.unlisted !== null) {
      const losses = members.length - counted.length + 1;
      margins.push({ nodes: census.unlisted.copies - losses, zones: census.unlisted.domains - losses });
    }
    const lowest = (key: keyof FailureMargin) => Math.max(0, Math.min(...margins.map((margin) => margin[key])));
    return { nodes: lowest('nodes'), zones: lowest('zones') };
  };
  return {
    lost,
    unreachable: sumFiles(held.filter(({ on }) => !on.some((id) => up.includes(id)))),
    margin: worstMargin(reliable),
    marginLeft: worstMargin(idsOf(({ isUp, isReliable, isDependable = true }) => isUp && isReliable && isDependable)),
    findAtRisk: (goal) =>
      sumFiles(
        held.filter((group) => {
          const { nodes, zones } = marginOf(group, reliable);
          return Math.max(0, nodes) < goal.nodes || Math.max(0, zones) < goal.zones;
        }),
      ),
    findLastCopies: (node) => sumFiles(held.filter(({ on }) => on.length === 1 && on[0] === node)),
  };
}

/** Returns `total` plus `amount`, or minus `amount` if `sign` is -1. */
export function addFiles(total: FileAmount, amount: FileAmount, sign: 1 | -1 = 1): FileAmount {
  return {
    files: total.files + sign * amount.files,
    versions: total.versions + sign * amount.versions,
    bytes: total.bytes + sign * amount.bytes,
  };
}

function sumFiles(groups: readonly HeldFiles[]): HeldFiles {
  const amount = groups.reduce((total, group) => addFiles(total, group), NO_FILES);
  return { ...amount, on: [...new Set(groups.flatMap(({ on }) => on))] };
}
