/** Replaces words such as `leader` by node IDs wherever a command names a node: in arguments, flags and `@node`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../protocol/errors.js';
import { findLeader, replicasOf } from '../../../protocol/schema/cluster-reports.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { type CommandCall, resolveGroupOrFocus } from '../../connection/command-call.js';
import { AUTO_SELECTION } from '../../connection/selection.js';
import { type ClusterStatus, fetchClusterStatus, findLeaderId } from '../../health/cluster-status.js';
import { AdviceError, advice, joinText, suggest } from '../../syntax/advice.js';
import type { ArgumentSpec, FlagSpec } from '../../syntax/command-spec.js';
import { formatList } from '../../syntax/names.js';
import type { PartitionSides } from '../../syntax/partition-sides.js';
import { type CommandName, getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';
import { isNodeWord, type NodeWord, nodeWordsOf } from '../parser/node-words.js';
import { findCommandGroup } from './command-group.js';

const POLL_INTERVAL_MS = 50;

/** Roles move after these commands, so a word in the command that undoes them means the role's former node. */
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
const FORMER_NODES_MAX = 64;

/** Returns the words in a command that stand for nodes. A word that is also one of the node `ids` is an ID. */
export function listNodeWords(command: ParsedCommand, ids: readonly string[]): NodeWord[] {
  return [...new Set(listNamedNodes(command))]
    .filter(isNodeWord)
    .filter(
      (word) => !ids.includes(word) && nodeWordsOf(command.node === word ? undefined : command.word).includes(word),
    );
}

/** True if the command ends a fault. */
export function isRepair(command: ParsedCommand): boolean {
  if (command.word === 'slow') return command.arguments.time === 0;
  if (command.word === 'lose') return command.arguments.part === 0;
  return Object.values(UNDO_COMMANDS).includes(command.word);
}

export function listNamedNodes(command: ParsedCommand): string[] {
  const named: string[] = [];
  mapNodes(command, (node) => {
    named.push(node);
    return node;
  });
  return named;
}

/**
 * Returns the command with an ID and a note for each word except `all`. `call` must have no `@node`.
 * @throws ConcordError
 */
export async function resolveNodeWords(
  typed: ParsedCommand,
  call: CommandCall,
): Promise<{ readonly command: ParsedCommand; readonly namesAll: boolean }> {
  const key = getCommandDefinition(typed.word).arguments.find(({ kind }) => kind === 'key');
  call.view.lastKey = (key && Reflect.get(typed.arguments, key.name)) ?? call.view.lastKey;
  const named = listNamedNodes(typed);
  if (!named.some(isNodeWord)) return { command: typed, namesAll: false };
  const ids = ((await call.supervisor())?.nodes ?? (await call.cluster()).members).map(({ id }) => id);
  const words = listNodeWords(typed, ids);
  if (named.includes('all') && ![...ids, ...words].includes('all'))
    throw new ConcordError('UNKNOWN_NODE', `\`all\` is not allowed here: name one of ${formatList(ids)}`, {
      details: { node: 'all' },
    });
  let command = typed;
  for (const word of words.filter((each) => each !== 'all')) {
    const former = typed.node === word ? undefined : await takeFormerNode(word, typed, call);
    const { id, role } =
      former === undefined ? await FINDERS[word](command, call) : { id: former, role: `the former ${word}` };
    const undo = UNDO_COMMANDS[typed.word];
    if (undo !== undefined && typed.node !== word && !isRepair(typed)) {
      const earlier = call.view.formerNodes.get(`${undo} ${word}`) ?? [];
      call.view.formerNodes.set(`${undo} ${word}`, [...earlier, id].slice(-FORMER_NODES_MAX));
    }
    const notes = [...command.notes, `\`${word}\` is ${id}, ${role}`];
    command = { ...mapNodes(command, (node) => (node === word ? id : node)), notes };
  }
  return { command, namesAll: words.includes('all') };
}

interface NamedNode {
  readonly id: string;
  readonly role: string;
}

const FINDERS = { leader: awaitLeader, follower: awaitFollower, owner: findOwner };

