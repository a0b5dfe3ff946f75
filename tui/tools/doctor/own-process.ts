/** Advice from `doctor` about the node on this machine, based on the state of its process and data. Pure. */

import { ConcordError, type ErrorDetails } from '../../../protocol/errors.js';
import { isForeignSecret } from '../../../protocol/wire/failure-cause.js';
import type { OwnNode } from '../../config/own-node.js';
import type { ClusterStatus } from '../../health/cluster-status.js';
import { CERT_RENEWAL_ADVICE } from '../../health/problems.js';
import { type DoctorFinding, errorFinding, warningFinding } from './findings.js';

export interface OwnNodeProcess {
  readonly node: OwnNode;
  readonly isRunning: boolean;
  /** True if the data directory has no identity file: the node has never run, or has lost its data. */
  readonly lacksData: boolean;
  readonly hasSystemd?: boolean;
}

/** If this machine's node is down, adds its process state and specific advice to the cluster status. */
export function withOwnProcess(status: ClusterStatus, own: OwnNodeProcess): ClusterStatus {
  const members = status.members.map((member) =>
    member.id === own.node.id && member.condition === 'down'
      ? { ...member, hasProcess: own.isRunning, advice: own.lacksData ? lostDataAdvice(own) : ownNodeAdvice(own) }
      : member,
  );
  return { ...status, members };
}

export function checkMembership({ members }: ClusterStatus, { node: { id } }: OwnNodeProcess): DoctorFinding[] {
  if (members.some((member) => member.id === id)) return [];
  const remedy = "check the node's log: it has not joined yet, or it was removed";
  return [warningFinding(`${id}, the node on this machine, is not a member of the cluster`, remedy)];
}

/** Returns the finding for a cluster in which no node responds. `own` is null if this machine has no node. */
export function unreachableFinding(
  message: string,
  own: OwnNodeProcess | null,
  details: ErrorDetails = {},
): DoctorFinding {
  if (isForeignSecret({ certificate: details['certificate'] }))
    return errorFinding(message, new ConcordError('UNREACHABLE', message, { details }).hint);
  if (details['certificate'] !== undefined)
    return errorFinding(
      message,
      `check the nodes' certificate and this machine's clock. If the certificate has expired, ${CERT_RENEWAL_ADVICE}`,
    );
  const remoteAdvice = 'check the addresses and the network, and run `sudo concord doctor` on the machine of a node';
  if (own === null) return errorFinding(message, remoteAdvice);
  return errorFinding(message, own.lacksData && !own.isRunning ? missingDataAdvice(own) : ownNodeAdvice(own));
}

/** The advice covers both a new node and lost data, because the unreachable cluster cannot show which applies. */
function missingDataAdvice(own: OwnNodeProcess): string {
  const { id, dataDirectory } = own.node;
  return `${id} is not running, and its data directory ${dataDirectory} is missing or has no data. If ${id} has run before, check that the volume is mounted; if the data is lost, restore a backup or see "Replacing a failed node" in the manual. If ${id} is new, read ${describeLog(own)}`;
}

function isSystemdService({ node, hasSystemd }: OwnNodeProcess): boolean {
  return hasSystemd === true && !node.isFromEnvVariables;
}

function describeLog(own: OwnNodeProcess): string {
  return own.node.logFile || (isSystemdService(own) ? 'its log (`journalctl -u concord-node -e`)' : 'its log');
}

function lostDataAdvice({ node: { id, dataDirectory } }: OwnNodeProcess): string {
  return `${id} is a member, but ${dataDirectory} does not have its data: check that the volume is mounted. If the data is lost, see "Replacing a failed node" in the manual`;
}

function ownNodeAdvice(own: OwnNodeProcess): string {
  const { id, address } = own.node;
  const log = describeLog(own);
  if (own.isRunning)
    return `${id} is running but does not respond at ${address}: check that this machine has that address, and read ${log}; the process may be hung, or still loading its data`;
  const command = isSystemdService(own) ? ': `sudo systemctl start concord-node`' : '';
  return `${id} is not running. Find the cause in ${log}, fix it, then start the node${command}`;
}
