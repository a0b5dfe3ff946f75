/** Derives the problems that `health` and `status` report from the cluster status. */

import { diskFailureOf, isUp, replicasOf } from '../../protocol/schema/cluster-reports.js';
import { computeQuorumMargins } from '../../protocol/schema/failure-tolerance.js';
import { describeExpiring } from '../../protocol/tls/chain.js';
import { formatAge, formatDuration } from '../format/format.js';
import { advice, DEFAULT_PLACE, suggest, type Text } from '../syntax/advice.js';
import { formatNames } from '../syntax/names.js';
import { type ClusterStatus, type MemberStatus, modelOf } from './cluster-status.js';
import { describeFaults, describeRepair } from './fault-text.js';
import { fileProblems } from './file-copies.js';
import { type HealthProblem, integrityProblems } from './integrity-problems.js';
import { limitProblems } from './limit-problems.js';
import {
  absentMemberProblem,
  linkProblems,
  partitionProblems,
  quorumAdvice,
  uncheckedGroupProblems,
  uncheckedGroups,
  uncheckedMemberProblem,
} from './link-problems.js';
import { describeRisk, type FragileGroup } from './risk.js';
import { snapshotProblems } from './snapshot-problems.js';
import { groupRows } from './status-rows.js';

export function describeProblems(status: ClusterStatus, place = DEFAULT_PLACE): string[] {
  return findProblems(status, place).map(({ description }) => description);
}

/** Returns all problems with their remedies: a partition, node problems, and then the more serious Raft group problems. */
export function findProblems(status: ClusterStatus, place = DEFAULT_PLACE) {
  const groupIssues = awaitsBootstrap(status) ? [BOOTSTRAP_PROBLEM] : groupProblems(status);
  const unchecked = uncheckedGroupProblems(status);
  const hasQuorum = unchecked.length === 0 && !groupIssues.some(({ isOutage }) => isOutage);
  const lackingSpace = status.members.filter(lacksSpace).map(({ id }) => id);
  return [
    ...partitionProblems(status),
    ...status.members.flatMap((member) =>
      isUp(member) ? nodeProblems(status, member) : absentMemberProblem(status, member, hasQuorum),
    ),
    ...status.groups.flatMap((group) => snapshotProblems(group, replicasOf(status, group), lackingSpace)),
    ...clockProblems(status),
    ...certificateProblems(status),
    ...limitProblems(status.members.map(({ state }) => state)),
    ...status.groups.flatMap((group) => integrityProblems(group, replicasOf(status, group))),
    ...fileProblems(status, computeQuorumMargins(status).placement),
    ...unchecked,
    ...groupIssues,
  ].map((problem) => ({
    ...problem,
    description: place.render(problem.description),
    remedy: place.render(problem.remedy),
  }));
}

function lacksSpace({ state }: MemberStatus): boolean {
  return (
    state?.space === 'full' || Object.values(state?.groups ?? {}).some(({ incoming }) => incoming?.problem === 'space')
  );
}

const BOOTSTRAP_PROBLEM: HealthProblem = {
  description: 'the cluster is not bootstrapped yet: it waits for all of its initial members',
  remedy: 'start every node that the `peers` setting lists, each with the same list',
  isOutage: true,
};

/** True if no Raft group has ever held an election, and a member is missing. */
function awaitsBootstrap({ members }: ClusterStatus): boolean {
  const groups = members.flatMap(({ state }) => Object.values(state?.groups ?? {}));
  const isRepairing = members.some(({ state }) => state?.repair != null);
  return groups.length > 0 && groups.every(({ term }) => term === 0) && !isRepairing && !members.every(isUp);
}

/** Reports clock skew relative to a node whose clock agrees with a majority, or else to the first node. */
function clockProblems({ members }: ClusterStatus): HealthProblem[] {
  const reports = members.flatMap(({ id, state }) => (state?.clocks ? [{ id, ...state.clocks }] : []));
  const reference = reports.find(({ agreed }) => agreed) ?? reports[0];
  return Object.entries(reference?.ahead_ms ?? {}).map(([id, ahead_ms]) => {
    const skew = `${formatDuration(Math.abs(ahead_ms))} ${ahead_ms > 0 ? 'ahead' : 'behind'}`;
    const description = reference?.agreed
      ? `the clock of ${id} is ${skew}: synchronize it`
      : `the clocks of ${id} and ${reference?.id} are ${formatDuration(Math.abs(ahead_ms))} apart, and no majority agrees on the time: delays, expiry and schedules may not count the time during which the whole cluster is down`;
    return { description, remedy: 'synchronize the clocks with NTP: run `timedatectl set-ntp true` on each machine' };
  });
}

/** Reports certificates that have expired or expire within a week. After expiry, connections to the node fail. */
function certificateProblems({ members }: ClusterStatus): HealthProblem[] {
  return members.flatMap(({ id, state }): HealthProblem | [] => {
    const expiresAt = state?.certificate_ends;
    if (typeof expiresAt !== 'number') return [];
    const certificate = `${describeExpiring(state?.expiring_ca)} of ${id}`;
    const day = new Date(expiresAt).toISOString().slice(0, 10);
    const remedy = renewalAdviceFor(state?.expiring_ca);
    return state?.certificate_expired
      ? { description: `${certificate} expired on ${day}, so new connections fail: renew it`, remedy, isOutage: true }
      : { description: `${certificate} expires on ${day}: renew it`, remedy };
  });
}

