/** Parses a command line into its command name, arguments, flags and target node. */

import { advice } from '../../syntax/advice.js';
import {
  type ArgumentKind,
  type ArgumentSpec,
  type CliCommandSpec,
  type CommandEffect,
  countValueTokens,
  isVariadic,
  resolveArgument,
} from '../../syntax/command-spec.js';
import { TYPOGRAPHIC_QUOTE, TYPOGRAPHIC_QUOTE_MESSAGE } from '../../syntax/json.js';
import { isBlankLine, type LexedLine, lex, lexArgument, type Token, textOf } from '../../syntax/lexer.js';
import { LINE_BYTES_MAX, LONG_LINE_ADVICE } from '../../syntax/limits.js';
import { readLockNames } from '../../syntax/locks.js';
import { rejectMisreadArguments, type TokenUse } from '../../syntax/misread-arguments.js';
import { readPartitionSides } from '../../syntax/partition-sides.js';
import { usageError } from '../../syntax/usage-error.js';
import { readMessage, readValue } from '../../syntax/value.js';
import { blankOutClient, checkClientName, findClientPrefix } from './client-prefix.js';
import {
  type CommandName,
  getCommandDefinition,
  getSupportedFlags,
  type ParsedCommand,
  resolveCommandName,
} from './command-lookup.js';
import { formatUsage } from './help.js';
import { explainSurplusNode, readFurtherNodes } from './node-arguments.js';
import { blankOutPrefixCommand, blankOutTokens, isPrefixCommand } from './prefix-commands.js';
import { explainUnknownCommand } from './unknown-command.js';
import { explainUnknownFlag, rejectArgumentAsFlag } from './unknown-flag.js';

export { joinShellArguments } from './shell-arguments.js';

export const RAW_WITH_JSON_MESSAGE =
  '--raw and --json cannot be combined: use --raw for the value alone, or --json for the full response';

/** @throws ConcordError UNKNOWN_WORD or USAGE, with `position` and optional `suggestion` and `usage` details */
export function parseCommand(line: string): ParsedCommand {
  if (line.length > LINE_BYTES_MAX || Buffer.byteLength(line) > LINE_BYTES_MAX)
    throw usageError(`the command line is too long (maximum: ${LINE_BYTES_MAX} bytes): ${LONG_LINE_ADVICE}`, 0);
  const client = findClientPrefix(line)?.name;
  if (client === undefined) return parseWithoutClient(line);
  checkClientName(client);
  const rest = blankOutClient(line);
  if (isBlankLine(rest)) throw usageError(`missing the command, as in \`${client}: acquire a\``, line.length);
  const command = parseWithoutClient(rest);
  if (getCommandDefinition(command.word).isScreenOnly)
    throw usageError(`${command.word} runs in the TUI, and not in a client's session: omit \`${client}:\``, 0);
  return { ...command, line, client };
}

function parseWithoutClient(line: string): ParsedCommand {
  const lexed = lex(line);
  if (lexed.nameToken === null) throw lexed.error ?? usageError('the line contains no command', 0);
  if (isBlankLine(line)) throw usageError('the line contains no command, because # starts a comment', 0);
  const name = resolveCommandName(lexed.nameToken.text);
  if (name === undefined) throw explainUnknownCommand(lexed.nameToken.text, lexed.nameToken.start, line);
  const spec = getCommandDefinition(name);
  if (isPrefixCommand(spec)) return parsePrefixed(name, spec, lexed, line);
  if (lexed.error !== null) throw lexed.error;
  const parts = classifyTokens(lexed, spec, formatUsage(name));
  const args = readArguments(parts, spec, formatUsage(name), line.length);
  if (parts.flags['json'] && parts.flags['raw']) throw usageError(RAW_WITH_JSON_MESSAGE, line.lastIndexOf('--raw'));
  if (parts.node !== null && spec.isScreenOnly)
    throw usageError(`${name} runs in the TUI, so it cannot be sent to a node`, line.lastIndexOf('@'));
  rejectMisreadArguments(parts.uses);
  const command = {
    word: name,
    line,
    arguments: args,
    flags: parts.flags,
    node: parts.node,
    notes: [],
    effect: getMostSevereEffect(spec, args, parts.flags),
  };
  // The cast is safe because `readValue` returns the type that the command table declares for each kind.
  return command as unknown as ParsedCommand;
}

