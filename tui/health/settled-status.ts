/** Fetches the cluster status, polling again if it catches a leadership transfer and briefly shows no leader. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isUp, replicasOf } from '../../protocol/schema/cluster-reports.js';
import type { NodeState } from '../../protocol/schema/node-state.js';
import { majorityOf } from '../../protocol/schema/primitives/replication.js';
import type { CommandCall } from '../connection/command-call.js';
import {
  type ClusterStatus,
  disconnectedPeers,
  fetchClusterStatus,
  fetchStatusOnce,
  unresponsiveMembers,
} from './cluster-status.js';
import { NODE_CONNECT_GRACE_MS } from './reachability.js';
import { groupRows } from './status-rows.js';

/** A Raft group can be in transition for this long after one of its replicas changed role. */
const ROLE_CHANGE_GRACE_MS = 1500;
/** The maximum time to wait for the cluster to settle, however often roles change. */
const SETTLE_TIMEOUT_MS = 3000;
const POLL_INTERVAL_MS = 50;

/** Polls the status for up to 3 s until no group is in transition. @throws ConcordError UNREACHABLE */
export async function fetchSettledStatus(call: CommandCall): Promise<ClusterStatus> {
  let status = await fetchClusterStatus(call);
  const deadline = performance.now() + SETTLE_TIMEOUT_MS;
  while (isInTransition(status) && performance.now() < deadline) {
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), true);
    status = mergeStatuses(status, await fetchStatusOnce(call, unresponsiveMembers(status)));
  }
  return status;
}

function isInTransition(status: ClusterStatus): boolean {
  const states = status.members.flatMap(({ state }) => state ?? []);
  const starting = states.filter(({ started_ms }) => started_ms < NODE_CONNECT_GRACE_MS).map(({ node }) => node);
  const isConnecting = (state: NodeState) =>
    disconnectedPeers(state.node, state).some(
      (id) => states.some(({ node }) => node === id) && (starting.includes(id) || starting.includes(state.node)),
    );
  const isChanging = (group: string) =>
    replicasOf(status, group).some(({ id, state }) => state.since_ms < ROLE_CHANGE_GRACE_MS || starting.includes(id));
  // Waiting cannot help a group whose majority is down.
  const canSettle = (group: string) =>
    !hasSettledLeader(status, group) && hasMajorityUp(status, group) && isChanging(group);
  const isCatchingUp =
    states.some((state) => isBehind(state) && state.repair === null && starting.includes(state.node)) &&
    status.groups.every((group) => hasSettledLeader(status, group));
  return isCatchingUp || states.some(isConnecting) || status.groups.some(canSettle);
}

function isBehind({ starting, file_copies: files }: NodeState): boolean {
  return starting === true || files?.confirmed === false || files?.lacking?.obstacle === null;
}

/** True if the group has a leader, and every voter that responded knows a leader. */
function hasSettledLeader(status: ClusterStatus, group: string): boolean {
  const [row] = groupRows(status, [group]);
  if (row === undefined || row.leader === null) return false;
  return replicasOf(status, group).every(({ id, state }) => state.leader !== '' || !row.replicas.includes(id));
}

function hasMajorityUp(status: ClusterStatus, group: string): boolean {
  const voters = groupRows(status, [group])[0]?.replicas ?? [];
  return (
    status.members.filter((member) => isUp(member) && voters.includes(member.id)).length >= majorityOf(voters.length)
  );
}

/** Keeps the earlier state of groups that were settled, as each poll can find another group in transition. */
function mergeStatuses(earlier: ClusterStatus, later: ClusterStatus): ClusterStatus {
  const hasSameNodes = unresponsiveMembers(earlier).join() === unresponsiveMembers(later).join();
  const kept = hasSameNodes ? later.groups.filter((group) => hasSettledLeader(earlier, group)) : [];
  const members = later.members.map((member) => {
    const before = earlier.members.find(({ id }) => id === member.id);
    if (before?.condition === 'unknown') return before;
    if (member.state === null || before?.state == null) return member;
    const groups = Object.fromEntries([
      ...Object.entries(member.state.groups).filter(([group]) => !kept.includes(group)),
      ...Object.entries(before.state.groups).filter(([group]) => kept.includes(group)),
    ]);
    return { ...member, state: { ...member.state, groups } };
  });
  return { ...later, members };
}
