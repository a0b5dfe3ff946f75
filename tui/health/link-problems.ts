/**
 * Diagnoses unresponsive members and broken links between members. An unresponsive node may still be running, so the
 * advice to start or remove a node requires evidence that its process is gone. Pure.
 */

import { isLeaving, isUp } from '../../protocol/schema/cluster-reports.js';
import type { LinkFailure } from '../../protocol/schema/node-state.js';
import { advice, suggest, type Text } from '../syntax/advice.js';
import { formatList, formatNames } from '../syntax/names.js';
import { type ClusterStatus, type MemberStatus, modelOf } from './cluster-status.js';
import type { HealthProblem } from './integrity-problems.js';
import { describeLimitedShards, describeNetwork, listSides } from './partition-text.js';

type LinkFailureCause = LinkFailure['cause'];

type LinkFailureReport = LinkFailure & { readonly reporter: string };

/** Most informative cause first: a node that rejects a connection is at least running. */
const CAUSES_BY_PRIORITY: readonly LinkFailureCause[] = [
  'mtu',
  'certificate',
  'rejected',
  'wrong_cluster',
  'wrong_node',
  'dns',
  'refused',
  'network',
  'timeout',
];

/** Describes a member that is not up. `hasQuorum` is true if every Raft group is known to have a quorum. */
export function absentMemberProblem(status: ClusterStatus, member: MemberStatus, hasQuorum: boolean): HealthProblem {
  const { id, condition, reason } = member;
  const reports = failureReportsFor(status, id);
  const [first] = reports;
  const mayBePartitioned = condition === 'down' && member.hasProcess !== false && first && first.cause !== 'refused';
  const removalNote = isLeaving(status, id) ? ', and is being removed' : '';
  const state = `${condition}${mayBePartitioned ? ' or partitioned' : ''}${causeNote(first)}`;
  return {
    description: `${id} is ${state}${reason === '' ? '' : `: ${reason}`}${removalNote}`,
    remedy: member.advice ?? absentMemberAdvice(member, first, hasQuorum),
    ...(first && { linkFailureCause: describeLinkFailures(reports) }),
  };
}

/** `health` prints no causes, but a member that answers probes such as `ping` would contradict its finding. */
function causeNote(report: LinkFailure | undefined): string {
  if (report?.cause === 'rejected') return ` (rejected: ${report.message})`;
  return report?.cause === 'mtu' ? ' (large packets are lost: check the MTU)' : '';
}

function absentMemberAdvice(
  { id, condition, hasProcess }: MemberStatus,
  report: LinkFailureReport | undefined,
  hasQuorum: boolean,
): Text {
  if (condition === 'paused') return advice`run ${suggest(`resume ${id}`)}`;
  if (condition === 'starting') return `wait until ${id} has loaded its data`;
  if (condition === 'unknown') return `${id} is running but failed to report its state: check its log`;
  if (hasProcess === false) return advice`run ${suggest(`start ${id}`)}; the node's log shows why it stopped`;
  if (report?.cause === 'refused' && hasProcess === undefined) {
    const removal = hasQuorum
      ? advice`. Only if its data is permanently lost, run ${suggest(`remove ${id} --force`)}`
      : '';
    return advice`nothing accepts connections at ${report.address}: if ${id} has stopped, start it (to find out, run \`sudo concord doctor\` on its machine)${removal}`;
  }
  if (report !== undefined && !['refused', 'timeout', 'network'].includes(report.cause)) return linkAdvice(id, report);
  if (hasProcess === true) return `the process of ${id} exists but does not respond: check its log`;
  return `${id} may still be running: check its machine and the network to it, and run \`sudo concord doctor\` there`;
}

/** Describes the cut links, and the Raft groups that each side of a partition serves. */
export function partitionProblem(status: ClusterStatus): HealthProblem {
  const model = modelOf(status);
  const sides = listSides(model);
  const served = sides
    .filter(({ groups }) => groups.length > 0)
    .map(({ nodes, groups }) => `side ${formatNames(nodes)} serves ${formatNames(groups)}`);
  const description = [describeNetwork(model.network), ...served, describeLimitedShards(sides)]
    .filter((text) => text !== '')
    .join('; ');
  return { description, remedy: advice`restore the links that ${suggest('nodes')} lists as missing` };
}

