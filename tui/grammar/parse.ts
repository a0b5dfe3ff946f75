/** A line into a command: word, arguments, flags, node. */

import { isAhead, lineBehind, without } from './ahead.js';
import { usage } from './help.js';
import { isBlank, type Lexed, lex, type Token } from './lex.js';
import { LINE_BYTES_MAX } from './limits.js';
import { readLocks } from './locks.js';
import { unknownCommand } from './meant.js';
import { nearest } from './nearest.js';
import { readSides } from './sides.js';
import { usageError } from './usage.js';
import { readMessage, readValue, TYPOGRAPHIC, valueNotes } from './value.js';
import { type Argument, type Effect, isRest, type Kind, tokensOf, type Word } from './word.js';
import { flagsOf, type ParsedCommand, type WordName, wordName, wordOf } from './words.js';

/**
 * The command that `line` asks for.
 * @throws ConcordError UNKNOWN_WORD, or USAGE; `details.position` is the character that is wrong, `details.suggestion` what was
 * perhaps meant, `details.usage` how the word is used
 */
export function parse(line: string): ParsedCommand {
  if (line.length > LINE_BYTES_MAX || Buffer.byteLength(line) > LINE_BYTES_MAX)
    throw usageError(`the command line is too long (maximum: ${LINE_BYTES_MAX} bytes)`, 0);
  const lexed = lex(line);
  if (isBlank(line) || lexed.word === null) throw lexed.problem ?? usageError('the line contains no command', 0);
  const name = wordName(lexed.word.text);
  if (name === undefined) throw unknownCommand(lexed.word.text, lexed.word.start);
  if (lexed.problem !== null) throw lexed.problem;
  const word = wordOf(name);
  if (isAhead(word)) return parseBehind(name, word, lexed, line);
  const parts = divide(lexed, word, usage(name));
  const args = readArguments(parts, word, usage(name), line.length);
  const command = {
    word: name,
    line,
    arguments: args,
    flags: parts.flags,
    node: parts.node,
    notes: parts.bodies.flatMap(valueNotes),
    effect: worst(word, args),
  };
  // The table's types say what the kinds in it read: readValue keeps that promise.
  return command as unknown as ParsedCommand;
}

/** The command behind `name`, which has flags of its own: these may stand anywhere. */
function parseBehind(name: WordName, word: Word, lexed: Lexed, line: string): ParsedCommand {
  const use = usage(name);
  const flags: Record<string, unknown> = {};
  let rest = lineBehind(line, lexed);
  const tokens = lexed.inside;
  for (let i = 0; i < tokens.length && !isEnd(tokens[i]); i++) {
    const token = tokens[i] as Token;
    if (!isFlag(token) || !word.flags.some((flag) => token.text.split('=')[0] === `--${flag.name}`)) continue;
    i += readFlag(token, tokens.slice(i + 1), word, flags, []);
    rest = without(rest, token, tokens[i]);
  }
  if (isBlank(rest)) throw usageError(`missing the command to run; usage: ${use}`, line.length, { usage: use });
  const command = parse(rest);
  if (command.ahead !== undefined) throw usageError(`${name} cannot be nested; usage: ${use}`, 0, { usage: use });
  return { ...command, line, ahead: { word: name, flags } };
}

/** Nothing behind it is a flag. */
function isEnd(token: Token | undefined): boolean {
  return token?.form === 'bare' && token.text === '--';
}

/** A shell's arguments as one line: each stays one token. */
export function lineOf(words: readonly string[]): string {
  return words.map((word, i) => (i === 0 || isShellToken(word) ? word : JSON.stringify(word))).join(' ');
}

/** True when `word` is one token by itself, so that it can stand in a line as it is. */
function isShellToken(word: string): boolean {
  const { inside, problem } = lex(`- ${word}`);
  return problem === null && inside.length === 1 && inside[0]?.text === word;
}

