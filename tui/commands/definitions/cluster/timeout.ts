/** The fault command `timeout`, which ends the election timeouts of nodes and reports the resulting votes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type CommandCall, resolveGroupOrFocus } from '../../../connection/command-call.js';
import {
  type ClusterStatus,
  fetchClusterStatus,
  fetchStatusOnce,
  modelOf,
  unresponsiveMembers,
} from '../../../health/cluster-status.js';
import { explainForcedTimeout, type TimeoutOutcome } from '../../../health/election-text.js';
import { defineCommand } from '../define-command.js';
import { injectFault } from './faults.js';
import { FURTHER_NODES_ARGUMENT, GROUP_FLAG, NODE_ARGUMENT } from './node-arguments.js';

/** A voter can be slow, or ignore a pre-vote request during its own election, so the wait for answers is limited. */
const ANSWER_WAIT_MS = 2000;
const POLL_INTERVAL_MS = 25;

type TimeoutRow = { readonly node: string } & Omit<TimeoutOutcome, 'awaited'>;

export const TIMEOUT_COMMANDS = {
  timeout: defineCommand({
    section: 'nodes',
    arguments: [NODE_ARGUMENT, FURTHER_NODES_ARGUMENT],
    flags: [GROUP_FLAG],
    effect: 'changes',
    returns: '[{node, outcome, reason}]',
    help: "end a node's election timeout now",
    details:
      "Each node asks for pre-votes, as if it had not heard from its leader. Raft's rules still apply: a voter that has heard from its leader within `election_ms` refuses, unless its own timeout has ended. Several nodes time out simultaneously, which can split the vote. The command waits up to 2 s for the votes, and succeeds whatever they are.\n`outcome`: won, lost, undecided (no majority yet), or ignored (the node is the leader, or cannot campaign).\nRequires nodes started with --faults, which --temp implies.",
    examples: ['timeout n2', 'timeout follower', 'timeout n1 n2 --group c'],
    format: { description: 'a line for each node', text: (rows: readonly TimeoutRow[]) => listReasons(rows, '\n') },
    takesNodesTogether: true,
    async run({ arguments: { node, nodes = [] }, flags }, call) {
      const group = await resolveGroupOrFocus(flags.group, call);
      return { result: await forceTimeouts([node, ...nodes], group, call), group };
    },
    successText: (rows) => listReasons(rows, '. '),
  }),
} as const;

function listReasons(rows: readonly TimeoutRow[], separator: string): string {
  return rows.map(({ reason }) => reason).join(separator);
}

async function forceTimeouts(nodes: readonly string[], group: string, call: CommandCall): Promise<TimeoutRow[]> {
  const before = await fetchClusterStatus(call);
  const requests = listReplicas(before, group)
    .filter(({ node }) => nodes.includes(node.id))
    .map(({ node }) => ({ node: node.id, argument: { group } }));
  await injectFault('timeout', nodes, call, requests, before);
  const deadline = performance.now() + Math.min(ANSWER_WAIT_MS, call.timeout_ms);
  for (;;) {
    const status = await fetchStatusOnce(call, unresponsiveMembers(before));
    const reports = listReplicas(status, group);
    const rows = nodes.map((id): TimeoutRow & TimeoutOutcome => {
      if (!requests.some(({ node }) => node === id))
        return {
          node: id,
          outcome: 'ignored',
          reason: `${id} did not campaign: it has no replica of ${group}`,
          awaited: [],
        };
      const report = reports.find(({ node }) => node.id === id);
      const unknown = {
        outcome: 'undecided',
        reason: `${id} timed out, but has not reported its votes`,
        awaited: [id],
      } as const;
      return { node: id, ...((report && explainForcedTimeout(report, reports)) ?? unknown) };
    });
    const canAnswer = (voter: string, candidate: string) =>
      !unresponsiveMembers(before).includes(voter) && !modelOf(status).network.isCut(candidate, voter);
    const isSettled = rows.every(({ node, awaited }) => !awaited.some((voter) => canAnswer(voter, node)));
    if (isSettled || performance.now() >= deadline) return rows.map(({ awaited: _, ...row }) => row);
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), false);
  }
}

function listReplicas({ members }: ClusterStatus, group: string) {
  return members.flatMap((node) => {
    const replica = node.state?.groups[group];
    return replica === undefined ? [] : [{ node, replica, history: node.state?.histories?.[group] }];
  });
}
