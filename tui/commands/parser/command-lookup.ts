/** Looks up commands in the command table, and defines the global flags and the type of a parsed command. */

import type { Text } from '../../syntax/advice.js';
import type { CliCommandSpec, FlagSpec, ParsedArguments, ParsedFlags } from '../../syntax/command-spec.js';
import { type AnyCommandDefinition, CLI_COMMANDS } from '../definitions/all-commands.js';

/** Flags that commands share. `getSupportedFlags` selects those that have an effect on a command. */
export const GLOBAL_FLAGS = [
  { name: 'json', kind: 'switch', help: 'print the reply as one JSON object' },
  { name: 'raw', kind: 'switch', help: 'print only the returned value, without field names, for scripts' },
  { name: 'timeout', kind: 'wait', help: 'how long to wait for the reply (default: 5s)' },
  {
    name: 'fence',
    kind: 'fence',
    help: "guard the command with a lock's fencing token: fail if a newer token of that lock has been seen",
  },
  { name: 'yes', kind: 'switch', help: 'confirm a destructive command without a prompt' },
] as const satisfies readonly FlagSpec[];

/** The canonical name of a command: `exit`, not its aliases `quit` and `-1`. */
export type CommandName = keyof typeof CLI_COMMANDS;

export interface ParsedCommandOf<Name extends CommandName> {
  readonly word: Name;
  readonly line: string;
  readonly arguments: ParsedArguments<(typeof CLI_COMMANDS)[Name]['arguments']>;
  readonly flags: ParsedFlags<(typeof CLI_COMMANDS)[Name]['flags']> & ParsedFlags<typeof GLOBAL_FLAGS>;
  /** The node given as a trailing `@node`, or null. */
  readonly node: string | null;
  /** The client in whose session the command runs, as in `bob: acquire a`. Absent for the prompt's own session. */
  readonly client?: string;
  /** Says which nodes the words such as `leader` have been resolved to. */
  readonly notes: readonly string[];
  readonly effect: CliCommandSpec['effect'];
  /** The prefix command, such as `trace`, that wraps this command. */
  readonly ahead?: { readonly word: CommandName; readonly flags: Readonly<Record<string, unknown>> };
}

export type ParsedCommand = { [Name in CommandName]: ParsedCommandOf<Name> }[CommandName];

const COMMAND_BY_NAME_OR_ALIAS = new Map<string, CommandName>();
for (const [name, spec] of listCommands()) {
  COMMAND_BY_NAME_OR_ALIAS.set(name, name);
  for (const alias of spec.aliases ?? []) COMMAND_BY_NAME_OR_ALIAS.set(alias, name);
}

export function listCommands(): [CommandName, CliCommandSpec][] {
  return Object.entries(CLI_COMMANDS) as [CommandName, CliCommandSpec][];
}

export function getCommandDefinition(name: CommandName): AnyCommandDefinition {
  return CLI_COMMANDS[name];
}

export function getSupportedFlags(spec: CliCommandSpec): readonly FlagSpec[] {
  const isSupported = {
    json: !spec.isScreenOnly,
    raw: spec.rawValues !== undefined,
    timeout: !spec.isScreenOnly,
    fence: spec.supportsFence === true,
    yes: true,
  };
  return [...spec.flags, ...GLOBAL_FLAGS.filter(({ name }) => isSupported[name])];
}

export function resolveCommandName(text: string): CommandName | undefined {
  return COMMAND_BY_NAME_OR_ALIAS.get(text);
}

export function listNamesAndAliases(): string[] {
  return [...COMMAND_BY_NAME_OR_ALIAS.keys()];
}

/** Returns undefined if the command's effect outlasts its session, so that it works as a single shell command. */
export function describeSessionEffect(command: ParsedCommand): Text | undefined {
  return getCommandDefinition(command.word).describeSessionEffect?.(command);
}
