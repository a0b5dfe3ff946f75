/** Advice about the node of this machine. Unlike that of a remote node, its process can be inspected. Pure. */
import type { OwnNode } from '../own-node.js';
import { RENEW } from '../session/problems.js';
import type { Survey } from '../session/survey.js';
import { error, type Finding, warning } from './findings.js';

export interface OwnProcess {
  readonly node: OwnNode;
  readonly isRunning: boolean;
  /** The data directory has no identity file: the node has never run, or has lost its data. */
  readonly isEmpty: boolean;
}

/** The survey with the state of the own node's process, which the generic advice about a silent node lacks. */
export function withOwnProcess(found: Survey, own: OwnProcess): Survey {
  const members = found.members.map((member) =>
    member.id === own.node.id && member.condition === 'down'
      ? { ...member, hasProcess: own.isRunning, advice: own.isEmpty ? lostDataAdvice(own) : ownAdvice(own) }
      : member,
  );
  return { ...found, members };
}

/** Reports an own node that is missing from the members, for example after its removal. */
export function membershipFindings({ members }: Survey, { node: { id } }: OwnProcess): Finding[] {
  if (members.some((member) => member.id === id)) return [];
  const mend = 'read its log: it has not joined yet, or it was removed';
  return [warning(`${id}, the node of this machine, is not a member of the cluster`, mend)];
}

/** The finding if no node answers. `own` is null on a machine without a node. */
export function unreachableFinding(message: string, own: OwnProcess | null): Finding {
  if (/certificate/i.test(message))
    return error(message, `check the nodes' certificate and this machine's clock. If it has expired, ${RENEW}`);
  const remote = 'check the addresses and the network, and run `sudo concord doctor` on the machine of a node';
  return error(message, own === null ? remote : ownAdvice(own));
}

function lostDataAdvice({ node: { id, data } }: OwnProcess): string {
  return `${id} is a member, but ${data} does not have its data: check that the volume is mounted. If the data is lost, see "Replacing a failed node" in the manual`;
}

function ownAdvice({ node: { id, address, logFile, isFromVariables }, isRunning }: OwnProcess): string {
  const log = logFile || (isFromVariables ? 'its log' : 'its log (`journalctl -u concord-node -e`)');
  if (isRunning)
    return `${id} is running but does not answer at ${address}: check that this machine has that address, and read ${log}; the process can be hung, or still reading its data`;
  const command = isFromVariables ? '' : ': `sudo systemctl start concord-node`';
  return `${id} is not running, and ${log} says why. Start it${command}`;
}
