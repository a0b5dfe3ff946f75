/** Undoes the faults that a drill has left, and waits for the cluster to recover. */
import type { NodeState } from '../../../protocol/schema/node-state.js';
import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import { parseCommand } from '../../commands/parser/parse.js';
import { errorReply } from '../../commands/runtime/execute.js';
import type { Reply } from '../../commands/runtime/reply.js';
import type { BatchClock } from '../batch/attempt.js';
import { createSyntheticReply, type StepReply } from '../batch/step-result.js';
import { type ClusterObservation, type DrillCluster, listNodeIds, listStates, stateOf } from './drill-cluster.js';
import type { FaultLedger, UndoAction } from './fault-ledger.js';

const ATTEMPTS_MAX = 5;
const RETRY_INTERVAL_MS = 1000;
const RECOVERY_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 100;

/** Something that a drill could not undo. */
export interface Leftover {
  readonly problem: string;
  /** The command that undoes it, or that shows why the cluster has not recovered. */
  readonly command: string;
}

export interface CleanupResult {
  /** What the runner did after the drill's last step. */
  readonly undone: readonly string[];
  readonly not_undone: readonly Leftover[];
}

export interface CleanupEnvironment {
  readonly cluster: DrillCluster;
  readonly clock: BatchClock;
  /** Aborting this signal skips the remaining actions, which become leftovers. */
  readonly forceStop: AbortSignal;
  /** Called after each successful action, with its duration. */
  onUndone(reply: StepReply, ms: number): void;
}

export function describeLeftover({ problem, command }: Leftover): string {
  return `${problem}: run \`${command}\``;
}

/** Takes the ledger's actions until an observation shows that none remains, or each has failed several times. */
export async function undoFaults(
  ledger: FaultLedger,
  isUnfinished: boolean,
  { cluster, clock, forceStop, onUndone }: CleanupEnvironment,
): Promise<CleanupResult> {
  const attempts = new Map<string, { readonly count: number; readonly reply: Reply }>();
  const undone: string[] = [];
  let taken: { readonly action: UndoAction; readonly reply: Reply; readonly ms: number }[] = [];
  for (;;) {
    const now = await cluster.observe();
    const remaining = ledger.plan(now, isUnfinished);
    // `add` can remain after it has succeeded, if the drill has removed several members.
    const done = taken.filter(({ action, reply }) =>
      action.command === 'add' ? reply.ok : !remaining.some(({ command }) => command === action.command),
    );
    for (const { action, ms } of done) {
      undone.push(action.outcome);
      onUndone({ ...createSyntheticReply(action.command, ms), sentence: `the cleanup ${action.outcome}` }, ms);
    }
    const open = remaining.filter(({ command }) => (attempts.get(command)?.count ?? 0) < ATTEMPTS_MAX);
    const [first] = open;
    if (first === undefined || forceStop.aborted) {
      const not_undone = remaining.map(({ problem, command }) => {
        const error = attempts.get(command)?.reply.error;
        return { problem: error ? `${problem} (${error.message})` : problem, command };
      });
      return { undone, not_undone };
    }
    // Prefer an action that has not failed yet, because the failed one may depend on it.
    const next = open.find(({ command }) => !attempts.has(command)) ?? first;
    if (attempts.has(next.command)) await clock.sleep(RETRY_INTERVAL_MS, forceStop);
    // Nodes start together, because none can catch up without a majority.
    const actions = isStart(next) ? open.filter(isStart) : [next];
    taken = await Promise.all(
      actions.map(async (action) => {
        const started = clock.now();
        const command = parseCommand(action.command);
        if (command.word === 'add' || command.word === 'remove') ledger.begin(command, now);
        const reply = await takeAction(action, command, cluster, forceStop);
        if (command.word === 'add') ledger.end(command, reply);
        attempts.set(action.command, { count: (attempts.get(action.command)?.count ?? 0) + 1, reply });
        return { action, reply, ms: clock.now() - started };
      }),
    );
  }
}

/**
 * Waits until the nodes that the drill has affected work again. Returns what is still wrong after the timeout, or null.
 * If a fault of the user's remains, the nodes need no leader and no connections.
 */
export async function awaitRecovery(
  nodes: ReadonlySet<string>,
  { cluster, clock }: Pick<CleanupEnvironment, 'cluster' | 'clock'>,
  signal: AbortSignal,
): Promise<string | null> {
  const deadline = clock.now() + RECOVERY_TIMEOUT_MS;
  // A node that has just resumed can report a link that is about to close, so a second observation must agree.
  for (let wasRecovered = false; ;) {
    const problem = findRecoveryProblem(await cluster.observe(), nodes);
    if ((problem === null && wasRecovered) || signal.aborted) return null;
    wasRecovered = problem === null;
    if (problem !== null && clock.now() >= deadline) return `${problem} after ${RECOVERY_TIMEOUT_MS / 1000} s`;
    await clock.sleep(POLL_INTERVAL_MS, signal);
  }
}

function findRecoveryProblem(now: ClusterObservation, nodes: ReadonlySet<string>): string | null {
  const ids = listNodeIds(now);
  const isHalted = (id: string) => now.processes !== null && now.processes.get(id)?.isPaused !== false;
  const silent = ids.find((id) => nodes.has(id) && stateOf(now, id) === null && !isHalted(id));
  if (silent !== undefined) return `${silent} does not respond`;
  const states = listStates(now);
  const full = states.find(
    ({ node, space, faults = [] }) =>
      nodes.has(node) && space !== 'ok' && !faults.some(({ fault }) => fault === 'fill'),
  );
  if (full !== undefined) return `${full.node} has too little free space`;
  if (states.length < ids.length || states.some(({ faults = [] }) => faults.length > 0)) return null;
  return states.map((state) => findNodeProblem(state, nodes.has(state.node))).find(Boolean) ?? null;
}

function findNodeProblem(state: NodeState, isAffected: boolean): string | null {
  const { node, starting, awaited_clients, members, groups } = state;
  if (isAffected && starting) return `${node} has not caught up`;
  if (isAffected && awaited_clients) return `${node} is waiting for its clients to reconnect`;
  const peer = members.find(({ connected }) => !connected);
  if (peer !== undefined) return `${node} has no connection to ${peer.id}`;
  const [group] = Object.entries(groups).find(([, { leader, voters }]) => leader === '' && voters.includes(node)) ?? [];
  return group === undefined ? null : `${node} has no leader of ${group}`;
}

async function takeAction(
  { requests }: UndoAction,
  command: ParsedCommand,
  cluster: DrillCluster,
  signal: AbortSignal,
): Promise<Reply> {
  if (requests === undefined) return cluster.execute(command, cluster.context, signal);
  try {
    for (const request of requests) await cluster.send(request, signal);
    return createSyntheticReply(command.line, 0);
  } catch (error) {
    return errorReply(command.line, error, null);
  }
}

function isStart({ command }: UndoAction): boolean {
  return command.startsWith('start ');
}
