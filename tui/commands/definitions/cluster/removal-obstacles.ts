/** Finds the reason why the removal of a member cannot finish. Pure. */

import {
  clusterMapOf,
  diskFailureOf,
  fileSafetyOf,
  findNewestReplica,
  isLeaving,
  isUp,
  replicasOf,
} from '../../../../protocol/schema/cluster-reports.js';
import { countSpareVoters, voterSetsOf } from '../../../../protocol/schema/failure-tolerance.js';
import {
  fileQuorumOf,
  isFileQuorum,
  majorityOf,
  REPLICAS_DEFAULT,
} from '../../../../protocol/schema/primitives/replication.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { pluralize } from '../../../format/format.js';
import type { ClusterStatus } from '../../../health/cluster-status.js';
import { type GroupRow, groupRows } from '../../../health/status-rows.js';
import { advice, suggest, type Text } from '../../../syntax/advice.js';
import { formatList, formatNames } from '../../../syntax/names.js';

export interface RemovalObstacle {
  readonly code: 'LAST_MEMBER' | 'REMOVAL_BLOCKED';
  readonly reason: string;
  /** Advice for the user; empty if the standard hint for the error `code` already gives the next step. */
  readonly nextStep: Text;
  readonly groups: readonly string[];
  /** True if the node to remove is down, and only other down members block it. Removing them too unblocks it. */
  readonly isBlockedByDownPeers?: boolean;
}

interface RemainingMembers {
  readonly all: readonly string[];
  readonly up: readonly string[];
  /** Members that are up, and whose disk is neither full nor stalled. */
  readonly writable: readonly string[];
  readonly stalled: readonly string[];
  /** Writable members whose disk is too full for the files that they lack. */
  readonly crowded: readonly string[];
}

/** The coordination group can shrink to this number of voters if necessary. */
const COORDINATION_VOTERS_MIN = 3;

/** Returns null if all Raft groups can spare the node. `isKilled` is true if `--force` kills the node first. */
export function findGroupObstacle(status: ClusterStatus, node: string, isKilled: boolean): RemovalObstacle | null {
  const remaining = getRemainingMembers(status, node);
  if (remaining.all.length === 0)
    return { code: 'LAST_MEMBER', reason: 'no other member would remain', nextStep: '', groups: [] };
  const rows = groupRows(status, status.groups);
  const voterSetsIn = ({ group }: GroupRow) => voterSetsOf(findNewestReplica(status, group));
  const hasQuorum = (row: GroupRow, ids: readonly string[]) =>
    countSpareVoters(voterSetsIn(row), (id) => ids.includes(id)) >= 0;
  const up = status.members.filter(isUp).map(({ id }) => id);
  const down = status.members.filter((member) => !isUp(member)).map(({ id }) => id);
  // A Raft group's voters are unknown if none of them responded. Note that a group can have just one voter.
  const unchecked = findGroups(rows, ({ replicas }) => replicas.length === 0);
  const unreachable = status.members.filter(({ isUpViaPeers }) => isUpViaPeers).map(({ id }) => id);
  const lost = findGroups(rows, (row) => (row.replicas.length === 0 ? unreachable.length === 0 : !hasQuorum(row, up)));
  if (lost.length > 0 && down.length > 0)
    return {
      code: 'REMOVAL_BLOCKED',
      reason: `there is no quorum in ${formatNames(lost)} because ${formatList(down)} ${down.length === 1 ? 'is' : 'are'} unavailable, and a Raft group cannot change its members without a quorum`,
      nextStep: `Bring back ${formatList(down)}. If their data is permanently lost, rebuild the cluster with \`concord-node recover\``,
      groups: lost,
    };

  if (unchecked.length > 0 && down.length > 0)
    return {
      code: 'REMOVAL_BLOCKED',
      reason: `cannot check for a quorum in ${formatNames(unchecked)}: ${formatList(down)} did not respond, and no other node has a replica`,
      nextStep: `Retry when this client can reach ${formatList(unreachable)}`,
      groups: unchecked,
    };

  const hosted = rows.filter(({ replicas }) => replicas.includes(node));
  const voting = rows.filter((row) => voterSetsIn(row).flat().includes(node));
  const writable = status.members
    .filter((member) => isUp(member) && diskFailureOf(member.state) === null)
    .map(({ id }) => id);
  const unwritable = up.filter((id) => !writable.includes(id));
  const blocked = findGroups(voting, (row) => !hasQuorum(row, writable));
  if (blocked.length > 0 && unwritable.length > 0)
    return {
      code: 'REMOVAL_BLOCKED',
      reason: `there is no quorum in ${formatNames(blocked)} because ${formatList(unwritable)} cannot write to disk, and a Raft group cannot change its members without a quorum`,
      nextStep: advice`Run ${suggest('health')}, and repair or free the disks that it names`,
      groups: blocked,
    };

  // A replica under repair acknowledges entries, but cannot vote for a successor of the leader.
  const survivorsIn = ({ group, leader }: GroupRow) => {
    const repairing = replicasOf(status, group).flatMap(({ id, state }) => (state.repairing ? [id] : []));
    return writable.filter((id) => id !== node && !(leader === node && repairing.includes(id)));
  };
  const stopped = isKilled ? [...findGroups(voting, (row) => !hasQuorum(row, survivorsIn(row))), ...unchecked] : [];
  if (stopped.length > 0)
    return {
      code: 'REMOVAL_BLOCKED',
      reason: `--force kills ${node}, which would leave ${formatNames(stopped)} without a quorum`,
      nextStep: 'Remove it without --force',
      groups: stopped,
    };

  const stuck = hosted.filter((row) => !canMoveGroup(row, remaining)).map(({ group }) => group);
  if (stuck.length === 0) return null;
  const reason = `too few nodes can take over its replicas of ${formatNames(stuck)}: ${describeUnusableNodes(remaining)}`;
  const isBlockedByDownPeers =
    down.includes(node) && hosted.every((row) => canMoveGroup(row, { ...remaining, all: remaining.up }));
  return { code: 'REMOVAL_BLOCKED', reason, nextStep: suggestNextStep(remaining), groups: stuck, isBlockedByDownPeers };
}

