/** Formats usage lines and help text for CLI commands. */

import type { ArgumentKind, ArgumentSpec, CliCommandSpec, FlagSpec } from '../../syntax/command-spec.js';
import { lex } from '../../syntax/lexer.js';
import { blankOutClient } from './client-prefix.js';
import {
  type CommandName,
  GLOBAL_FLAGS,
  getCommandDefinition,
  listCommands,
  resolveCommandName,
} from './command-lookup.js';
import { NODE_WORDS, nodeWordsOf } from './node-words.js';
import { blankOutPrefixCommand } from './prefix-commands.js';
import { formatDefinitionList, wrapParagraph } from './text-layout.js';
import { HELP_TOPICS, type HelpTopic, isShellOnly, SHELL_ONLY_COMMANDS } from './topics.js';
import { explainUnknownCommand } from './unknown-command.js';

/** Returns a command's usage line, such as `log [n=20] [--from index] [--group group]`. */
export function formatUsage(name: CommandName, form: 'plain' | 'call' = 'plain'): string {
  const spec = getCommandDefinition(name);
  const args = spec.arguments.map(formatArgument);
  const synopsis = form === 'call' ? `${name}(${args.join(', ')})` : [name, ...args].join(' ');
  return [synopsis, ...spec.flags.map((flag) => `[${formatFlag(flag)}]`)].join(' ');
}

/** Returns the usage of the command being typed, in plain or call syntax to match `line`, or '' if unknown. */
export function usageForLine(line: string): string {
  const inner = lex(blankOutPrefixCommand(line));
  const { nameToken, isCall } = inner.nameToken === null ? lex(blankOutClient(line)) : inner;
  const name = nameToken === null ? undefined : resolveCommandName(nameToken.text);
  return name === undefined ? '' : formatUsage(name, isCall ? 'call' : 'plain');
}

export function help(command?: string, formatExample = (example: string, _name: CommandName) => example): string {
  if (command === undefined || command === 'all') return formatCommandList();
  const topic = HELP_TOPICS.find(({ name }) => name === command);
  if (topic !== undefined) return formatTopic(topic);
  const name = resolveCommandName(command);
  if (name === undefined) throw explainUnknownCommand(command, 0);
  const spec = getCommandDefinition(name);
  return formatCommandHelp(name, { ...spec, examples: spec.examples.map((example) => formatExample(example, name)) });
}

/** The TUI's plain `help`, which must fit below the panels of an 80x24 screen. */
export function formatOverview(): string {
  return [
    'Type `help <command>`, `help <topic>` or `help all`. F1 shows the keys.',
    'enqueue(x)  add x to the queue     acquire name     acquire a lock',
    'dequeue     take the oldest value  write key value  write a cached key',
    'log         show the Raft log      read key @n2     read it on node n2',
    wrapText(`Topics: ${HELP_TOPICS.map(({ name }) => name).join(', ')}`),
  ].join('\n');
}

function formatTopic({ title, commands }: HelpTopic): string {
  const width = Math.max(...listCommands().map(([name]) => name.length));
  const rows = commands.flatMap((name) =>
    isShellOnly(name) ? [] : `  ${name.padEnd(width)}  ${getCommandDefinition(name).help}`,
  );
  return [`${title}:`, ...rows].join('\n');
}

function formatCommandList(): string {
  const flags = GLOBAL_FLAGS.map((flag) => [formatFlag(flag), flag.help] as const);
  return [
    ...HELP_TOPICS.map(formatTopic),
    wrapText(`Available only in a shell (see \`concord --help\`): ${SHELL_ONLY_COMMANDS.join(', ')}.`),
    `Common flags:\n${formatDefinitionList(flags, HELP_WIDTH)}`,
    wrapText(SYNTAX_HELP),
  ].join('\n\n');
}

const FLAG_PLACEHOLDERS: { readonly [K in ArgumentKind]?: string } = {
  span: 'duration',
  lifetime: 'duration',
  wait: 'duration',
  durability: 'memory|quorum',
  priority: '0-9',
  modes: 'mode',
  fence: 'lock:token',
  message: 'queue value',
  pairs: 'name=value',
  globs: 'pattern',
};

/** Width of help text: an 80-column screen, minus its frame and the indentation of a reply. */
const HELP_WIDTH = 72;

const SYNTAX_HELP = [
  '`command a b --flag v` and `command(a, b) --flag v` are equivalent. Add @n2 to send a command to node n2.',
  'A value is JSON, bytes such as hex:00ff, or else a string. A line that starts with # is a comment.',
  'Type `help <command>` for its arguments, flags and examples.',
].join('\n');

function formatCommandHelp(name: CommandName, spec: CliCommandSpec): string {
  const parts = [
    `${formatUsage(name)}\n${spec.help}${spec.aliases === undefined ? '' : ` (also: ${spec.aliases.join(', ')})`}`,
    wrapText(spec.details),
    formatDefinitionList(describeParameters(spec), HELP_WIDTH),
    spec.arguments.some(({ kind }) => kind === 'node' || kind === 'sides') ? formatNodeWords(name) : '',
    `returns ${spec.returns}`,
    spec.failsIf === undefined ? '' : wrapText(`In a shell, the exit code is also 1 if ${spec.failsIf}.`),
    ['Examples:', ...spec.examples.map((example) => `  ${example}`)].join('\n'),
  ];
  return parts.filter((part) => part !== '').join('\n\n');
}

function formatNodeWords(name: CommandName): string {
  const words = nodeWordsOf(name).map((word) => [word, NODE_WORDS[word]] as const);
  return `Instead of a node ID:\n${formatDefinitionList(words, HELP_WIDTH)}`;
}

export function describeParameters(spec: CliCommandSpec): (readonly [string, string])[] {
  return [
    ...spec.arguments.flatMap(({ name, placeholder = name, help, choices = {}, default: defaultValue }) => [
      [placeholder, defaultValue === undefined ? help : `${help} (default: ${defaultValue})`] as const,
      ...Object.entries(choices).map(([text, choice]) => [`  ${text}`, choice.help] as const),
    ]),
    ...spec.flags.map((flag) => [formatFlag(flag), flag.help] as const),
  ];
}

function wrapText(text: string): string {
  return text
    .split('\n')
    .flatMap((paragraph) => wrapParagraph(paragraph, HELP_WIDTH))
    .join('\n');
}

function formatArgument(argument: ArgumentSpec): string {
  const choices = Object.keys(argument.choices ?? {});
  // The choices of a path are only suggestions.
  const listsChoices = choices.length > 0 && argument.kind !== 'path';
  const name = listsChoices ? choices.join('|') : (argument.placeholder ?? argument.name);
  const text = argument.default === undefined ? name : `${name}=${argument.default}`;
  return argument.optional === true ? `[${text}]` : text;
}

export function formatFlag(flag: FlagSpec): string {
  if (flag.kind === 'switch') return `--${flag.name}`;
  const choices = Object.keys(flag.choices ?? {}).join('|');
  return `--${flag.name} ${choices || (flag.placeholder ?? FLAG_PLACEHOLDERS[flag.kind] ?? flag.kind)}`;
}
