/** Rejects a drill whose cluster cannot have the faults that the file declares, before anything runs. */

import { isUp } from '../../../protocol/schema/cluster-reports.js';
import { CLIENT_FAULT_COMMANDS } from '../../commands/parser/client-prefix.js';
import type { CommandName, ParsedCommand } from '../../commands/parser/command-lookup.js';
import { parseCommand } from '../../commands/parser/parse.js';
import { listNamedClients, toClusterCommands } from '../../commands/runtime/client-faults.js';
import { isRepair, listNamedNodes, listNodeWords } from '../../commands/runtime/node-resolver.js';
import { pluralize } from '../../format/format.js';
import { tryOr } from '../../platform/control-flow.js';
import { LOCAL_NODES_MAX } from '../../supervisor/types.js';
import { formatList } from '../../syntax/names.js';
import { splitAppCommand } from '../batch/app-commands.js';
import type { Batch, BatchClient, BatchStep, RunStep } from '../batch/batch.js';
import { fillCommand } from '../batch/fill-command.js';
import { BatchErrors, invalidBatchError } from '../batch/source.js';
import { type ClusterObservation, listNodeIds, listStates, stateOf } from './drill-cluster.js';
import { isFault, isListed, listExpectedFaults, listTargets } from './fault-commands.js';

/** Stands for a captured variable, whose value is unknown before the drill runs. No node can have this ID. */
const CAPTURED = '_captured';
/** Values with which a command parses if a captured variable is not a node. */
const CAPTURED_SAMPLES: readonly unknown[] = [CAPTURED, '1s', '1%'];
/** Later repetitions of a step are not checked. Enough for `n${i}` to pass the last node of any local cluster. */
const CHECKED_REPETITIONS_MAX = 2 * LOCAL_NODES_MAX;

const NEEDS_SUPERVISOR: readonly CommandName[] = ['kill', 'stop', 'restart', 'pause', 'add'];
const NEEDS_FAULT_INJECTION: readonly CommandName[] = ['partition', 'slow', 'lose', 'fill', 'throw', 'timeout', 'rot'];
/** What these commands prove depends on the number of nodes that remain. */
const TAKES_NODE_OUT: readonly CommandName[] = ['kill', 'stop', 'restart', 'pause', 'partition', 'fill', 'remove'];

interface PlannedCommand {
  readonly step: RunStep;
  readonly command: ParsedCommand;
}

interface DrillSetting {
  readonly batch: Batch;
  readonly cluster: ClusterObservation;
  readonly isReadonly: boolean;
  /** The commands that can run before the one that is being checked. */
  readonly earlier: readonly ParsedCommand[];
}

/** @throws ConcordError BAD_CONFIG, with each distinct obstacle at the first step that it prevents */
export function requireInjectable(batch: Batch, cluster: ClusterObservation, isReadonly: boolean): void {
  const errors = new BatchErrors();
  const reported = new Set<string>();
  const clients = batch.clients.map(({ name }) => name).filter((name) => !listNodeIds(cluster).includes(name));
  const splitClients = (command: ParsedCommand) => {
    const names = CLIENT_FAULT_COMMANDS.includes(command.word) ? listNamedClients(command, clients) : [];
    return names.length === 0 ? [command] : toClusterCommands(command, { noun: 'a client', names, ids: names });
  };
  const planned = batch.clients.map((client) =>
    planCommands([...client.steps, ...client.finally], client, 1).flatMap(({ step, command }) =>
      // A command that misuses the name of an app or a client fails in its step, which explains the mistake.
      tryOr(() => splitAppCommand(command, batch.apps).commands.flatMap(splitClients), []).map((each) => ({
        step,
        command: each,
      })),
    ),
  );
  const changes = planned.map((list) => list.flatMap(({ command }) => (changesNodes(command) ? [command] : [])));
  planned.forEach((list, client) => {
    const earlier = changes.filter((_, other) => other !== client).flat();
    for (const { step, command } of list) {
      // A step that expects an error tests the rejection of its command.
      const setting = { batch, cluster, isReadonly, earlier };
      const obstacle = step.expect?.error === undefined ? findObstacle(command, setting) : null;
      if (obstacle !== null && !reported.has(obstacle)) {
        reported.add(obstacle);
        errors.add(step.location, `cannot run \`${step.command.source}\`: ${obstacle}`);
      }
      if (changesNodes(command)) earlier.push(command);
    }
  });
  if (errors.all.length > 0) throw invalidBatchError(batch.file, errors.all);
}

/** True if the command can make a fault possible that was not possible before. */
function changesNodes(command: ParsedCommand): boolean {
  return isRepair(command) || command.word === 'restart' || command.word === 'add';
}

/** Returns the commands that concern nodes. `repetitions` is the most that an enclosing step has. */
function planCommands(steps: readonly BatchStep[], client: BatchClient, repetitions: number): PlannedCommand[] {
  return steps.flatMap((step): PlannedCommand[] => {
    if (step.kind !== 'do' && step.kind !== 'run') return [];
    const times = Math.min(step.repeat?.times ?? repetitions, CHECKED_REPETITIONS_MAX);
    if (step.kind === 'do') return planCommands(step.steps, client, times);
    const first = parseStep(step, client, 1);
    if (first === null || !(isFault(first) || isRepair(first) || ['rot', 'timeout', 'transfer'].includes(first.word)))
      return [];
    return Array.from({ length: times }, (_, i) => ({ step, command: parseStep(step, client, i + 1) ?? first }));
  });
}

