/** Words the conditions of a cluster as the problems that `health` and `status` report. */

import { isUp, replicasOf } from '../../protocol/schema/cluster-reports.js';
import { describeExpiring } from '../../protocol/tls/chain.js';
import { formatAge, formatDuration } from '../format/format.js';
import { advice, type CommandPlace, DEFAULT_PLACE, suggest } from '../syntax/advice.js';
import { formatList, formatNames } from '../syntax/names.js';
import { type ClusterStatus, type MemberStatus, modelOf } from './cluster-status.js';
import { type Condition, type ConditionKind, filterConditions } from './conditions.js';
import { describeFaults, describeRepair } from './fault-text.js';
import { describeFiles, describeLack, describeLostFiles, lackRemedy } from './file-copies.js';
import { findConditions } from './find-conditions.js';
import { type HealthProblem, integrityProblems } from './integrity-problems.js';
import { describeLimit } from './limit-problems.js';
import {
  absentMemberProblem,
  linkProblem,
  partitionProblem,
  quorumAdvice,
  uncheckedMemberProblem,
} from './link-problems.js';
import { describeRisk } from './risk.js';
import { snapshotProblems } from './snapshot-problems.js';
import { describeStoredData } from './stored-data-text.js';

export interface ProblemContext {
  readonly status: ClusterStatus;
  /** All conditions of `status`. */
  readonly conditions: readonly Condition[];
  readonly place: CommandPlace;
}

export function createProblemContext(status: ClusterStatus, place: CommandPlace): ProblemContext {
  return { status, conditions: findConditions(status, modelOf(status)), place };
}

export function describeProblems(status: ClusterStatus, place = DEFAULT_PLACE): string[] {
  return findProblems(status, place).map(({ description }) => description);
}

/** Returns all problems with their remedies: a partition, node problems, and then the more serious Raft group problems. */
export function findProblems(status: ClusterStatus, place = DEFAULT_PLACE) {
  const context = createProblemContext(status, place);
  return context.conditions.flatMap((condition) => renderProblems(condition, context));
}

export function renderProblems<K extends ConditionKind>(condition: Condition<K>, context: ProblemContext) {
  const problems: HealthProblem[] = [RENDERERS[condition.kind]?.(condition, context) ?? []].flat();
  return problems.map((problem) => ({
    ...problem,
    description: context.place.render(problem.description),
    remedy: context.place.render(problem.remedy),
    isOutage: condition.severity === 'outage',
  }));
}

type Renderer<K extends ConditionKind> = (
  condition: Condition<K>,
  context: ProblemContext,
) => HealthProblem | HealthProblem[];

const DISK_SPACE_REMEDY = advice`purge completed jobs, dead letters or other messages, delete keys or files and run ${suggest('compact')}, or add disk space, but do not delete anything inside the data directory`;