/** @throws ConcordError INVALID for `start` and `resume` without a former node, because a node with a role runs */
async function takeFormerNode(role: NodeWord, command: ParsedCommand, call: CommandCall): Promise<string | undefined> {
  const { word } = command;
  const formerFor = (undo: CommandName) => call.view.formerNodes.get(`${undo} ${role}`) ?? [];
  const supervisor = await call.supervisor();
  const idle = (supervisor?.nodes ?? [])
    .filter(({ state, pid }) => (word === 'resume' ? state === 'paused' : pid === null))
    .map(({ id }) => id);
  const findIdle = (undo: CommandName) => formerFor(undo).findLast((id) => idle.includes(id));
  // `remove follower` and `remove owner` prefer the node that the same word has killed or stopped, while it is down.
  // Released scripts rely on `remove leader` to remove the current leader.
  if (word === 'remove') return role === 'leader' ? undefined : findIdle('start');
  if (word !== 'start' && word !== 'resume') return isRepair(command) ? formerFor('heal').pop() : undefined;
  const former = findIdle(word);
  if (former !== undefined || supervisor === null) return former;
  const nextStep =
    idle.length === 0
      ? `no node is ${word === 'start' ? 'stopped' : 'paused'}`
      : advice`run ${joinText(
          idle.map((id) => suggest(`${word} ${id}`)),
          ' or ',
        )}`;
  throw new AdviceError('INVALID', advice`nothing was done, because the ${role} is a running node: ${nextStep}`);
}

/** Waits until exactly one node claims to lead the group. @throws ConcordError NO_LEADER after the command's timeout */
export async function awaitLeader(
  command: ParsedCommand,
  call: CommandCall,
): Promise<NamedNode & { readonly group: string }> {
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
    if (id !== null && claimants.length <= 1) return { id, group, role: `the leader of ${group}` };
    const problem = id === null ? `${group} has no leader` : `${formatList(claimants)} claim to lead ${group}`;
    if (performance.now() >= deadline)
      throw new ConcordError('NO_LEADER', `nothing was done: ${problem}`, { details: { group } });
    call.reportProgress(`${problem}: waiting for the election`);
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), true);
  }
}

/** Prefers a follower that the command does not name already. @throws ConcordError after the command's timeout */
async function awaitFollower(command: ParsedCommand, call: CommandCall): Promise<NamedNode> {
  const deadline = performance.now() + call.timeout_ms;
  const { group } = await awaitLeader(command, call);
  for (;;) {
    const followers = listFollowers(await fetchClusterStatus(call), group);
    const id = followers.find((each) => !listNamedNodes(command).includes(each)) ?? followers[0];
    if (id !== undefined) return { id, role: `a follower in ${group}` };
    if (performance.now() >= deadline)
      throw new ConcordError('UNKNOWN_NODE', `nothing was done: no node that responds follows a leader of ${group}`);
    call.reportProgress(`waiting for a follower in ${group}`);
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), true);
  }
}

/** Returns the voters that follow the group's leader. The leader for locks is last: its failure causes an election. */
export function listFollowers(status: ClusterStatus, group: string): string[] {
  const leader = findLeader(status, group)?.id;
  const lockLeader = findLeaderId(status, COORDINATION_GROUP);
  return replicasOf(status, group)
    .filter(({ state }) => state.role === 'follower' && state.leader === leader)
    .map(({ id }) => id)
    .sort((a, b) => Number(a === lockLeader) - Number(b === lockLeader));
}

/** @throws ConcordError UNKNOWN_NODE if the session has used no key, or no node has that key exclusively */
async function findOwner(_: ParsedCommand, call: CommandCall): Promise<NamedNode> {
  const key = call.view.lastKey;
  if (key === undefined)
    throw new ConcordError(
      'UNKNOWN_NODE',
      'nothing was done: `owner` refers to the last key of this session; write a key first',
    );
  await call.awaitBootstrap();
  const { result } = await getCommandDefinition('line').run({ arguments: { key }, flags: {} }, call);
  const owner = (await call.cluster()).members.find(({ id }) => id === (result as { readonly owner?: string }).owner);
  if (owner === undefined)
    throw new ConcordError('UNKNOWN_NODE', `nothing was done: no node owns the key ${key}; write the key first`);
  return { id: owner.id, role: `the owner of the key ${key}` };
}

/** Returns the distinct nodes of a command such as `kill n1 n2`, or undefined if it lists at most one. */
export function listSeveralNodes(command: ParsedCommand): string[] | undefined {
  const { node, nodes } = command.arguments as { readonly node: string; readonly nodes?: readonly string[] };
  return nodes && [...new Set([node, ...nodes])];
}

export function mapNodes(command: ParsedCommand, map: (node: string) => string): ParsedCommand {
  const mapValues = (values: object, parameters: readonly (ArgumentSpec | FlagSpec)[]) =>
    Object.fromEntries(
      Object.entries(values).map(([name, value]) => {
        const kind = parameters.find((parameter) => parameter.name === name)?.kind;
        if (kind === 'nodes') return [name, (value as readonly string[]).map(map)];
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
