/** Separates the apps that a command names from its nodes. Pure. */
import { ConcordError } from '../../../protocol/errors.js';
import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import { listNamedNodes } from '../../commands/runtime/node-resolver.js';
import { NODE_ACTIONS, type NodeAction } from '../../supervisor/types.js';
import type { BatchApp } from './batch.js';

export interface SplitCommand {
  /** The commands for the cluster. To the cluster, an app is a client. */
  readonly commands: readonly ParsedCommand[];
  /** What the command does to the processes of apps; null if it does nothing to them. */
  readonly control: { readonly action: NodeAction; readonly names: readonly string[] } | null;
}

/** The name of an app with `count` stands for all of its copies. @throws ConcordError USAGE */
export function splitAppCommand(command: ParsedCommand, apps: readonly BatchApp[]): SplitCommand {
  const { word, flags } = command;
  const copiesOf = (named: string) => apps.flatMap(({ name, app }) => (named === name || named === app ? name : []));
  const named = apps.length === 0 ? [] : listNamedNodes({ ...command, node: null });
  const names = [...new Set(named.flatMap(copiesOf))];
  if (names.length === 0) return { commands: [command], control: null };
  const [node, ...nodes] = named.filter((name) => copiesOf(name).length === 0);
  const nodeArguments = { node, ...(nodes.length > 0 && { nodes }) };
  const forNodes = node === undefined ? [] : [{ ...command, arguments: nodeArguments } as ParsedCommand];
  const action = NODE_ACTIONS.find((each) => each === word);
  if (action !== undefined) return { commands: forNodes, control: { action, names } };
  if (word !== 'partition' && word !== 'heal')
    throw new ConcordError('USAGE', `${names[0]} is an app, but \`${word}\` works only for nodes`);
  if ('client' in flags || 'one-way' in flags || (word === 'partition' && named.length > 1))
    throw new ConcordError(
      'USAGE',
      `an app is cut off from all nodes in both directions: write \`${word} ${names[0]}\``,
    );
  const forClients = names.map(
    (client) => ({ ...command, arguments: {}, flags: { ...flags, client } }) as ParsedCommand,
  );
  return { commands: [...forNodes, ...forClients], control: null };
}