function parseStep(step: RunStep, { variables }: BatchClient, repetition: number): ParsedCommand | null {
  for (const sample of CAPTURED_SAMPLES) {
    const lookup = (name: string) => (name === 'i' ? repetition : (variables.get(name) ?? sample));
    const command = tryOr(() => parseCommand(fillCommand(step.command, lookup).text), null);
    if (command !== null) return command;
  }
  return null;
}

function findObstacle(command: ParsedCommand, setting: DrillSetting): string | null {
  if (!isFault(command) && !NEEDS_FAULT_INJECTION.includes(command.word)) return findUnknownNode(command, setting);
  return (
    findMissingCapability(command, setting) ??
    findUnknownNode(command, setting) ??
    findSizeObstacle(command, setting) ??
    findExistingFault(command, setting)
  );
}

function findMissingCapability(command: ParsedCommand, { batch, cluster, isReadonly }: DrillSetting): string | null {
  const { word } = command;
  const { processes } = cluster;
  if (isReadonly) return 'a drill injects no faults in read-only mode; run it without --readonly';
  if (NEEDS_SUPERVISOR.includes(word) && processes === null)
    return 'only the processes of a local cluster can be controlled; select one with --data, or use --temp';
  const holdsWrites = batch.target.kind === 'temp' && batch.target.faults === 'hold-writes';
  if (word === 'kill' && holdsWrites && [...(processes?.values() ?? [])].some((process) => !process.holdsWrites))
    return (
      'the file sets `faults: hold-writes`, but these nodes would lose no unsynced writes; run the drill on its ' +
      'temporary cluster, or start the nodes with --faults-hold-writes'
    );
  if (!NEEDS_FAULT_INJECTION.includes(word)) return null;
  const named = listNamedNodes(command);
  const isExact = word !== 'partition' && named.length > 0 && named.every((id) => listNodeIds(cluster).includes(id));
  const disabled = listStates(cluster)
    .filter(({ node, faults }) => faults === undefined && (!isExact || named.includes(node)))
    .map(({ node }) => node);
  if (disabled.length === 0) return null;
  return `fault injection is disabled on ${formatList(disabled)}; restart the nodes with --faults, or use --temp`;
}

function findUnknownNode(command: ParsedCommand, { batch, cluster, earlier }: DrillSetting): string | null {
  const ids = listNodeIds(cluster);
  const added = earlier.flatMap((each) => (each.word === 'add' ? [each.arguments.node ?? ''] : []));
  // `add` chooses the next free ID unless it is given one, and the ID can be in a captured variable.
  const hasUnnamedNode = added.some((name) => name === '' || name.includes(':') || name.includes(CAPTURED));
  const known = [...ids, ...added, ...listNodeWords(command, ids)];
  const unknown = listNamedNodes(command).find(
    (name) => !known.includes(name) && !isCaptured(name) && !(hasUnnamedNode && /^n\d+$/.test(name)),
  );
  const apps =
    batch.apps.length === 0 ? '' : `, and the file's apps are ${formatList(batch.apps.map(({ name }) => name))}`;
  return unknown === undefined ? null : `the cluster has no node ${unknown}; its nodes are ${formatList(ids)}${apps}`;
}

function isCaptured(name: string): boolean {
  return CAPTURED_SAMPLES.some((sample) => name.includes(String(sample)));
}

function findSizeObstacle(
  command: ParsedCommand,
  { batch: { target }, cluster, earlier }: DrillSetting,
): string | null {
  const ids = listNodeIds(cluster);
  if (target.kind === 'temp' && ids.length < target.nodes && TAKES_NODE_OUT.includes(command.word))
    return `the drill is written for ${target.nodes} nodes, but the cluster has ${pluralize(ids.length, 'node')}; run the drill on its temporary cluster`;
  const needed = target.kind === 'temp' ? Math.min(target.settings?.replicas ?? 0, target.nodes) : 0;
  const replicas = cluster.status.members.find(({ state }) => state?.replicas)?.state?.replicas ?? needed;
  if (replicas < needed && TAKES_NODE_OUT.includes(command.word))
    return `the drill is written for ${needed} replicas, but the cluster has ${replicas}; run the drill on its temporary cluster`;
  if (ids.length > 1 || earlier.some(({ word }) => word === 'add')) return null;
  if (command.word === 'partition' && command.flags.client !== undefined) return null;
  const isLinkFault = ['partition', 'lose'].includes(command.word) || (command.word === 'slow' && !command.flags.disk);
  if (isLinkFault) return 'a cluster of one node has no links between nodes; use a cluster of 3 nodes';
  const needsFollower = listNodeWords(command, ids).includes('follower');
  return needsFollower ? 'a cluster of one node has no follower; use a cluster of 3 nodes' : null;
}

/** A fault that the cluster already has would prove nothing, unless an earlier step can end it. */
function findExistingFault(command: ParsedCommand, { cluster, earlier }: DrillSetting): string | null {
  if (!isFault(command) || earlier.length > 0 || ['restart', 'add', 'remove'].includes(command.word)) return null;
  for (const member of cluster.status.members.filter(({ id }) => listTargets(command).includes(id))) {
    const { id, condition } = member;
    const process = cluster.processes?.get(id);
    if (process?.isPaused && !['kill', 'stop'].includes(command.word)) return `${id} is paused; run \`resume ${id}\``;
    if (process === undefined && !isUp(member) && condition !== 'starting') return `${id} is down; start it first`;
  }
  const isKnown = listNamedNodes(command).every((id) => stateOf(cluster, id) !== null);
  const expected = isKnown ? listExpectedFaults(command, cluster) : [];
  const isActive = expected.length > 0 && expected.every((fault) => isListed(cluster, fault));
  return isActive ? 'the cluster already has this fault, so the step would change nothing; run `heal`' : null;
}
