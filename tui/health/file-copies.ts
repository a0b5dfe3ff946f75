/** Combines the nodes' reports on the copies of files, and describes the problems with them. Pure. */

import { fileSafetyOf } from '../../protocol/schema/cluster-reports.js';
import type { FailureMargin } from '../../protocol/schema/file-safety.js';
import type { FileAmount, LackingFiles, NodeState } from '../../protocol/schema/node-state.js';
import { formatSize, pluralize } from '../format/format.js';
import { advice, suggest, type Text } from '../syntax/advice.js';
import { formatList, formatNames } from '../syntax/names.js';
import type { ClusterStatus } from './cluster-status.js';
import type { HealthProblem } from './integrity-problems.js';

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

/** `goal`: the failures that the Raft groups survive. A single copy is too few even if they survive none. */
export function fileProblems(status: ClusterStatus, goal: FailureMargin): HealthProblem[] {
  const safety = fileSafetyOf(status);
  if (safety === null) return [];
  const problems: HealthProblem[] = status.members.flatMap(({ id, state }) => {
    const { lacking = null, confirmed = true, census = null } = state?.file_copies ?? {};
    if (lacking !== null) return [{ description: `${id} ${describeLack(lacking)}`, remedy: remedyFor(id, lacking) }];
    // A node that is starting has a problem of its own.
    if (confirmed || state?.starting || census?.groups.length === 0) return [];
    return [{ description: `${id} is checking which files it has`, remedy: `stop no other node until ${id} is done` }];
  });
  for (const { id, state } of status.members)
    if (state?.file_copies?.unreadable)
      problems.push({
        description: `${id} could not read some of its file contents when it started`,
        remedy: `check the permissions of \`files\` in the data directory, the open file limit and the disk, and restart ${id}`,
      });
  const { lost, unreachable } = safety;
  const atRisk = safety.findAtRisk({ ...goal, nodes: Math.max(goal.nodes, Math.min(1, status.members.length - 1)) });
  if (unreachable.versions > 0)
    problems.push({
      description: `no running node has ${describeFiles(unreachable)}: the only copies are on ${formatNames(unreachable.on)}`,
      remedy: `bring back ${formatList(unreachable.on)}, and do not remove or reset such a node, which would lose the files`,
      ...(unreachable.files > 0 && { isOutage: true }),
    });
  else if (atRisk.versions > 0)
    problems.push({
      description: `too few nodes have ${describeFiles(atRisk)}: the only copies are on ${formatNames(atRisk.on)}`,
      remedy: 'stop, remove or reset none of these nodes until the others have fetched the files',
    });
  if (lost > 0)
    problems.push({
      description: advice`${describeLostFiles(lost)}: see ${suggest('lost')}`,
      remedy: advice`upload the files again, or give them up with ${suggest('lost remove')}: see "Lost files" in node/docs/troubleshooting.md`,
      isOutage: true,
    });
  return problems;
}

function remedyFor(id: string, { obstacle }: LackingFiles): Text {
  if (obstacle === null) return `stop no other node until ${id} has the files, which it fetches automatically`;
  if (obstacle === 'space')
    return advice`add disk space on ${id}, or delete files and run ${suggest('compact --purge')}`;
  return advice`start any node that is down, and run ${suggest('repair')}`;
}
