/** Replaces `leader` by a node ID wherever a command names a node: in its arguments, its flags and as `@leader`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../protocol/errors.js';
import { type CommandCall, resolveGroupOrFocus } from '../../connection/command-call.js';
import { AUTO_SELECTION, LEADER_ALIAS } from '../../connection/selection.js';
import { fetchClusterStatus, findLeaderId, replicasOf } from '../../health/cluster-status.js';
import { AdviceError, advice, joinText, suggest } from '../../syntax/advice.js';
import type { ArgumentSpec, FlagSpec } from '../../syntax/command-spec.js';
import { formatList } from '../../syntax/names.js';
import type { PartitionSides } from '../../syntax/partition-sides.js';
import { type CommandName, getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';
import { findCommandGroup } from './command-group.js';

const POLL_INTERVAL_MS = 50;

/** Another node leads soon after these commands, so `leader` in the command that undoes them means the former leader. */
export const UNDO_COMMANDS: Partial<Record<CommandName, CommandName>> = {
  kill: 'start',
  stop: 'start',
  pause: 'resume',
  partition: 'heal',
  slow: 'heal',
  lose: 'heal',
  fill: 'heal',
  throw: 'heal',
};
const FORMER_LEADERS_MAX = 64;

export function namesLeader(command: ParsedCommand): boolean {
  return listNamedNodes(command).includes(LEADER_ALIAS);
}

export function listNamedNodes(command: ParsedCommand): string[] {
  const named: string[] = [];
  mapNodes(command, (node) => {
    named.push(node);
    return node;
  });
  return named;
}

/** Returns the command with the leader's ID and a note on it. `call` must have no `@node`. @throws ConcordError */
export async function withLeaderId(command: ParsedCommand, call: CommandCall): Promise<ParsedCommand> {
  const nodes = (await call.supervisor())?.nodes ?? (await call.cluster()).members;
  if (nodes.some(({ id }) => id === LEADER_ALIAS)) return command;
  const { id, role } = (await takeFormerLeader(command, call)) ?? (await awaitLeader(command, call));
  const undo = UNDO_COMMANDS[command.word];
  const { formerLeaders } = call.view;
  if (undo !== undefined && command.node !== LEADER_ALIAS)
    formerLeaders.set(undo, [...(formerLeaders.get(undo) ?? []), id].slice(-FORMER_LEADERS_MAX));
  const resolved = mapNodes(command, (node) => (node === LEADER_ALIAS ? id : node));
  return { ...resolved, notes: [...command.notes, `\`${LEADER_ALIAS}\` is ${id}, ${role}`] };
}

interface NamedLeader {
  readonly id: string;
  readonly role: string;
}

/** @throws ConcordError INVALID for `start` and `resume` without a former leader, because the current leader runs */
async function takeFormerLeader({ word }: ParsedCommand, call: CommandCall): Promise<NamedLeader | undefined> {
  const former = call.view.formerLeaders.get(word) ?? [];
  const toLeader = (id: string | undefined) => (id === undefined ? undefined : { id, role: 'the former leader' });
  if (word !== 'start' && word !== 'resume') return toLeader(former.pop());
  const supervisor = await call.supervisor();
  if (supervisor === null) return undefined;
  const idle = supervisor.nodes
    .filter(({ state, pid }) => (word === 'start' ? pid === null : state === 'paused'))
    .map(({ id }) => id);
  const leader = toLeader(former.findLast((id) => idle.includes(id)));
  if (leader !== undefined) return leader;
  const nextStep =
    idle.length === 0
      ? `no node is ${word === 'start' ? 'stopped' : 'paused'}`
      : advice`run ${joinText(
          idle.map((id) => suggest(`${word} ${id}`)),
          ' or ',
        )}`;
  throw new AdviceError('INVALID', advice`nothing was done, because a leader is a running node: ${nextStep}`);
}

/** Waits until exactly one node claims to lead the group. @throws ConcordError NO_LEADER after the command's timeout */
export async function awaitLeader(command: ParsedCommand, call: CommandCall): Promise<NamedLeader> {
  await call.awaitBootstrap();
  const own = findCommandGroup(command, await call.cluster());
  if (own !== undefined) call.view.display?.follow(own);
  const { group: flag } = command.flags as { readonly group?: string };
  const group = await resolveGroupOrFocus(flag ?? (call.view.focus === AUTO_SELECTION ? own?.group : undefined), call);
  const deadline = performance.now() + call.timeout_ms;
  for (;;) {
    const status = await fetchClusterStatus(call);
    const claimants = replicasOf(status, group).flatMap(({ id, state }) => (state.role === 'leader' ? [id] : []));
    const id = findLeaderId(status, group);
    if (id !== null && claimants.length <= 1) return { id, role: `the leader of ${group}` };
    const problem = id === null ? `${group} has no leader` : `${formatList(claimants)} claim to lead ${group}`;
    if (performance.now() >= deadline)
      throw new ConcordError('NO_LEADER', `nothing was done: ${problem}`, { details: { group } });
    call.reportProgress(`${problem}: waiting for the election`);
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), true);
  }
}

export function mapNodes(command: ParsedCommand, map: (node: string) => string): ParsedCommand {
  const mapValues = (values: object, parameters: readonly (ArgumentSpec | FlagSpec)[]) =>
    Object.fromEntries(
      Object.entries(values).map(([name, value]) => {
        const kind = parameters.find((parameter) => parameter.name === name)?.kind;
        if (kind !== 'sides') return [name, kind === 'node' ? map(value as string) : value];
        const { left, right } = value as PartitionSides;
        return [name, { left: left.map(map), right: right.map(map) }];
      }),
    );
  const definition = getCommandDefinition(command.word);
  return {
    ...command,
    arguments: mapValues(command.arguments, definition.arguments),
    flags: mapValues(command.flags, definition.flags),
    node: command.node === null ? null : map(command.node),
  } as ParsedCommand;
}
