/** The table of words, as the grammar looks into it. */
import { type AnyCommandDefinition, CLI_COMMANDS } from '../words/rows.js';
import type { CommandSpec, FlagSpec, ParsedArguments, ParsedFlags } from './word.js';

/** Flags that all words take; but `fence` only words that a group serves, and `raw` only words that answer with values. */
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

/** The name of a word: of `exit`, `quit` and `-1` it is `exit`. */
export type CommandName = keyof typeof CLI_COMMANDS;

/** A parsed command of the word `W`. */
export interface ParsedCommandOf<Name extends CommandName> {
  readonly word: Name;
  /** The line as typed. */
  readonly line: string;
  readonly arguments: ParsedArguments<(typeof CLI_COMMANDS)[Name]['arguments']>;
  readonly flags: ParsedFlags<(typeof CLI_COMMANDS)[Name]['flags']> & ParsedFlags<typeof GLOBAL_FLAGS>;
  /** The node named by a last token @id, else null. */
  readonly node: string | null;
  /** Notes on values that were not understood as they look: `3.10` is stored as the number 3.1. */
  readonly notes: readonly string[];
  /** What running it does. */
  readonly effect: CommandSpec['effect'];
  /** The word that was typed ahead of it, which runs it: `trace`. */
  readonly ahead?: { readonly word: CommandName; readonly flags: Readonly<Record<string, unknown>> };
}

/** A parsed command of any word. */
export type ParsedCommand = { [Name in CommandName]: ParsedCommandOf<Name> }[CommandName];

const CANONICAL_NAMES = new Map<string, CommandName>();
for (const [name, spec] of listCommands()) {
  CANONICAL_NAMES.set(name, name);
  for (const alias of spec.aliases ?? []) CANONICAL_NAMES.set(alias, name);
}

/** Every word with its row, in the order of `help`. */
export function listCommands(): [CommandName, CommandSpec][] {
  return Object.entries(CLI_COMMANDS) as [CommandName, CommandSpec][];
}

/** The row of a word. */
export function getCommandDefinition(name: CommandName): AnyCommandDefinition {
  return CLI_COMMANDS[name];
}

/** The flags that a word takes. */
export function getSupportedFlags(spec: CommandSpec): readonly FlagSpec[] {
  const unsupported = { fence: spec.supportsFence !== true, raw: spec.rawValues === undefined };
  return [
    ...spec.flags,
    ...GLOBAL_FLAGS.filter(({ name }) => !(name in unsupported && unsupported[name as 'fence' | 'raw'])),
  ];
}

/** The name of the word that `text` spells, or undefined. */
export function resolveCommandName(text: string): CommandName | undefined {
  return CANONICAL_NAMES.get(text);
}

/** Every spelling of every word. */
export function listNamesAndAliases(): string[] {
  return [...CANONICAL_NAMES.keys()];
}
