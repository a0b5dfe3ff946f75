/** Determines the Raft group that serves a data command, and reports a redirect to that group's leader. */
import type { Cluster } from '../../../protocol/client/types.js';
import { DEFAULT_QUEUE } from '../../../protocol/schema/operations.js';
import type { DeliveryReceipt } from '../../../protocol/schema/receipt.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import type { CommandCall, CommandOutcome, GroupDirectory } from '../../connection/command-call.js';
import type { CommandGroup } from '../../connection/selection.js';
import { type CommandName, getCommandDefinition, type ParsedCommand } from '../parser/command-lookup.js';

const DEFAULT_QUEUE_COMMANDS: ReadonlySet<CommandName> = new Set<CommandName>(['enqueue', 'dequeue', 'size']);

export function isDataCommand({ word }: ParsedCommand): boolean {
  return ['queue', 'locks', 'cache', 'files'].includes(getCommandDefinition(word).section);
}

/** Returns undefined if the arguments name no single group, as for a listing or a transaction. */
export function findCommandGroup(command: ParsedCommand, directory: GroupDirectory): CommandGroup | undefined {
  if (!isDataCommand(command)) return undefined;
  const { section, arguments: parameters } = getCommandDefinition(command.word);
  if (section === 'locks' || section === 'files') return { group: COORDINATION_GROUP, subject: section };
  const inShard = (kind: string, name: string) => ({ group: directory.groupOf(name), subject: `${kind} ${name}` });
  for (const { name, kind } of parameters) {
    const [value] = [(command.arguments as Readonly<Record<string, unknown>>)[name]].flat();
    if (value === undefined) continue;
    if (kind === 'queue' || kind === 'key') return inShard(kind, value as string);
    if (kind === 'receipt' || kind === 'receipts') return inShard('queue', (value as DeliveryReceipt).queue);
  }
  return DEFAULT_QUEUE_COMMANDS.has(command.word) ? inShard('queue', DEFAULT_QUEUE) : undefined;
}

/** Runs a command. For a data command, moves the display to its Raft group, and adds a note if it was redirected. */
export async function runInGroup(
  command: ParsedCommand,
  call: CommandCall,
  run: () => Promise<CommandOutcome>,
): Promise<CommandOutcome> {
  const { display } = call.view;
  if (!isDataCommand(command) || (display === undefined && call.node === undefined)) return run();
  const cluster = await call.cluster();
  const expected = findCommandGroup(command, cluster);
  // Follow before the reply, because the command may wait for a long time or fail.
  if (expected !== undefined) display?.follow(expected);
  // The client sends a change of a queue or lock to the leader that it knows. Any node serves reads.
  const isChange = command.effect === 'changes' || command.effect === 'destroys';
  const { section, arguments: parameters } = getCommandDefinition(command.word);
  const needsLeader = isChange && ['queue', 'locks'].includes(section);
  const leader = expected === undefined ? '' : cluster.leaderOf(expected.group);
  const firstNode = call.node ?? (needsLeader ? leader : '');
  const outcome = await run();
  const { node, group } = outcome;
  if (!node || !group) return outcome;
  if (isChange && group !== expected?.group) display?.follow({ group, subject: expected?.subject ?? '' });
  // In a write of a key, the chosen node selects the cache, whichever node leads the key's shard.
  const selectsCache = parameters.some(({ kind }) => kind === 'key') && isConnected(firstNode, cluster);
  if (isChange && firstNode !== '' && firstNode !== node && !selectsCache)
    call.notes.add(describeRedirect(firstNode, node, group, leader, cluster));
  return outcome;
}

function describeRedirect(from: string, to: string, group: string, earlierLeader: string, cluster: Cluster): string {
  const role = cluster.leaderOf(group) === to ? `, the ${from === earlierLeader ? 'new ' : ''}leader of ${group}` : '';
  return `redirected from ${from} to ${to}${role}${isConnected(from, cluster) ? '' : `: no connection to ${from}`}`;
}

function isConnected(node: string, cluster: Cluster): boolean {
  return cluster.members.some(({ id, connected }) => id === node && connected);
}