/** A condition whose entry is null is no problem. */
const RENDERERS: { readonly [K in ConditionKind]: Renderer<K> | null } = {
  partition: (_, { status }) => partitionProblem(status),
  absent: ({ node }, { status, conditions }) =>
    absentMemberProblem(status, memberOf(status, node), hasQuorum(conditions)),
  unchecked: ({ node }, { status }) => uncheckedMemberProblem(memberOf(status, node)),
  'no-link': ({ node, peer }, { status }) => linkProblem(status, node, peer),
  repair: ({ node, repair }) => ({
    description: describeRepair(node, repair),
    remedy: `${node} resyncs automatically while the other nodes are up: restore contact with any that are missing, and check the disk of ${node}`,
  }),
  detached: ({ node, groups }) => ({
    description: `${node} has no contact with the leader of ${formatNames(groups)}`,
    remedy: `check that the other nodes can reach ${node}`,
  }),
  'disk-stalled': ({ node, stall }) => ({
    description: `the disk of ${node} is stalled: a write to ${stall.file} has not finished for ${formatAge(stall.since_ms)}`,
    remedy: `check the disk of ${node} and the kernel log of its machine, and stop no other node: ${node} resumes automatically when the write finishes`,
  }),
  'disk-full': ({ node }, { status }) => ({
    description: `the disk of ${node} is full${describeStoredData(memberOf(status, node))}`,
    remedy: DISK_SPACE_REMEDY,
  }),
  'disk-low': ({ node, refused }, { status }) =>
    refused?.includes('jobs') === false
      ? {
          description: `the disk of ${node} is nearly full, so the node refuses new ${refused.join(' and ')}; queues and locks keep working${describeStoredData(memberOf(status, node))}`,
          remedy: advice`delete keys or files or purge jobs, and run ${suggest('compact --purge')}; write cached data as evictable keys; or add disk space`,
        }
      : {
          description: `the disk of ${node} is nearly full, so the node refuses new data${describeStoredData(memberOf(status, node))}`,
          remedy: DISK_SPACE_REMEDY,
        },
  'history-dropped': ({ node, count }) => ({
    description: `${node} has dropped job history so that jobs can finish (completed jobs, events and logs: ${count})`,
    remedy: 'retain fewer finished jobs with the queue settings `keep-completed` and `keep-dead`, or add disk space',
  }),
  'deliveries-stopped': ({ groups }) => ({
    description: `${formatNames(groups)}: deliveries have stopped, because the disks have no space for more jobs to finish`,
    remedy:
      'purge dead letters or other messages, delete keys or files, or add disk space: deliveries then resume automatically',
  }),
  'catching-up': ({ node }) => ({
    description: `${node} has just started and is catching up`,
    remedy: `stop no other node until ${node} has applied its log`,
  }),
  faults: ({ node, faults }) =>
    describeFaults(faults).map((fault) => ({
      description: `injected fault: ${node} ${fault}`,
      remedy: advice`run ${suggest('heal')} to end all injected faults`,
    })),
  snapshot: ({ group }, { status }) =>
    snapshotProblems(
      group,
      replicasOf(status, group),
      status.members.filter(lacksSpace).map(({ id }) => id),
    ),
  clock: ({ node, ahead_ms, reference }) => {
    const skew = formatDuration(Math.abs(ahead_ms));
    const description =
      reference === null
        ? `the clock of ${node} is ${skew} ${ahead_ms > 0 ? 'ahead' : 'behind'}: synchronize it`
        : `the clocks of ${node} and ${reference} are ${skew} apart, and no majority agrees on the time: delays, expiry and schedules may not count the time during which the whole cluster is down`;
    return { description, remedy: 'synchronize the clocks with NTP: run `timedatectl set-ntp true` on each machine' };
  },
  certificate: (condition) => ({
    description: `${describeExpiry(condition)}${condition.severity === 'outage' ? ', so new connections fail' : ''}: renew it`,
    remedy: renewalAdviceFor(condition.expiring_ca),
  }),
  limit: ({ warning }) => describeLimit(warning),
  integrity: ({ group }, { status }) => integrityProblems(group, replicasOf(status, group)),
  'files-lacking': ({ node, lacking }) => ({
    description: `${node} ${describeLack(lacking)}`,
    remedy: lackRemedy(node, lacking),
  }),
  'files-checking': ({ node }) => ({
    description: `${node} is checking which files it has`,
    remedy: `stop no other node until ${node} is done`,
  }),
  'files-unreadable': ({ node }) => ({
    description: `${node} could not read some of its file contents when it started`,
    remedy: `check the permissions of \`files\` in the data directory, the open file limit and the disk, and restart ${node}`,
  }),
  'files-unreachable': ({ files }) => ({
    description: `no running node has ${describeFiles(files)}: the only copies are on ${formatNames(files.on)}`,
    remedy: `bring back ${formatList(files.on)}, and do not remove or reset such a node, which would lose the files`,
  }),
  'files-at-risk': ({ files }) => ({
    description: `too few nodes have ${describeFiles(files)}: the only copies are on ${formatNames(files.on)}`,
    remedy: 'stop, remove or reset none of these nodes until the others have fetched the files',
  }),
  'files-lost': ({ count }) => ({
    description: advice`${describeLostFiles(count)}: see ${suggest('lost')}`,
    remedy: advice`upload the files again, or give them up with ${suggest('lost remove')}: see "Lost files" in node/docs/troubleshooting.md`,
  }),
  'unchecked-groups': ({ groups }, { conditions }) => ({
    description: `${formatNames(groups)}: availability is unknown, because no reachable node has a replica`,
    remedy: `check again when this client can reach ${formatList(filterConditions(conditions, 'unchecked').map(({ node }) => node))}`,
  }),
  bootstrap: () => ({
    description: 'the cluster is not bootstrapped yet: it waits for all of its initial members',
    remedy: 'start every node that the `peers` setting lists, each with the same list',
  }),
  'no-replica': ({ groups }, { status }) => outageProblem(status, groups, 'no reachable node has a replica'),
  'no-majority': ({ groups, alive, voters, majority, obstacle }, { status }) => {
    const count = `${alive} of ${voters} voters are reachable${obstacle === null ? '' : ` and can ${obstacle}`}`;
    return outageProblem(status, groups, `no majority: ${count}, a quorum needs ${majority}`);
  },
  'no-leader': ({ groups }, { status }) => outageProblem(status, groups, 'no leader'),
  'at-risk': ({ groups }, { status }) => ({
    description: describeRisk(groups, modelOf(status).working, status.groups.length),
    remedy: status.members.every(isUp)
      ? 'fix the other problems before you stop or restart any node'
      : 'restore the failed nodes before you stop or restart any other node',
  }),
  // `health` and `status` print these two as notes.
  avoided: null,
  'connection-limit': null,
  // A past loss does not fail `health`, because no action would make the cluster healthy again.
  'cache-loss': null,
  'erasure-delay': null,
  // A rolling upgrade waits for `health` between two nodes.
  'mixed-versions': null,
};