/** The tokens of a command by their part in it. */
interface Parts {
  readonly values: readonly Token[];
  readonly flags: Readonly<Record<string, unknown>>;
  readonly node: string | null;
  /** The tokens that are any value: what is stored or sent. */
  readonly bodies: Token[];
}

/** Tells values, flags and the node apart. */
function divide(lexed: Lexed, word: Word, use: string): Parts {
  const misplaced = lexed.call ? lexed.inside.find(isFlag) : undefined;
  if (misplaced !== undefined)
    throw usageError('flags must come after the closing parenthesis', misplaced.start, { usage: use });
  const tokens = lexed.call ? lexed.after : lexed.inside;
  const dashes = lexed.call ? -1 : tokens.findIndex((token) => token.form === 'bare' && token.text === '--');
  const open = dashes === -1 ? tokens : tokens.slice(0, dashes);
  const values: Token[] = [];
  const flags: Record<string, unknown> = {};
  const bodies: Token[] = [];
  for (let i = 0; i < open.length; i++) {
    const token = open[i] as Token;
    if (isFlag(token)) i += readFlag(token, open.slice(i + 1), word, flags, bodies);
    else values.push(token);
  }
  const last = dashes === -1 ? values.at(-1) : undefined;
  const isNode =
    last?.form === 'bare' &&
    NODE.test(last.text) &&
    // Flags may stand behind it, unless it is a value that the word cannot do without.
    (lexed.call || last === tokens.at(-1) || values.length > needed(word, flags));
  const node = isNode ? last.text.slice(1) : null;
  if (isNode) values.pop();
  const [extra] = lexed.call ? values : [];
  if (extra !== undefined)
    throw usageError('only flags and @node can follow the closing parenthesis', extra.start, { usage: use });
  if (lexed.call) return { values: lexed.inside, flags, node, bodies };
  return { values: dashes === -1 ? values : values.concat(tokens.slice(dashes + 1)), flags, node, bodies };
}

/** How the last value names a node. */
const NODE = /^@[A-Za-z0-9][A-Za-z0-9._-]{0,31}$/;

/** How many values the word needs, given these flags. */
function needed(word: Word, flags: Readonly<Record<string, unknown>>): number {
  return word.arguments.filter((one) => !mayLack(one, flags)).length;
}

function mayLack(argument: Argument, flags: Readonly<Record<string, unknown>>): boolean {
  const { optional, insteadFlag } = argument;
  return optional === true || argument.default !== undefined || isReplaced(insteadFlag, flags);
}

function isReplaced(insteadFlag: string | undefined, flags: Readonly<Record<string, unknown>>): boolean {
  return insteadFlag !== undefined && Object.hasOwn(flags, insteadFlag);
}

function isFlag(token: Token): boolean {
  return token.form === 'bare' && token.text.startsWith('--');
}

/** Reads the flag at `token` into `flags` and returns how many tokens its value took. */
function readFlag(
  token: Token,
  behind: readonly Token[],
  word: Word,
  flags: Record<string, unknown>,
  bodies: Token[],
): number {
  const known = flagsOf(word);
  const [name = '', ...rest] = token.text.slice(2).split('=');
  const flag = known.find((one) => one.name === name);
  if (flag === undefined) {
    if (name === 'fence') throw usageError('this command does not support --fence', token.start);
    if (name === 'raw')
      throw usageError(
        'this command does not support --raw, because its result is not a plain value: use --json',
        token.start,
      );
    const suggestion = nearest(
      name,
      known.map((one) => one.name),
    );
    throw usageError(`unknown flag --${name}`, token.start, {
      suggestion: suggestion === undefined ? undefined : `--${suggestion}`,
    });
  }
  if (Object.hasOwn(flags, name)) throw usageError(`--${name} is specified twice`, token.start);
  if (flag.kind === 'switch') {
    if (rest.length > 0) throw usageError(`--${name} takes no value`, token.start);
    flags[name] = true;
    return 0;
  }
  const inline = rest.length > 0;
  const [next, second] = behind;
  if (flag.kind === 'message') {
    if (inline || next === undefined || second === undefined || isFlag(next))
      throw usageError(`--${name} needs a queue and a value, as in --${name} done 5`, token.end);
    flags[name] = readMessage(next, second);
    bodies.push(second);
    return tokensOf(flag.kind);
  }
  const value = inline ? tail(token, name.length + 3) : next;
  if (value === undefined || (!inline && isFlag(value))) throw usageError(`--${name} needs a value`, token.end);
  flags[name] = readValue(value, flag);
  return inline ? 0 : 1;
}