/** Parses the command that follows the prefix command `name`. The prefix command's flags can appear anywhere. */
function parsePrefixed(name: CommandName, spec: CliCommandSpec, lexed: LexedLine, line: string): ParsedCommand {
  const usageLine = formatUsage(name);
  const flags: Record<string, unknown> = {};
  let rest = blankOutPrefixCommand(line);
  const takeFlags = (tokens: readonly Token[]) => {
    for (let i = 0; i < tokens.length && !isEndOfFlags(tokens[i]); i++) {
      const token = tokens[i] as Token;
      if (!isFlag(token) || !spec.flags.some((flag) => token.text.split('=')[0] === `--${flag.name}`)) continue;
      i += readFlag(token, tokens.slice(i + 1), spec, flags, []);
      rest = blankOutTokens(rest, token, tokens[i]);
    }
  };
  takeFlags(lexed.argumentTokens);
  // As plain tokens, a command in call syntax can be invalid, which hides the flags after its parenthesis.
  takeFlags(lex(rest).trailingTokens);
  if (isBlankLine(rest))
    throw (
      lexed.error ?? usageError(`missing the command to run; usage: ${usageLine}`, line.length, { usage: usageLine })
    );
  const command = parseWithoutClient(rest);
  if (command.ahead !== undefined)
    throw usageError(`${name} cannot be nested; usage: ${usageLine}`, 0, { usage: usageLine });
  return { ...command, line, ahead: { word: name, flags } };
}

function isEndOfFlags(token: Token | undefined): boolean {
  return token?.form === 'bare' && token.text === '--';
}

interface ClassifiedTokens {
  readonly positionals: readonly Token[];
  readonly flags: Readonly<Record<string, unknown>>;
  readonly node: string | null;
  /** What each token was read as. `readArguments` adds the positional tokens. */
  readonly uses: TokenUse[];
}

function classifyTokens(lexed: LexedLine, spec: CliCommandSpec, usageLine: string): ClassifiedTokens {
  const misplaced = lexed.isCall ? lexed.argumentTokens.find(isFlag) : undefined;
  if (misplaced !== undefined)
    throw usageError('flags must come after the closing parenthesis', misplaced.start, { usage: usageLine });
  const tokens = lexed.isCall ? lexed.trailingTokens : lexed.argumentTokens;
  const dashesIndex = lexed.isCall ? -1 : tokens.findIndex((token) => token.form === 'bare' && token.text === '--');
  const beforeDashes = dashesIndex === -1 ? tokens : tokens.slice(0, dashesIndex);
  const positionals: Token[] = [];
  const flags: Record<string, unknown> = {};
  const uses: TokenUse[] = [];
  for (let i = 0; i < beforeDashes.length; i++) {
    const token = beforeDashes[i] as Token;
    if (isFlag(token)) {
      rejectArgumentAsFlag(token, lexed, positionals.length, spec, usageLine);
      i += readFlag(token, beforeDashes.slice(i + 1), spec, flags, uses);
    } else positionals.push(token);
  }
  const last = dashesIndex === -1 ? positionals.at(-1) : undefined;
  const isNode =
    last?.form === 'bare' &&
    NODE_TOKEN.test(last.text) &&
    // An `@name` that flags follow selects a node too, unless the command needs that token as a required argument.
    (lexed.isCall || last === tokens.at(-1) || positionals.length > countRequiredArguments(spec, flags));
  const node = isNode ? last.text.slice(1) : null;
  if (isNode) positionals.pop();
  const [extra] = lexed.isCall ? positionals : [];
  if (extra !== undefined)
    throw usageError('only flags and @node can follow the closing parenthesis', extra.start, { usage: usageLine });
  if (lexed.isCall) return { positionals: lexed.argumentTokens, flags, node, uses };
  return {
    positionals: dashesIndex === -1 ? positionals : positionals.concat(tokens.slice(dashesIndex + 1)),
    flags,
    node,
    uses,
  };
}

