/** Classifies the commands of a drill, and derives the faults that the nodes list after each of them. */
import type { Fault } from '../../../protocol/schema/node-state.js';
import type { CommandName, ParsedCommand } from '../../commands/parser/command-lookup.js';
import { isRepair, listSeveralNodes } from '../../commands/runtime/node-resolver.js';
import { type ClusterObservation, listNodeIds, listStates, stateOf } from './drill-cluster.js';

const FAULT_WORDS = [
  ...(['kill', 'stop', 'restart', 'pause'] as const),
  ...(['partition', 'slow', 'lose', 'fill', 'throw'] as const),
  ...(['add', 'remove'] as const),
] satisfies CommandName[];

export type FaultCommand = Extract<ParsedCommand, { readonly word: (typeof FAULT_WORDS)[number] }>;

/** A fault of a link, a disk or an operation, on the node that lists it. */
export interface NodeFault {
  readonly node: string;
  readonly fault: Fault;
}

export function isFault(command: ParsedCommand): command is FaultCommand {
  return (FAULT_WORDS as readonly string[]).includes(command.word) && !isRepair(command);
}

/** Returns the nodes that a fault or repair is aimed at: for a partition, its left side. Empty if it names no node. */
export function listTargets(command: ParsedCommand): readonly string[] {
  if (command.word === 'partition') return command.arguments.sides?.left ?? [];
  const { node } = command.arguments as { readonly node?: string };
  return listSeveralNodes(command) ?? (node === undefined ? [] : [node]);
}

export function listOtherSide(
  { arguments: { sides } }: Extract<FaultCommand, { readonly word: 'partition' }>,
  observation: ClusterObservation,
): readonly string[] {
  if (sides === undefined) return listNodeIds(observation);
  return sides.right.length > 0 ? sides.right : listNodeIds(observation).filter((id) => !sides.left.includes(id));
}

/** Returns the faults that the responding nodes list once the command has taken effect. */
export function listExpectedFaults(command: FaultCommand, before: ClusterObservation): NodeFault[] {
  const on = (node: string, fault: Partial<Fault> & Pick<Fault, 'fault'>): NodeFault[] =>
    stateOf(before, node) === null
      ? []
      : [{ node, fault: { peer: null, way: null, ms: null, percent: null, ...fault } }];
  const onLinks = (node: string, fault: Partial<Fault> & Pick<Fault, 'fault'>) =>
    (stateOf(before, node)?.members ?? []).flatMap(({ id }) => (id === node ? [] : on(node, { ...fault, peer: id })));
  switch (command.word) {
    case 'partition': {
      const { client } = command.flags;
      if (client !== undefined)
        return listNodeIds(before).flatMap((id) => on(id, { fault: 'partition', way: 'both', client }));
      const isOneWay = command.flags['one-way'] === true;
      return listTargets(command).flatMap((left) =>
        listOtherSide(command, before).flatMap((right) => [
          ...on(left, { fault: 'partition', peer: right, way: isOneWay ? 'out' : 'both' }),
          ...on(right, { fault: 'partition', peer: left, way: isOneWay ? 'in' : 'both' }),
        ]),
      );
    }
    case 'slow':
      return (command.flags.disk ? on : onLinks)(command.arguments.node, { fault: 'slow', ms: command.arguments.time });
    case 'lose':
      return onLinks(command.arguments.node, { fault: 'lose', percent: command.arguments.part });
    case 'fill':
      return on(command.arguments.node, { fault: 'fill' });
    case 'throw': {
      const { node, operation } = command.arguments;
      const nodes = node === undefined ? listStates(before).map((state) => state.node) : [node];
      return nodes.flatMap((id) => on(id, { fault: 'throw', operation }));
    }
    default:
      return [];
  }
}

/** Returns the node's fault of the same kind on the same link. A node has at most one, whatever its parameters. */
export function findListedFault(observation: ClusterObservation, { node, fault }: NodeFault): Fault | undefined {
  return stateOf(observation, node)?.faults?.find(
    (listed) => listed.fault === fault.fault && listed.peer === fault.peer && listed.client === fault.client,
  );
}

/** True if the node lists the fault, or a two-way partition that includes it. */
export function isListed(observation: ClusterObservation, expected: NodeFault): boolean {
  const listed = findListedFault(observation, expected);
  const { way, ms, percent, operation } = expected.fault;
  if (listed === undefined || (listed.way !== way && listed.way !== 'both')) return false;
  return listed.ms === ms && listed.percent === percent && listed.operation === operation;
}