export const CERT_RENEWAL_ADVICE =
  'replace the files in the `cert` and `key` settings with renewed ones: nodes reload them every minute';

export function renewalAdviceFor(expiring_ca = ''): string {
  return expiring_ca === ''
    ? CERT_RENEWAL_ADVICE
    : 'replace that CA certificate in the file of the `cert` or `ca` setting, because a new node certificate alone does not help. If its key changes, see "Renewing a certificate" in the manual';
}

function nodeProblems(status: ClusterStatus, member: MemberStatus): HealthProblem[] {
  const { id, state } = member;
  if (state === null) return [uncheckedMemberProblem(member)];
  const { repair, space, stall, pressure, refused } = state;
  const groups = [...modelOf(status).groups.values()];
  const lostLeader = groups.filter(({ detached }) => detached.includes(id)).map((group) => group.id);
  const problems = linkProblems(status, member);
  const add = (description: string, remedy: Text) => problems.push({ description, remedy });
  // A node under repair is expected to have no leader, so report only the repair.
  if (repair !== null)
    add(
      describeRepair(id, repair),
      `${id} resyncs automatically while the other nodes are up: restore contact with any that are missing, and check the disk of ${id}`,
    );
  else if (lostLeader.length > 0)
    add(
      `${id} has no contact with the leader of ${formatNames(lostLeader)}`,
      `check that the other nodes can reach ${id}`,
    );
  if (stall != null)
    add(
      `the disk of ${id} is stalled: a write to ${stall.file} has not finished for ${formatAge(stall.since_ms)}`,
      `check the disk of ${id} and the kernel log of its machine, and stop no other node: ${id} resumes automatically when the write finishes`,
    );
  if (space === 'low' && refused?.includes('jobs') === false)
    add(
      `the disk of ${id} is nearly full, so the node refuses new ${refused.join(' and ')}; queues and locks keep working`,
      advice`delete keys or files or purge jobs, and run ${suggest('compact --purge')}; write cached data as evictable keys; or add disk space`,
    );
  else if (space !== 'ok')
    add(
      `the disk of ${id} is ${space === 'full' ? 'full' : 'nearly full, so the node refuses new data'}`,
      advice`purge completed jobs, dead letters or other messages, delete keys or files and run ${suggest('compact')}, or add disk space, but do not delete anything inside the data directory`,
    );
  if (pressure?.dropped)
    add(
      `${id} has dropped job history so that jobs can finish (completed jobs, events and logs: ${pressure.dropped})`,
      'retain fewer finished jobs with the queue settings `keep-completed` and `keep-dead`, or add disk space',
    );
  if (pressure?.stopped.length)
    add(
      `${formatNames(pressure.stopped)}: deliveries have stopped, because the disks have no space for more jobs to finish`,
      'purge dead letters or other messages, delete keys or files, or add disk space: deliveries then resume automatically',
    );
  // Without a leader, or with one of the problems above, the node cannot catch up, so only that cause is reported.
  const needsSnapshot = Object.values(state.groups).some(({ installing }) => installing);
  if (state.starting && problems.length === 0 && !needsSnapshot && groups.every(({ leader }) => leader !== ''))
    add(`${id} has just started and is catching up`, `stop no other node until ${id} has applied its log`);
  for (const fault of describeFaults(state.faults ?? []))
    add(`injected fault: ${id} ${fault}`, advice`run ${suggest('heal')} to end all injected faults`);
  return problems;
}

function groupProblems(status: ClusterStatus): HealthProblem[] {
  const { groups: summaries, working, network } = modelOf(status);
  const stateByNode = new Map(status.members.map(({ id, state }) => [id, state]));
  const groupsByProblem = new Map<string, string[]>();
  const addProblem = (description: string, group: string) =>
    groupsByProblem.set(description, [...(groupsByProblem.get(description) ?? []), group]);
  const fragile: FragileGroup[] = [];
  const unchecked = uncheckedGroups(status);
  for (const { id: group, leader, voters, level, alive, majority, criticalVoters, repairing } of summaries.values()) {
    const replicas = groupRows(status, [group])[0]?.replicas ?? [];
    const unwritable = replicas.filter((id) => diskFailureOf(stateByNode.get(id)) !== null);
    const voteNote = unwritable.length > 0 ? ' and can write' : repairing.length > 0 ? ' and can vote' : '';
    if (unchecked.includes(group)) continue;
    if (voters === 0) addProblem('no reachable node has a replica', group);
    else if (level === 'lost')
      addProblem(
        `no majority: ${alive} of ${voters} voters are reachable${voteNote}, a quorum needs ${majority}`,
        group,
      );
    else if (leader === '') addProblem('no leader', group);
    if (level === 'edge' && (alive < voters || network.hasCuts)) fragile.push({ id: group, criticalVoters });
  }
  const risk = describeRisk(fragile, working, status.groups.length);
  const riskRemedy = status.members.every(isUp)
    ? 'fix the other problems before you stop or restart any node'
    : 'restore the failed nodes before you stop or restart any other node';
  return [
    ...[...groupsByProblem].map(([description, groups]) => ({
      description: `${formatNames(groups)}: ${description}`,
      remedy: quorumAdvice(status),
      isOutage: true as const,
    })),
    ...(risk === '' ? [] : [{ description: risk, remedy: riskRemedy }]),
  ];
}
