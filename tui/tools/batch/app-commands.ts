/** Separates the apps that a command names from its nodes. Pure. */
import { ConcordError } from '../../../protocol/errors.js';
import type { ParsedCommand } from '../../commands/parser/command-lookup.js';
import { toClusterCommands } from '../../commands/runtime/client-faults.js';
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
  const { word } = command;
  const copiesOf = (named: string) => apps.flatMap(({ name, app }) => (named === name || named === app ? name : []));
  const named = apps.length === 0 ? [] : listNamedNodes({ ...command, node: null });
  const names = [...new Set(named.flatMap(copiesOf))];
  if (names.length === 0) return { commands: [command], control: null };
  const action = NODE_ACTIONS.find((each) => each === word);
  if (action === undefined && word !== 'partition' && word !== 'heal')
    throw new ConcordError('USAGE', `${names[0]} is an app, but \`${word}\` works only for nodes`);
  const commands = toClusterCommands(command, {
    noun: 'an app',
    names: [...names, ...apps.map(({ app }) => app)],
    ids: names,
  });
  return { commands, control: action === undefined ? null : { action, names } };
}