const NODE_TOKEN = /^@[A-Za-z0-9][A-Za-z0-9._-]{0,31}$/;

function countRequiredArguments(spec: CliCommandSpec, flags: Readonly<Record<string, unknown>>): number {
  return spec.arguments.filter((item) => !canOmit(item, flags)).length;
}

function canOmit(argument: ArgumentSpec, flags: Readonly<Record<string, unknown>>): boolean {
  const { optional, replacedByFlag } = argument;
  return optional === true || argument.default !== undefined || isReplacedByFlag(replacedByFlag, flags);
}

function isReplacedByFlag(
  flagNames: ArgumentSpec['replacedByFlag'],
  flags: Readonly<Record<string, unknown>>,
): boolean {
  return [flagNames ?? []].flat().some((name) => Object.hasOwn(flags, name));
}

function isFlag(token: Token): boolean {
  return token.form === 'bare' && token.text.startsWith('--');
}

/** Parses the flag at `token` into `flags`, and returns the number of tokens that its value consumed. */
function readFlag(
  token: Token,
  following: readonly Token[],
  spec: CliCommandSpec,
  flags: Record<string, unknown>,
  uses: TokenUse[],
): number {
  const [name = '', ...rest] = token.text.slice(2).split('=');
  const flag = getSupportedFlags(spec).find((item) => item.name === name);
  if (flag === undefined) throw explainUnknownFlag(name, token.start, spec);
  if (Object.hasOwn(flags, name) && flag.kind !== 'pairs' && flag.kind !== 'globs' && flag.kind !== 'texts')
    throw usageError(`--${name} is specified twice`, token.start);
  if (flag.kind === 'switch') {
    if (rest.length > 0) throw usageError(`--${name} takes no value`, token.start);
    flags[name] = true;
    return 0;
  }
  const isInline = rest.length > 0;
  const [next, second] = following;
  if (flag.kind === 'message') {
    if (isInline || next === undefined || second === undefined || isFlag(next))
      throw usageError(`--${name} needs a queue and a value, as in --${name} done 5`, token.end);
    flags[name] = readMessage(next, second);
    uses.push(
      { token: next, parameter: { name, kind: 'queue' } },
      { token: second, parameter: { name, kind: 'value' } },
    );
    return countValueTokens(flag.kind);
  }
  const value = isInline ? readInlineValue(token, name.length + 3, flag.kind) : next;
  if (value === undefined || (!isInline && isFlag(value))) throw usageError(`--${name} needs a value`, token.end);
  const [earlier, parsed] = [flags[name], readValue(value, flag)];
  flags[name] = Array.isArray(earlier) ? earlier.concat(parsed) : parsed;
  uses.push({ token: value, parameter: flag });
  return isInline ? 0 : 1;
}

function readInlineValue(token: Token, from: number, kind: ArgumentKind): Token {
  if (token.inlineValue !== undefined) return token.inlineValue;
  const text = token.text.slice(from);
  const data = kind === 'value' ? lexArgument(text) : undefined;
  return { text, form: 'bare', ...data, start: token.start + from, end: token.end };
}

