/** The commands `drain` and `undrain`, which keep work off a node and give it back. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../../protocol/errors.js';
import { type CommandCall, type CommandOutcome, requireNode } from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { avoidancesOf, describeAvoidance } from '../../../health/avoided-members.js';
import { type ClusterStatus, fetchStatusOnce } from '../../../health/cluster-status.js';
import { AdviceError, advice, suggest, type Text } from '../../../syntax/advice.js';
import { formatNames } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';
import { isDrainKnown, listLedGroups, listRemainingGroups } from './drain-progress.js';
import { NODE_ARGUMENT } from './node-arguments.js';

const POLL_INTERVAL_MS = 100;
/** Without `--timeout`, `drain` stops waiting if no leadership has moved for this long. */
const DRAIN_STALL_MS = 30_000;

interface DrainResult {
  readonly node: string;
  readonly drained: true;
  readonly changed: boolean;
  readonly moved: number;
  readonly remaining: readonly { readonly group: string; readonly reason: string }[];
}

export const DRAIN_COMMANDS = {
  drain: defineCommand({
    section: 'cluster',
    arguments: [NODE_ARGUMENT],
    effect: 'changes',
    returns: '{node, drained, changed, moved, remaining: [{group, reason}]}',
    help: 'move all work off a node, and keep it off',
    details: `Leaderships, cached keys and file transfers avoid the node until \`undrain\`, also after restarts. The node keeps its replicas and its vote, and still does the work that no other node can do. The command waits until the leaderships have moved, but at most ${DRAIN_STALL_MS / 1000} s for the next one, or until --timeout. Cancelling it only stops the wait.\n\`changed\`: false if the node was already drained.\n\`moved\`: the number of leaderships that moved.\n\`remaining\`: the Raft groups that the node still leads, each with the reason.`,
    failsIf: 'the node still leads a Raft group; the node stays drained',
    examples: ['drain n1', 'drain n1 --timeout 5m'],
    format: 'record',
    printsSummary: true,
    run: ({ arguments: { node } }, call) => drainNode(node, call),
    successText: describeDrain,
  }),
  undrain: defineCommand({
    section: 'cluster',
    arguments: [NODE_ARGUMENT],
    effect: 'changes',
    returns: '{node, drained, changed}',
    help: 'let a drained node take work again',
    details:
      'The command returns immediately, and the node regains its share of the shards in the background, unless it is slow.\n`changed`: false if the node was not drained.',
    examples: ['undrain n1'],
    format: 'record',
    printsSummary: true,
    async run({ arguments: { node } }, call) {
      const changed = await setDrained(node, false, call);
      const status = await fetchStatusOnce(call);
      const notes = [...avoidancesOf(status)].flatMap(([id, { drained, slow }]) => {
        // The nodes' reports can be older than this command.
        const avoidance = { drained: drained && id !== node, slow };
        return avoidance.drained || slow !== null ? [describeAvoidance(status, id, avoidance)] : [];
      });
      return { result: { node, drained: false, changed }, ...(notes.length > 0 && { notes }) };
    },
    successText: ({ node, changed }) => `${node} ${changed ? 'is no longer drained' : 'was not drained'}`,
  }),
} as const;

/** Returns true if the node's state has changed. */
async function setDrained(node: string, drained: boolean, call: CommandCall): Promise<boolean> {
  const cluster = await call.cluster();
  await call.awaitBootstrap();
  requireNode(node, cluster.members);
  return (await cluster.command('member.drain', [node, drained], call.callOptions(undefined))).value === true;
}

async function drainNode(node: string, call: CommandCall): Promise<CommandOutcome<DrainResult>> {
  const led = listLedGroups(await fetchStatusOnce(call), node);
  const changed = await setDrained(node, true, call);
  const status = await awaitDrain(node, call).catch((error: unknown) => rethrowAsStillDrained(error, node));
  const remaining = listRemainingGroups(status, node).map(({ group, obstacle }) => ({
    group,
    reason: obstacle ?? 'the transfer has not finished yet',
  }));
  const moved = led.filter((group) => !remaining.some((other) => other.group === group)).length;
  const result = { node, drained: true, changed, moved, remaining } as const;
  const isDown = status.members.some(({ id, condition }) => id === node && condition === 'down');
  if (remaining.length === 0)
    return { result, ...(isDown && { notes: [`${node} is down, and stays drained when it returns`] }) };
  const note = advice`the leaderships move as soon as another node can take them: see ${suggest('status')}, or run ${suggest(`undrain ${node}`)}`;
  return { result, unwell: true, notes: [note] };
}

/** Returns the status once no leadership that can move is left on the node, or the time is up. */
async function awaitDrain(node: string, call: CommandCall): Promise<ClusterStatus> {
  let deadline = performance.now() + (call.explicit_timeout_ms ?? DRAIN_STALL_MS);
  let fewest = Number.POSITIVE_INFINITY;
  for (;;) {
    const status = await fetchStatusOnce(call);
    const movable = listRemainingGroups(status, node).filter(({ obstacle }) => obstacle === null).length;
    if (movable < fewest && call.explicit_timeout_ms === undefined) deadline = performance.now() + DRAIN_STALL_MS;
    fewest = Math.min(fewest, movable);
    if ((movable === 0 && isDrainKnown(status, node)) || performance.now() >= deadline) return status;
    if (movable > 0) call.reportProgress(`draining ${node}: ${pluralize(movable, 'leadership')} left to move`);
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), false);
  }
}

function rethrowAsStillDrained(error: unknown, node: string): never {
  if (!(error instanceof ConcordError)) throw error;
  const cause = error.code === 'CANCELLED' ? 'the wait was interrupted' : error.message;
  const text = `${node} is drained, but may still have work: ${cause}`;
  const hint = advice`Run ${suggest(`drain ${node}`)} to wait again, or ${suggest(`undrain ${node}`)}.`;
  throw new AdviceError(error.code, text, { definite: false, details: { node }, hint });
}

function describeDrain({ node, changed, moved, remaining }: DrainResult): Text {
  const state = `${node} ${changed ? 'is' : 'was already'} drained`;
  if (remaining.length === 0) {
    const moves = moved === 0 ? '' : ` (${pluralize(moved, 'leadership')} moved)`;
    return advice`${state}, and leads no group${moves}; to undo this, run ${suggest(`undrain ${node}`)}`;
  }
  const groupsWith = (reason: string) => remaining.filter((other) => other.reason === reason).map(({ group }) => group);
  const reasons = [...new Set(remaining.map(({ reason }) => reason))];
  return `${state}, but still leads ${reasons.map((reason) => `${formatNames(groupsWith(reason))}: ${reason}`).join('; ')}`;
}
