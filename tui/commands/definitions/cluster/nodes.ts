/** CLI commands that control the processes of local nodes. */
import { ConcordError } from '../../../../protocol/errors.js';
import { type CommandCall, requireNode } from '../../../connection/command-call.js';
import { withTimeout } from '../../../platform/control-flow.js';
import type { NodeAction } from '../../../supervisor/types.js';
import { AdviceError, advice, suggest, type Text } from '../../../syntax/advice.js';
import type { CliCommandSpec } from '../../../syntax/command-spec.js';
import { defineCommand } from '../define-command.js';
import { FURTHER_NODES_ARGUMENT } from './node-arguments.js';

export const NODE_COMMANDS = {
  start: defineNodeCommand('start', {
    help: 'start a local node',
    details:
      'Returns when the node has replayed its log. `start leader` starts the node that `kill leader` or `stop leader` ended in the same session.',
    successText: ({ node }) => `started ${node}`,
  }),
  stop: defineNodeCommand('stop', {
    help: 'stop a local node gracefully',
    details: 'The node first transfers the leadership of its Raft groups to other nodes.',
    failsIf: 'the node did not stop in time and was killed',
    successText: ({ node }) => advice`stopped ${node}: ${suggest(`start ${node}`)} restarts it`,
  }),
  kill: defineNodeCommand('kill', {
    synonyms: ['crash'],
    help: 'kill a local node to simulate a crash',
    details:
      'Sends SIGKILL. No acknowledged data is lost. `kill leader` causes an election in the displayed Raft group. `kill bob` drops the client `bob` of the prompt or batch, without closing its session.',
    successText: ({ node }) => advice`killed ${node}: ${suggest(`start ${node}`)} restarts it`,
  }),
  restart: defineNodeCommand('restart', {
    help: 'stop a local node and start it again',
    details: 'Several nodes restart one at a time, each after the previous one has caught up and its clients are back.',
    successText: ({ node }) => `restarted ${node}`,
  }),
  pause: defineNodeCommand('pause', {
    synonyms: ['freeze', 'suspend'],
    help: 'freeze the process of a local node',
    details: 'Sends SIGSTOP. The node keeps its connections open but stops responding until `resume`.',
    successText: ({ node }) => advice`paused ${node} until ${suggest(`resume ${node}`)}`,
  }),
  resume: defineNodeCommand('resume', {
    synonyms: ['unfreeze', 'unpause', 'continue'],
    help: 'resume a paused local node',
    details: '`resume leader` resumes the node that `pause leader` paused in the same session.',
    successText: ({ node }) => `resumed ${node}`,
  }),
} as const;

function defineNodeCommand(
  verb: NodeAction,
  texts: Pick<CliCommandSpec, 'synonyms' | 'help' | 'details'> & {
    readonly failsIf?: string;
    successText(result: { readonly node: string }): Text;
  },
) {
  return defineCommand({
    section: 'nodes',
    arguments: [
      { name: 'node', kind: 'node', help: 'the node ID, or a word such as `leader`' },
      FURTHER_NODES_ARGUMENT,
    ],
    effect: 'changes',
    returns: '{node, state, pid}, or a list of them for several nodes',
    examples: [`${verb} n2`, `${verb} n1 n2`],
    format: 'record',
    run: ({ arguments: { node } }, call) => controlNode(verb, node, call),
    ...texts,
  });
}

const SYSTEMCTL_VERBS: { readonly [V in NodeAction]: string } = {
  start: 'start',
  stop: 'stop',
  restart: 'restart',
  kill: 'kill --signal=KILL',
  pause: 'kill --signal=STOP',
  resume: 'kill --signal=CONT',
};

function remoteNodeError(verb: NodeAction, node: string): ConcordError {
  const command = `sudo systemctl ${SYSTEMCTL_VERBS[verb]} concord-node`;
  return new ConcordError(
    'NO_KEEPER',
    `${verb} works only for local nodes that \`concord\` started. On the machine of ${node}, run: ${command}`,
  );
}

/** Node actions that first wait for a new cluster to bootstrap, because bootstrapping needs all of its nodes. */
const ACTIONS_AWAITING_BOOTSTRAP: ReadonlySet<NodeAction> = new Set(['stop', 'kill', 'restart', 'pause']);

async function awaitStarted(node: string, call: CommandCall): Promise<void> {
  await call.awaitConnection(node);
  await call.awaitReplay(node);
}

/** Sends the command to the supervisor and waits for it to finish. There is no timeout unless `--timeout` is set. */
async function controlNode(verb: NodeAction, node: string, call: CommandCall) {
  const supervisor = await call.supervisor();
  if (supervisor === null) throw remoteNodeError(verb, node);
  requireNode(node, supervisor.nodes);
  if (verb === 'start' && supervisor.nodes.some(({ id, state }) => id === node && state === 'paused'))
    throw new AdviceError('ALREADY', `${node} is already started, but it is paused`, {
      details: { node },
      hint: advice`Run ${suggest(`resume ${node}`)}.`,
    });
  if (ACTIONS_AWAITING_BOOTSTRAP.has(verb)) await call.awaitBootstrap();
  const pending = call.awaitOrCancel(supervisor.control(verb, node), false);
  const { explicit_timeout_ms } = call;
  const throwTimeout = () => {
    throw new ConcordError('TIMEOUT');
  };
  const { id, state, pid, reason } = await (explicit_timeout_ms === undefined
    ? pending
    : withTimeout(pending, explicit_timeout_ms, throwTimeout));
  // The node has started, so a cancellation only ends the wait.
  if (verb === 'start' || verb === 'restart') await awaitStarted(id, call).catch(() => {});
  const result = { node: id, state, pid };
  if (verb !== 'stop' || state !== 'killed') return { result };
  return {
    result,
    unwell: true as const,
    summary: advice`${id} ${reason || 'was killed'}: ${suggest(`start ${id}`)} restarts it`,
  };
}