function readArguments(
  parts: ClassifiedTokens,
  spec: CliCommandSpec,
  usageLine: string,
  end: number,
): Record<string, unknown> {
  const { positionals, flags } = parts;
  const parsed: Record<string, unknown> = {};
  let used = 0;
  for (const [i, argument] of spec.arguments.entries()) {
    if (isReplacedByFlag(argument.replacedByFlag, flags)) continue;
    if (isChoiceOmitted(argument, spec.arguments[i + 1], positionals[used])) continue;
    const token = positionals[used++];
    if (token !== undefined && isVariadic(argument.kind)) {
      const rest = positionals.slice(used - 1);
      parsed[argument.name] =
        argument.kind === 'nodes' ? readFurtherNodes(positionals, argument) : readVariadic(argument.kind, rest, end);
      for (const item of rest) parts.uses.push({ token: item, parameter: argument });
      used = positionals.length;
    } else if (token !== undefined) {
      parsed[argument.name] = readArgument(token, resolveArgument(argument, flags), spec);
      parts.uses.push({ token, parameter: argument });
      // Check now that a choice such as `remove` has its argument, before the user is asked to confirm the command.
      const needs = argument.choices?.[token.text]?.needs;
      if (needs !== undefined && positionals[used] === undefined)
        throw usageError(`${token.text} needs ${needs}`, end, { usage: usageLine });
    } else if (argument.default !== undefined) parsed[argument.name] = argument.default;
    else if (argument.optional !== true)
      throw usageError(
        `missing argument <${argument.placeholder?.replace('...', '') ?? argument.name}>; usage: ${usageLine}`,
        end,
        {
          usage: usageLine,
        },
      );
  }
  const extra = positionals[used];
  if (extra === undefined) return parsed;
  const typographic = positionals.find((token) => TYPOGRAPHIC_QUOTE.test(textOf(token)));
  if (typographic !== undefined)
    throw usageError(TYPOGRAPHIC_QUOTE_MESSAGE, typographic.start, {
      usage: usageLine,
    });
  for (const { text, start } of positionals) {
    const flag = getSupportedFlags(spec).find(({ name }) => /^[-–—](.+)/.exec(text)?.[1] === name);
    if (flag !== undefined)
      throw usageError('a flag starts with two hyphens', start, { suggestion: `--${flag.name}`, usage: usageLine });
  }
  const surplusNode = extra === positionals.at(-1) ? explainSurplusNode(extra, spec, 'too many arguments') : undefined;
  throw (
    surplusNode ??
    usageError(spec.tooManyArgumentsMessage ?? `too many arguments; usage: ${usageLine}`, extra.start, {
      usage: usageLine,
    })
  );
}

/** True if a number is in the place of an optional choice that a count follows, as in `peek jobs 50`. */
function isChoiceOmitted(argument: ArgumentSpec, next: ArgumentSpec | undefined, token: Token | undefined): boolean {
  return (
    argument.kind === 'choice' &&
    argument.optional === true &&
    next?.kind === 'count' &&
    /^\d+$/.test(token?.text ?? '')
  );
}

function readArgument(token: Token, argument: ArgumentSpec, spec: CliCommandSpec): unknown {
  try {
    return readValue(token, argument);
  } catch (error) {
    const isOptional = canOmit(argument, {}) && !spec.arguments.some(({ kind }) => kind === 'node');
    const surplusNode = isOptional ? explainSurplusNode(token, spec, (error as Error).message) : undefined;
    if (surplusNode !== undefined || argument.adviceIfInvalid === undefined) throw surplusNode ?? error;
    throw usageError(advice`${(error as Error).message}. ${argument.adviceIfInvalid}`, token.start);
  }
}

function readVariadic(kind: ArgumentKind, rest: readonly Token[], end: number): unknown {
  if (kind === 'sides') return readPartitionSides(rest, end);
  if (kind === 'locks') return readLockNames(rest);
  return rest.map((token) =>
    kind === 'receipts' ? readValue(token, { ...RECEIPT_ARGUMENT, kind: 'receipt' }) : textOf(token),
  );
}

const RECEIPT_ARGUMENT = { name: 'receipt', help: '' };

const EFFECTS_BY_SEVERITY: readonly CommandEffect[] = ['none', 'reads', 'changes', 'destroys'];

function getMostSevereEffect(
  spec: CliCommandSpec,
  args: Readonly<Record<string, unknown>>,
  flags: object,
): CommandEffect {
  const effects = spec.arguments.map(({ name, choices, effect = 'none' }) =>
    args[name] === undefined ? 'none' : (choices?.[String(args[name])]?.effect ?? effect),
  );
  for (const { name, effect } of spec.flags) if (effect !== undefined && name in flags) effects.push(effect);
  return effects.reduce(
    (a, b) => (EFFECTS_BY_SEVERITY.indexOf(b) > EFFECTS_BY_SEVERITY.indexOf(a) ? b : a),
    spec.effect,
  );
}

export function tryParseCommand(line: string): ParsedCommand | null {
  try {
    return parseCommand(line);
  } catch {
    return null;
  }
}
