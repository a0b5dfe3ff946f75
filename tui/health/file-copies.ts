/** Describes the copies of files that nodes have or lack. Pure. */

import type { FileAmount, LackingFiles, NodeState } from '../../protocol/schema/node-state.js';
import { formatSize, pluralize } from '../format/format.js';
import { advice, suggest, type Text } from '../syntax/advice.js';
import type { ClusterStatus } from './cluster-status.js';

/** Returns `58 files`, `1 file and 3 earlier versions`, or `3 earlier file versions`. */
export function countFiles({ files, versions }: FileAmount): string {
  if (files === versions) return pluralize(files, 'file');
  if (files === 0) return pluralize(versions, 'earlier file version');
  return `${pluralize(files, 'file')} and ${pluralize(versions - files, 'earlier version')}`;
}

export const describeFiles = (amount: FileAmount): string => `${countFiles(amount)} (${formatSize(amount.bytes)})`;

export const describeLostFiles = (count: number): string =>
  `${pluralize(count, 'file')} ${count === 1 ? 'has' : 'have'} no copy on any node`;

/** Describes the files that a node lacks, as a predicate: `is fetching 58 files (61.0 MB)`. */
export function describeLack(lacking: LackingFiles): string {
  const files = describeFiles(lacking);
  if (lacking.obstacle === null) return `is fetching ${files}`;
  return lacking.obstacle === 'space' ? `has no disk space for ${files}` : `lacks ${files}`;
}

/** Returns the members that may have files which the cluster's records do not list for them. */
export function findUncheckedMembers({ members }: ClusterStatus): string[] {
  const isChecked = ({ file_copies: copies }: NodeState) =>
    copies === undefined || (copies.confirmed && !copies.unreadable);
  return members.filter(({ state }) => state === null || !isChecked(state)).map(({ id }) => id);
}

export function lackRemedy(id: string, { obstacle }: LackingFiles): Text {
  if (obstacle === null) return `stop no other node until ${id} has the files, which it fetches automatically`;
  if (obstacle === 'space')
    return advice`add disk space on ${id}, or delete files and run ${suggest('compact --purge')}`;
  return advice`start any node that is down, and run ${suggest('repair')}`;
}