/** The part of a bare token from its character `from`. */
function tail(token: Token, from: number): Token {
  return { text: token.text.slice(from), start: token.start + from, end: token.end, form: 'bare' };
}

function readArguments(parts: Parts, word: Word, use: string, end: number): Record<string, unknown> {
  const { values, flags } = parts;
  const out: Record<string, unknown> = {};
  let used = 0;
  for (const argument of word.arguments) {
    if (isReplaced(argument.insteadFlag, flags)) continue;
    const token = values[used++];
    if (token !== undefined && isRest(argument.kind)) {
      const rest = values.slice(used - 1);
      out[argument.name] = readRest(argument.kind, rest, end);
      used = values.length;
    } else if (token !== undefined) {
      out[argument.name] = readArgument(token, argument, word);
      if (argument.kind === 'value') parts.bodies.push(token);
      // Before anybody is asked for a yes.
      const needs = argument.choices?.[token.text]?.needs;
      if (needs !== undefined && values[used] === undefined)
        throw usageError(`${token.text} needs ${needs}`, end, { usage: use });
    } else if (argument.default !== undefined) out[argument.name] = argument.default;
    else if (argument.optional !== true)
      throw usageError(
        `missing argument <${argument.shown?.replace('...', '') ?? argument.name}>; usage: ${use}`,
        end,
        {
          usage: use,
        },
      );
  }
  const extra = values[used];
  if (extra === undefined) return out;
  const torn = values.find(({ form, text }) => form === 'bare' && TYPOGRAPHIC.test(text));
  if (torn !== undefined)
    throw usageError('typographic quotes do not delimit a string: use straight quotes (")', torn.start, { usage: use });
  throw usageError(word.tooMany ?? `too many arguments; usage: ${use}`, extra.start, { usage: use });
}

function readArgument(token: Token, argument: Argument, { badPathAdvice }: Word): unknown {
  try {
    return readValue(token, argument);
  } catch (error) {
    if (argument.kind !== 'file' || badPathAdvice === undefined) throw error;
    throw usageError(`${(error as Error).message}. ${badPathAdvice}`, token.start);
  }
}

/** What takes all tokens that are left. */
function readRest(kind: Kind, rest: readonly Token[], end: number): unknown {
  if (kind === 'sides') return readSides(rest, end);
  if (kind === 'locks') return readLocks(rest);
  return rest.map((token) => (kind === 'receipts' ? readValue(token, { ...RECEIPT, kind: 'receipt' }) : token.text));
}

const RECEIPT = { name: 'receipt', help: '' };

const EFFECTS: readonly Effect[] = ['none', 'reads', 'changes', 'destroys'];

/** The worst effect of the word and the choices made. */
function worst(word: Word, args: Readonly<Record<string, unknown>>): Effect {
  const chosen = word.arguments.map(({ name, choices, effect = 'none' }) =>
    args[name] === undefined ? 'none' : (choices?.[String(args[name])]?.effect ?? effect),
  );
  return chosen.reduce((a, b) => (EFFECTS.indexOf(b) > EFFECTS.indexOf(a) ? b : a), word.effect);
}

/** The command in a line; null when it has none that makes sense. */
export function commandIn(line: string): ParsedCommand | null {
  try {
    return parse(line);
  } catch {
    return null;
  }
}
