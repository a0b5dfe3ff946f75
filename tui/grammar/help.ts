/** What a person is told about words: signatures, and help for one or all of them. */
import { lineBehind } from './ahead.js';
import { formatTerms, wrapParagraph } from './columns.js';
import { lex } from './lex.js';
import { unknownCommand } from './meant.js';
import { isShellOnly, SHELL_ONLY, TOPICS } from './topics.js';
import type { Argument, Flag, Kind, Word } from './word.js';
import { entries, GLOBAL_FLAGS, type WordName, wordName, wordOf } from './words.js';

/** How a word is used: `log [n=20] [--from index] [--group group]`. */
export function usage(name: WordName, form: 'plain' | 'call' = 'plain'): string {
  const word = wordOf(name);
  const args = word.arguments.map(showArgument);
  const head = form === 'call' ? `${name}(${args.join(', ')})` : [name, ...args].join(' ');
  return [head, ...word.flags.map((flag) => `[${showFlag(flag)}]`)].join(' ');
}

/** The usage of the word that `line` begins with, in the form it is being typed in; '' while there is none. */
export function signature(line: string): string {
  const behind = lex(lineBehind(line));
  const { word, call } = behind.word === null ? lex(line) : behind;
  const name = word === null ? undefined : wordName(word.text);
  return name === undefined ? '' : usage(name, call ? 'call' : 'plain');
}

/** The list of all words, or everything about one. @throws ConcordError UNKNOWN_WORD */
export function help(word?: string): string {
  if (word === undefined) return helpAll();
  const name = wordName(word);
  if (name === undefined) throw unknownCommand(word, 0);
  return helpOne(name, wordOf(name));
}

function helpAll(): string {
  const width = Math.max(...entries().map(([name]) => name.length));
  const topics = Object.entries(TOPICS).flatMap(([title, names]) => {
    const rows = names.flatMap((name) => (isShellOnly(name) ? [] : `  ${name.padEnd(width)}  ${wordOf(name).help}`));
    return rows.length === 0 ? [] : [`${title}:`, ...rows].join('\n');
  });
  const flags = GLOBAL_FLAGS.map((flag) => [showFlag(flag), flag.help] as const);
  return [
    ...topics,
    wrapped(`Available only in a shell (see \`concord --help\`): ${SHELL_ONLY.join(', ')}.`),
    `Common flags:\n${formatTerms(flags, PROSE_WIDTH)}`,
    wrapped(SYNTAX),
  ].join('\n\n');
}

/** What stands for the value of a flag where the name of its kind would not do. */
const STANDS_FOR: { readonly [K in Kind]?: string } = {
  span: 'duration',
  wait: 'duration',
  durability: 'memory|quorum',
  priority: '0-9',
  modes: 'mode',
  fence: 'lock:token',
  message: 'queue value',
};

/** Columns: an 80-column screen less its frame and the indentation of a reply. */
const PROSE_WIDTH = 72;

const SYNTAX = [
  '`command a b --flag v` and `command(a, b) --flag v` are equivalent. Add @n2 to send a command to node n2.',
  'A value is JSON, bytes such as hex:00ff, or else a string. A line that starts with # is a comment.',
  'Type `help <command>` for its arguments, flags and examples.',
].join('\n');

function helpOne(name: WordName, word: Word): string {
  const parts = [
    `${usage(name)}\n${word.help}${word.aliases === undefined ? '' : ` (also: ${word.aliases.join(', ')})`}`,
    wrapped(word.text),
    formatTerms(parameterRows(word), PROSE_WIDTH),
    `returns ${word.returns}`,
    word.unwell === undefined ? '' : wrapped(`In a shell, the exit code is also 1 if ${word.unwell}.`),
    ['Examples:', ...word.examples.map((example) => `  ${example}`)].join('\n'),
  ];
  return parts.filter((part) => part !== '').join('\n\n');
}

/** The arguments and flags of a command with their descriptions. Each choice is indented below its argument. */
export function parameterRows(word: Word): (readonly [string, string])[] {
  return [
    ...word.arguments.flatMap(({ name, shown = name, help, choices = {}, default: initial }) => [
      [shown, initial === undefined ? help : `${help} (default: ${initial})`] as const,
      ...Object.entries(choices).map(([text, choice]) => [`  ${text}`, choice.help] as const),
    ]),
    ...word.flags.map((flag) => [showFlag(flag), flag.help] as const),
  ];
}

/** Prose in lines that fit the narrowest screen: every paragraph begins a line, and is broken between words. */
function wrapped(text: string): string {
  return text
    .split('\n')
    .flatMap((paragraph) => wrapParagraph(paragraph, PROSE_WIDTH))
    .join('\n');
}

function showArgument(argument: Argument): string {
  const choices = Object.keys(argument.choices ?? {});
  const name = choices.length > 0 ? choices.join('|') : (argument.shown ?? argument.name);
  const shown = argument.default === undefined ? name : `${name}=${argument.default}`;
  return argument.optional === true ? `[${shown}]` : shown;
}

export function showFlag(flag: Flag): string {
  if (flag.kind === 'switch') return `--${flag.name}`;
  const choices = Object.keys(flag.choices ?? {}).join('|');
  return `--${flag.name} ${choices || (STANDS_FOR[flag.kind] ?? flag.kind)}`;
}
