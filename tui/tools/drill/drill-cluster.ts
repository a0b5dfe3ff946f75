/** The drill runner's own access to the cluster, through which it observes and undoes faults. */
import { ConcordError } from '../../../protocol/errors.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import { parseCommand } from '../../commands/parser/parse.js';
import { executeCommand, executeLine } from '../../commands/runtime/execute.js';
import { awaitLeader } from '../../commands/runtime/node-resolver.js';
import { CommandCall, type CommandContext, resolveGroupOrFocus } from '../../connection/command-call.js';
import { type ClusterStatus, fetchClusterStatus, fetchStatusOnce } from '../../health/cluster-status.js';
import { isRunningWithArgs, isSuspended } from '../../supervisor/processes.js';
import type { LocalNode } from '../../supervisor/types.js';
import type { StepExecutor } from '../batch/attempt.js';
import { RESOURCE_NAME } from './load.js';

/** A short `--timeout` is meant for the drill's steps, and must not make the cleanup fail. */
const RUNNER_TIMEOUT_MS_MIN = 10_000;

/** The process of a local node, as the operating system reports it. */
export interface ObservedProcess {
  readonly pid: number;
  readonly isPaused: boolean;
  readonly holdsWrites: boolean;
}

export interface ClusterObservation {
  readonly status: ClusterStatus;
  /** The existing processes, by node ID; null if the cluster has no local supervisor. */
  readonly processes: ReadonlyMap<string, ObservedProcess> | null;
}

export interface FaultRequest {
  readonly node: string;
  readonly name: string;
  readonly argument: object;
}

export interface DrillCluster {
  /** The Raft group of the load's queue. */
  readonly group: string;
  /** The context for the runner's own commands. */
  readonly context: CommandContext;
  readonly execute: StepExecutor;
  /** Never rejects: a node that cannot be queried has no state. */
  observe(): Promise<ClusterObservation>;
  /** Returns the leader that `leader` names in a command. @throws ConcordError */
  findLeader(command: ParsedCommand, context: CommandContext, signal: AbortSignal): Promise<string>;
  /** Returns the cache that has the load's key exclusively, or null if there is none at the moment. */
  findOwner(signal: AbortSignal): Promise<string | null>;
  /** @throws ConcordError */
  send(request: FaultRequest, signal: AbortSignal): Promise<void>;
}

/** Waits until the cluster has started. `session` must have its own session. @throws ConcordError */
export async function openDrillCluster(session: CommandContext, interrupt: AbortSignal): Promise<DrillCluster> {
  const timeout_ms = Math.max(session.options.timeout_ms, RUNNER_TIMEOUT_MS_MIN);
  const context = { ...session, options: { timeout_ms, readonly: session.options.readonly } };
  const [cluster, supervisor] = [await context.cluster(), await context.supervisor()];
  const statusCommand = parseCommand('status');
  const pidByNode = new Map<string, number>();
  const startup = createCall(statusCommand, context, interrupt);
  await startup
    .awaitBootstrap()
    .then(() => startup.awaitReplay())
    .then(() => fetchClusterStatus(startup))
    .catch(ignoreClusterError);
  return {
    group: cluster.groupOf(RESOURCE_NAME),
    context,
    execute: executeCommand,
    async observe() {
      const call = createCall(statusCommand, context, new AbortController().signal);
      const status = (await fetchStatusOnce(call).catch(ignoreClusterError)) ?? {
        cluster: '',
        groups: cluster.groups,
        members: cluster.members.map(({ id, address }) => ({
          id,
          address,
          condition: 'down',
          reason: '',
          state: null,
        })),
      };
      return { status, processes: supervisor && inspectProcesses(supervisor.nodes, pidByNode) };
    },
    findLeader: async (command, stepContext, signal) =>
      (await awaitLeader(command, createCall(command, stepContext, signal))).id,
    async findOwner(signal) {
      const { result } = await executeLine(`line ${RESOURCE_NAME}`, context, signal);
      return (result as { readonly owner?: string | null } | null)?.owner ?? null;
    },
    async send({ node, name, argument }, signal) {
      await cluster.admin(name, argument, { node, timeout_ms, signal });
    },
  };
}

/** Returns the state that a node reported; null if it did not respond or is not a member. */
export function stateOf({ status }: ClusterObservation, node: string): NodeState | null {
  return status.members.find(({ id }) => id === node)?.state ?? null;
}

export function listNodeIds({ status }: ClusterObservation): string[] {
  return status.members.map(({ id }) => id);
}

export function listStates({ status }: ClusterObservation): NodeState[] {
  return status.members.flatMap(({ state }) => state ?? []);
}

/** `pidByNode` remembers each node's last process, which is still checked after the supervisor reports its end. */
function inspectProcesses(nodes: readonly LocalNode[], pidByNode: Map<string, number>): Map<string, ObservedProcess> {
  const processes = new Map<string, ObservedProcess>();
  for (const { id, data, pid: reported } of nodes) {
    const pid = reported ?? pidByNode.get(id);
    if (pid === undefined) continue;
    pidByNode.set(id, pid);
    if (isRunningWithArgs(pid, ['--data', data]))
      processes.set(id, {
        pid,
        isPaused: isSuspended(pid),
        holdsWrites: isRunningWithArgs(pid, ['--faults-hold-writes']),
      });
  }
  return processes;
}

/** Returns the Raft group that a step means: that of its `--group`, or else its client's focus. @throws ConcordError */
export function findStepGroup(command: ParsedCommand, context: CommandContext, signal: AbortSignal): Promise<string> {
  const { group } = command.flags as { readonly group?: string };
  return resolveGroupOrFocus(group, createCall(command, context, signal));
}

function createCall(command: ParsedCommand, context: CommandContext, signal: AbortSignal): CommandCall {
  return new CommandCall({ ...command, node: null }, context, signal, () => ({}));
}

function ignoreClusterError(error: unknown): undefined {
  if (!(error instanceof ConcordError)) throw error;
}