export function linkProblem(status: ClusterStatus, id: string, peer: string): HealthProblem {
  const report = failureReportsFor(status, peer).find(({ reporter }) => reporter === id);
  return {
    description: `${id} has no connection to ${peer}${causeNote(report)}`,
    remedy: linkAdvice(peer, report),
    ...(report && { linkFailureCause: describeLinkFailures([report]) }),
  };
}

function linkAdvice(id: string, report: LinkFailure | undefined): Text {
  switch (report?.cause) {
    case 'dns':
      return `make the host name in ${report.address} resolve, or correct the address of ${id} in the settings`;
    case 'certificate':
      return 'check cert, key and ca on both nodes, and their clocks; replace files that have expired or come from another CA: nodes reload them every minute. Each certificate must also have the name that the other node expects: compare the names that `concord-node --check` prints, and see "Changing the name" in the manual';
    case 'wrong_cluster':
    case 'wrong_node':
      return `a node other than ${id} listens at ${report.address}: check the addresses and data directories in the settings`;
    case 'mtu':
      return `correct the MTU of the network at ${report.address}, or allow ICMP "fragmentation needed" there: the nodes reconnect by themselves`;
    case 'rejected':
      return 'one node rejects the other: the logs of both give the reason';
    default:
      return advice`allow TCP between the two nodes in both directions, at the addresses that ${suggest('nodes')} shows`;
  }
}

export function quorumAdvice(status: ClusterStatus): string {
  const absent = status.members.filter((member) => !isUp(member));
  const safetyNote = 'no acknowledged data is lost';
  if (absent.length === 0) return `restore the connections between the nodes, and check their disks: ${safetyNote}`;
  const restore = `restore contact with ${formatList(absent.map(({ id }) => id))}: ${safetyNote}`;
  const causes = absent.map(({ id }) => failureReportsFor(status, id)[0]?.cause);
  if (causes.every((cause) => cause === 'certificate')) return restore;
  const areStopped = absent.every(({ hasProcess }, i) => hasProcess === false || causes[i] === 'refused');
  const partition = areStopped
    ? ''
    : ' This may be the minority side of a partition, while the other side is still available.';
  return `${restore}.${partition} Only if their data is permanently lost, rebuild the cluster from the survivors with \`concord-node recover\``;
}

function failureReportsFor({ members }: ClusterStatus, id: string): LinkFailureReport[] {
  return members
    .flatMap(({ id: reporter, state }) => {
      const failure = state?.members.find((member) => member.id === id)?.unreachable;
      return failure === undefined ? [] : [{ ...failure, reporter }];
    })
    .sort((a, b) => CAUSES_BY_PRIORITY.indexOf(a.cause) - CAUSES_BY_PRIORITY.indexOf(b.cause));
}

function describeLinkFailures(reports: readonly LinkFailureReport[]): string {
  return reports
    .filter((report, i) => report.cause !== reports[i - 1]?.cause)
    .map(({ cause, address, message }) => {
      const nodes = formatList(reports.filter((other) => other.cause === cause).map(({ reporter }) => reporter));
      return `${nodes} cannot connect to ${address} (${cause === 'dns' || cause === 'mtu' ? cause.toUpperCase() : cause.replace('_', ' ')}: ${message})`;
    })
    .join('; ');
}

/** Describes a member that exchanges heartbeats with its peers, but did not respond to this client. */
export function uncheckedMemberProblem({ id, address }: MemberStatus): HealthProblem {
  return {
    description: `${id} is up, but this client cannot reach it at ${address}: its state was not checked`,
    remedy: `check the network to ${address}, and run \`sudo concord doctor\` on the machine of ${id}: the node may be overloaded, or its certificate may have expired`,
  };
}