function canMoveGroup({ group, replicas: voters }: GroupRow, { all, writable }: RemainingMembers): boolean {
  const size = Math.min(group === COORDINATION_GROUP ? COORDINATION_VOTERS_MIN : voters.length, all.length);
  // An existing voter can remain while it is down, but a new voter must be able to catch up.
  const candidates = all.filter((id) => voters.includes(id) || writable.includes(id));
  return candidates.length >= size && writable.length >= majorityOf(size);
}

const countLastCopies = (status: ClusterStatus, node: string) => fileSafetyOf(status)?.findLastCopies(node).files ?? 0;

const isMemberUp = ({ members }: ClusterStatus, node: string) =>
  members.some((member) => member.id === node && isUp(member));

/** Counts the files that a removal loses. A node that is up stays until others have its files, even with `--force`. */
export function countAbandonedFiles(status: ClusterStatus, node: string): number {
  return isMemberUp(status, node) ? 0 : countLastCopies(status, node);
}

/** For a node that `--force` kills first. Returns null unless that would lose files which the node can hand over. */
export function findLastCopyObstacle(status: ClusterStatus, node: string): RemovalObstacle | null {
  const count = isMemberUp(status, node) ? countLastCopies(status, node) : 0;
  if (count === 0) return null;
  const reason = `--force kills ${node}, which has the last copy of ${pluralize(count, 'file')}`;
  return { code: 'REMOVAL_BLOCKED', reason, nextStep: 'Remove it without --force', groups: [] };
}

/** For a node that has gone down during its removal. */
export function findAbsentHolderObstacle(status: ClusterStatus, node: string): RemovalObstacle | null {
  const count = countAbandonedFiles(status, node);
  if (count === 0) return null;
  const reason = `it is down, and has the last copy of ${pluralize(count, 'file')}`;
  const nextStep = `Bring back ${node}. If it is permanently lost, remove it with --force`;
  return { code: 'REMOVAL_BLOCKED', reason, nextStep, groups: [] };
}

/** False if enough other members can copy any file, so the caller need not check the files one by one. */
export function canFilesBlockRemoval(status: ClusterStatus, node: string): boolean {
  const remaining = getRemainingMembers(status, node);
  // Removing a member that is down does not wait for its files to be copied.
  return isMemberUp(status, node) && !hasEnoughCopies(status, remaining, listFetchers(remaining));
}

/** Returns null if enough other members have the file or can fetch it. `on` lists its current holders. */
export function findFileObstacle(
  status: ClusterStatus,
  node: string,
  { path, on }: { readonly path: string; readonly on: readonly string[] },
): RemovalObstacle | null {
  const remaining = getRemainingMembers(status, node);
  const possibleHolders = remaining.all.filter((id) => on.includes(id) || listFetchers(remaining).includes(id));
  if (!on.includes(node) || hasEnoughCopies(status, remaining, possibleHolders)) return null;
  const reason = `it has one of the last copies of the file ${path}, and too few other nodes can store it: ${describeUnusableNodes(remaining)}`;
  return { code: 'REMOVAL_BLOCKED', reason, nextStep: suggestNextStep(remaining), groups: [] };
}

const listFetchers = ({ writable, crowded }: RemainingMembers) => writable.filter((id) => !crowded.includes(id));

function hasEnoughCopies(status: ClusterStatus, { all }: RemainingMembers, holders: readonly string[]): boolean {
  const { replicas, zoneOf } = clusterMapOf(status);
  return isFileQuorum(holders, zoneOf, fileQuorumOf(all, zoneOf, replicas ?? REPLICAS_DEFAULT));
}

function getRemainingMembers(status: ClusterStatus, node: string): RemainingMembers {
  const all = status.members.filter(({ id }) => id !== node && !isLeaving(status, id));
  const up = all.filter(isUp);
  const writable = up.filter(({ state }) => diskFailureOf(state) === null);
  const stalled = up.filter(({ state }) => diskFailureOf(state) === 'stalled');
  const crowded = writable.filter(({ state }) => state?.file_copies?.lacking?.obstacle === 'space');
  const ids = (members: typeof all) => members.map(({ id }) => id);
  return { all: ids(all), up: ids(up), writable: ids(writable), stalled: ids(stalled), crowded: ids(crowded) };
}

function describeUnusableNodes({ all, up, writable, stalled, crowded }: RemainingMembers): string {
  const down = all.filter((id) => !up.includes(id)).map((id) => `${id} is down`);
  const unwritable = up
    .filter((id) => !writable.includes(id))
    .map((id) => `the disk of ${id} is ${stalled.includes(id) ? 'stalled' : 'full'}`);
  return formatList([...down, ...unwritable, ...crowded.map((id) => `the disk of ${id} has no space for more files`)]);
}

function suggestNextStep({ all, up, stalled }: RemainingMembers): string {
  const down = all.filter((id) => !up.includes(id));
  if (down.length === 0)
    return `${stalled.length > 0 ? `Repair the disk of ${formatList(stalled)}` : 'Free disk space'}, or add a node`;
  return `Bring back ${formatList(down)}, or add a node. If a node is permanently lost, remove that node with --force`;
}

function findGroups(rows: readonly GroupRow[], matches: (row: GroupRow) => boolean): string[] {
  return rows.filter(matches).map(({ group }) => group);
}
