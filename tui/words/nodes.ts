/** The words about the processes of local nodes. */
import { ConcordError } from '../../protocol/errors.js';
import type { NodeAction } from '../cluster/types.js';
import { withTimeout } from '../control-flow.js';
import type { CommandSpec } from '../grammar/word.js';
import { type CommandCall, requireNode } from '../session/call.js';
import { row } from './row.js';

export const NODE_WORDS = {
  start: orderWord('start', {
    help: 'start a local node',
    details: 'Returns when the node is ready to serve requests.',
    said: ({ node }) => `started ${node}`,
  }),
  stop: orderWord('stop', {
    help: 'stop a local node gracefully',
    details: 'The node first transfers the leadership of its Raft groups to other nodes.',
    said: ({ node }) => `stopped ${node}: \`start ${node}\` restarts it`,
  }),
  kill: orderWord('kill', {
    synonyms: ['crash'],
    help: 'kill a local node to simulate a crash',
    details: 'Sends SIGKILL. No acknowledged data is lost.',
    said: ({ node }) => `killed ${node}: \`start ${node}\` restarts it`,
  }),
  restart: orderWord('restart', {
    help: 'stop a local node and start it again',
    details: '',
    said: ({ node }) => `restarted ${node}`,
  }),
  pause: orderWord('pause', {
    synonyms: ['freeze', 'suspend'],
    help: 'freeze the process of a local node',
    details: 'Sends SIGSTOP. The node keeps its connections open but stops responding until `resume`.',
    said: ({ node }) => `paused ${node} until \`resume ${node}\``,
  }),
  resume: orderWord('resume', {
    synonyms: ['unfreeze', 'unpause', 'continue'],
    help: 'resume a paused local node',
    details: '',
    said: ({ node }) => `resumed ${node}`,
  }),
} as const;

/** These words differ in their texts only. */
function orderWord(
  verb: NodeAction,
  texts: Pick<CommandSpec, 'synonyms' | 'help' | 'details'> & { said(result: { readonly node: string }): string },
) {
  return row({
    section: 'nodes',
    arguments: [{ name: 'node', kind: 'node', help: 'the node ID' }],
    flags: [],
    effect: 'changes',
    returns: '{node, state, pid}',
    examples: [`${verb} n2`],
    shown: 'record',
    run: ({ arguments: { node } }, call) => order(verb, node, call),
    ...texts,
  });
}

/** The verbs of systemd for the same orders, on the machine of the node. */
const SERVICE_VERBS: { readonly [V in NodeAction]: string } = {
  start: 'start',
  stop: 'stop',
  restart: 'restart',
  kill: 'kill --signal=KILL',
  pause: 'kill --signal=STOP',
  resume: 'kill --signal=CONT',
};

/** The error for a node that was not started from here. */
function elsewhere(verb: NodeAction, node: string): ConcordError {
  const command = `sudo systemctl ${SERVICE_VERBS[verb]} concord-node`;
  return new ConcordError(
    'NO_KEEPER',
    `${verb} works only for local nodes that \`concord\` started. On the machine of ${node}, run: ${command}`,
  );
}

/** Orders that take a node away. A new cluster needs all of its nodes until it has started for the first time. */
const TAKES_AWAY: ReadonlySet<NodeAction> = new Set(['stop', 'kill', 'restart', 'pause']);

/** Gives the order, and waits as long as the keeper does, or as --timeout says. */
async function order(verb: NodeAction, node: string, call: CommandCall) {
  const keeper = await call.supervisor();
  if (keeper === null) throw elsewhere(verb, node);
  requireNode(node, keeper.nodes);
  if (TAKES_AWAY.has(verb)) await call.awaitBootstrap();
  const ordered = call.abortable(keeper.control(verb, node), false);
  const { explicit_timeout_ms } = call;
  const fail = () => {
    throw new ConcordError('TIMEOUT');
  };
  const { id, state, pid } = await (explicit_timeout_ms === undefined
    ? ordered
    : withTimeout(ordered, explicit_timeout_ms, fail));
  return { result: { node: id, state, pid } };
}