function memberOf({ members }: ClusterStatus, id: string): MemberStatus {
  return members.find((member) => member.id === id) as MemberStatus;
}

/** True if every Raft group is known to have a quorum and a leader. */
function hasQuorum(conditions: readonly Condition[]): boolean {
  const kinds = ['unchecked-groups', 'bootstrap', 'no-replica', 'no-majority', 'no-leader'] as const;
  return filterConditions(conditions, ...kinds).length === 0;
}

function outageProblem(status: ClusterStatus, groups: readonly string[], cause: string): HealthProblem {
  return { description: `${formatNames(groups)}: ${cause}`, remedy: quorumAdvice(status) };
}

function lacksSpace({ state }: MemberStatus): boolean {
  return (
    state?.space === 'full' || Object.values(state?.groups ?? {}).some(({ incoming }) => incoming?.problem === 'space')
  );
}

/** Returns, for example, `the certificate of n1 expires on 2027-01-02`. */
export function describeExpiry({ node, expires_at, expiring_ca, severity }: Condition<'certificate'>): string {
  const day = new Date(expires_at).toISOString().slice(0, 10);
  return `${describeExpiring(expiring_ca)} of ${node} ${severity === 'outage' ? 'expired' : 'expires'} on ${day}`;
}

export const CERT_RENEWAL_ADVICE =
  'replace the files in the `cert` and `key` settings with renewed ones: nodes reload them every minute';

export function renewalAdviceFor(expiring_ca = ''): string {
  return expiring_ca === ''
    ? CERT_RENEWAL_ADVICE
    : 'replace that CA certificate in the file of the `cert` or `ca` setting, because a new node certificate alone does not help. If its key changes, see "Renewing a certificate" in the manual';
}
