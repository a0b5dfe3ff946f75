/** Tab completion for a partially typed command line. */
import { METRICS } from '../../../protocol/schema/metrics.js';
import {
  type ArgumentSpec,
  type CliCommandSpec,
  countValueTokens,
  type FlagSpec,
  isVariadic,
} from '../../syntax/command-spec.js';
import { formatValue } from '../../syntax/format-value.js';
import { type LexedLine, lex, splitInlineFlag, type Token, textOf } from '../../syntax/lexer.js';
import { LOCK_MODE_HELP } from '../../syntax/locks.js';
import { blankOutClient, CLIENT_FAULT_COMMANDS, findClientPrefix } from './client-prefix.js';
import {
  type CommandName,
  getCommandDefinition,
  getSupportedFlags,
  listCommands,
  resolveCommandName,
} from './command-lookup.js';
import { completePath, type DirectoryLister, type TypedPath } from './complete-path.js';
import { NODE_WORDS, nodeWordsOf } from './node-words.js';
import { blankOutPrefixCommand, blankOutTokens, isPrefixCommand } from './prefix-commands.js';
import { HELP_TOPICS } from './topics.js';

export interface CompletionNames {
  readonly nodes: readonly string[];
  readonly groups: readonly string[];
  readonly heldLocks: readonly string[];
  /** The prompt's named clients, each with the locks that it holds. */
  readonly heldLocksByClient?: ReadonlyMap<string, readonly string[]>;
  readonly activeQueues?: readonly string[];
  readonly recentKeys?: readonly string[];
  readonly recentFiles?: readonly string[];
  readonly pendingReceipts?: readonly string[];
  /** Without it, local paths are not completed. */
  readonly listDirectory?: DirectoryLister;
}

export const NO_COMPLETION_NAMES: CompletionNames = { nodes: [], groups: [], heldLocks: [] };

export interface CompletionCandidate {
  /** Replaces the line from `Completion.from` to the cursor. */
  readonly text: string;
  /** Shown in the list instead of `text`. */
  readonly label?: string;
  readonly help: string;
}

export interface Completion {
  /** UTF-16 index in the line at which the text being completed starts. Never after the cursor. */
  readonly from: number;
  readonly candidates: readonly CompletionCandidate[];
  /** True if there may be further candidates, so that no text must be inserted unasked. */
  readonly isPartial?: true;
}

/** Returns the completions at `cursor`, best first. Inside quotes, only local paths are completed. */
export function complete(typed: string, cursor: number, ownNames: CompletionNames): Completion {
  const client = findClientPrefix(typed.slice(0, cursor))?.name;
  const line = blankOutClient(typed.slice(0, cursor)) + typed.slice(cursor);
  const heldLocks = client === undefined ? ownNames.heldLocks : (ownNames.heldLocksByClient?.get(client) ?? []);
  const names = { ...ownNames, heldLocks };
  const words = completeWord(line, cursor, names);
  if (typed.slice(0, words.from).trim() === '') {
    const prefixes = completeClient(names).map(({ text, help }) => ({ text: `${text}:`, help }));
    return {
      ...words,
      candidates: [...filterByPrefix(typed.slice(words.from, cursor), prefixes), ...words.candidates],
    };
  }
  const path = findTypedPath(line, cursor);
  if (path === null || names.listDirectory === undefined) return words;
  const paths = completePath(path, names.listDirectory);
  const choices = words.from === paths.from ? words.candidates.filter(({ text }) => !text.startsWith('--')) : [];
  return { ...paths, candidates: [...choices, ...paths.candidates] };
}

/** Returns the text before the cursor if the command declares it as a local path, and otherwise null. */
export function findTypedPath(line: string, cursor: number): TypedPath | null {
  const typed = blankOutClient(line.slice(0, cursor));
  // The added character makes sure that a token ends at the cursor: it closes an open quote, or starts a new word.
  for (const added of ['"', "'", 'x']) {
    const lexed = lex(typed + added);
    const tokens = [...lexed.argumentTokens, ...lexed.trailingTokens];
    const last = tokens.at(-1);
    const token = last?.inlineValue ?? last;
    if (last?.end !== cursor + 1 || token?.form !== (added === 'x' ? 'bare' : 'string')) continue;
    if (findParameter(typed + added)?.kind !== 'path') return null;
    if (added !== 'x')
      return { from: token.start, text: textOf(token), isQuoted: true, isClosedLater: line[cursor] === '"' };
    const text = (splitInlineFlag(token.text)?.value ?? token.text).slice(0, -1);
    return { from: cursor - text.length, text, isQuoted: false, isClosedLater: false };
  }
  return null;
}

/** Returns the argument or flag whose value is the last token of `line`. */
function findParameter(line: string): ArgumentSpec | FlagSpec | undefined {
  const lexed = lex(line);
  const name = resolveCommandName(lexed.nameToken?.text ?? '');
  const preceding = [...lexed.argumentTokens, ...lexed.trailingTokens];
  const last = preceding.pop();
  if (name === undefined || last === undefined) return undefined;
  const spec = getCommandDefinition(name);
  const flags = getSupportedFlags(spec);
  const inlineName = last.form === 'bare' ? splitInlineFlag(last.text)?.name : undefined;
  const flag = flags.find(({ name, kind }) =>
    inlineName === undefined ? kind !== 'switch' && preceding.at(-1)?.text === `--${name}` : name === inlineName,
  );
  if (flag !== undefined) return flag;
  if (isPrefixCommand(spec)) {
    const at = preceding.findIndex(({ text }) => spec.flags.some(({ name }) => text === `--${name}`));
    const own = preceding[at];
    const rest = blankOutPrefixCommand(line);
    return findParameter(own === undefined ? rest : blankOutTokens(rest, own, preceding[at + 1]));
  }
  if (last.form === 'bare' && /^[-@]/.test(last.text)) return undefined;
  return spec.arguments[
    countPositionals(
      preceding.filter(({ text }) => text !== '--'),
      flags,
    )
  ];
}

function completeWord(line: string, cursor: number, names: CompletionNames): Completion {
  const typed = line.slice(0, cursor);
  const lexed = lex(typed);
  const tokens = [...lexed.argumentTokens, ...lexed.trailingTokens];
  const last = tokens.at(-1) ?? lexed.nameToken;
  const current = last !== null && last.end === typed.length && last.form === 'bare' ? last : null;
  const from = current?.start ?? typed.length;
  const prefix = current?.text ?? '';
  if (lexed.nameToken === null || current === lexed.nameToken)
    return { from, candidates: filterByPrefix(prefix, completeCommandName(prefix !== '')) };
  const name = resolveCommandName(lexed.nameToken.text);
  if (name !== undefined && isPrefixCommand(getCommandDefinition(name)))
    return completeWord(blankOutPrefixCommand(line), cursor, names);
  if (name === undefined || isInsideLiteral(lexed, typed)) return { from, candidates: [] };
  const preceding = current === null ? tokens : tokens.slice(0, -1);
  return {
    from,
    candidates: filterByPrefix(prefix, findCandidates(lexed, name, preceding, prefix, names)),
  };
}

/** True if the input ends inside a quoted string or brackets, or directly after their closing character. */
function isInsideLiteral(lexed: LexedLine, typed: string): boolean {
  const last = [...lexed.argumentTokens, ...lexed.trailingTokens].at(-1);
  if (last !== undefined && last.form !== 'bare' && last.end === typed.length) return true;
  if (lexed.error === null) return false;
  return lexed.state === 'closed' || /["{[]/.test(typed.slice(last?.end ?? lexed.nameToken?.end ?? 0));
}

function findCandidates(
  lexed: LexedLine,
  command: CommandName,
  preceding: readonly Token[],
  prefix: string,
  names: CompletionNames,
): readonly CompletionCandidate[] {
  const spec = getCommandDefinition(command);
  const inCall = lexed.isCall && lexed.state !== 'closed';
  if (inCall) {
    const expectsArgument = lexed.state === 'item' || prefix !== '';
    return expectsArgument ? completePositional(command, preceding.length, preceding, names) : [];
  }
  if (preceding.some((token) => token.form === 'bare' && token.text === '--')) return [];
  const usedFlags = preceding
    .filter((token) => token.form === 'bare' && token.text.startsWith('--'))
    .map((token) => token.text);
  const flags = getSupportedFlags(spec).filter(({ name }) => name !== 'yes' || isDestructive(spec, preceding));
  const pendingFlag = flags.find((flag) => preceding.at(-1)?.text === `--${flag.name}` && flag.kind !== 'switch');
  if (pendingFlag !== undefined) return completeArgument(pendingFlag, names);
  if (flags.some((flag) => preceding.at(-2)?.text === `--${flag.name}` && countValueTokens(flag.kind) === 2)) return [];
  if (prefix.startsWith('@'))
    return completeNode(names, 'send the command to this node').map((node) => ({ ...node, text: `@${node.text}` }));
  const unusedFlags = flags.filter((flag) => !usedFlags.includes(`--${flag.name}`)).map(toFlagCandidate);
  if (prefix.startsWith('-')) return unusedFlags;
  const position = countPositionals(preceding, flags);
  const argument = lexed.isCall ? undefined : spec.arguments[position];
  const argumentCandidates = lexed.isCall ? [] : completePositional(command, position, preceding, names);
  const canEnd =
    prefix === '' && argumentCandidates.length === 0 && (argument === undefined || argument.optional === true);
  return canEnd
    ? unusedFlags.filter((item) => spec.flags.some((flag) => item.text === `--${flag.name}`))
    : argumentCandidates;
}

function isDestructive(spec: CliCommandSpec, preceding: readonly Token[]): boolean {
  const chosenEffects = spec.arguments.flatMap(({ choices }) => preceding.map(({ text }) => choices?.[text]?.effect));
  return [spec.effect, ...chosenEffects].includes('destroys');
}

function countPositionals(preceding: readonly Token[], flags: readonly FlagSpec[]): number {
  let count = 0;
  for (let i = 0; i < preceding.length; i++) {
    const token = preceding[i];
    const flag = token?.form === 'bare' ? flags.find((item) => token.text === `--${item.name}`) : undefined;
    if (flag !== undefined) i += countValueTokens(flag.kind);
    else if (splitInlineFlag(token?.text ?? '') === undefined) count++;
  }
  return count;
}

/** Returns candidates for the argument at `position`. A variadic argument repeats, without duplicate values. */
function completePositional(
  command: CommandName,
  position: number,
  preceding: readonly Token[],
  names: CompletionNames,
): readonly CompletionCandidate[] {
  const spec = getCommandDefinition(command);
  const last = spec.arguments.at(-1);
  const clients = CLIENT_FAULT_COMMANDS.includes(command) ? completeClient(names) : [];
  if (last === undefined || !isVariadic(last.kind) || position < spec.arguments.length - 1)
    return [...completeArgument(spec.arguments[position], names, command), ...clients];
  return [...completeArgument(last, names), ...clients].filter(
    ({ text }) => !preceding.some((token) => token.text === text),
  );
}

function completeArgument(
  argument: ArgumentSpec | FlagSpec | undefined,
  names: CompletionNames,
  command?: CommandName,
): readonly CompletionCandidate[] {
  if (argument === undefined) return [];
  const choices = Object.entries(argument.choices ?? {}).map(([text, choice]) => ({ text, help: choice.help }));
  const keywords = ('keywords' in argument ? (argument.keywords ?? []) : []).map((text) => ({ text, help: '' }));
  return [...choices, ...completeByKind(argument.kind, names, command), ...keywords];
}

function completeByKind(
  kind: ArgumentSpec['kind'],
  names: CompletionNames,
  command?: CommandName,
): readonly CompletionCandidate[] {
  switch (kind) {
    case 'word':
      return [
        ...completeCommandName(false),
        ...HELP_TOPICS.map(({ name, title }) => ({ text: name, help: `topic: ${title}` })),
        { text: 'all', help: 'list all commands' },
      ];
    case 'node':
      return completeNode(names, 'a node', command);
    case 'nodes':
      return completeNode(names);
    case 'group':
      return names.groups.map((text) => ({ text, help: 'a Raft group' }));
    case 'lock':
      return keepNamesNeedingNoQuotes(names.heldLocks).map((text) => ({
        text,
        help: 'a lock that this session holds',
      }));
    case 'mode':
    case 'modes':
      return Object.entries(LOCK_MODE_HELP).map(([text, help]) => ({ text, help }));
    case 'queue':
    case 'message':
      return [
        ...keepNamesNeedingNoQuotes(names.activeQueues)
          .filter((text) => text !== 'default')
          .map((text) => ({ text, help: 'a queue' })),
        { text: 'default', help: 'the queue that enqueue and dequeue use' },
      ];
    case 'key':
      return keepNamesNeedingNoQuotes(names.recentKeys).map((text) => ({ text, help: 'a key' }));
    case 'file':
      return keepNamesNeedingNoQuotes(names.recentFiles).map((text) => ({ text, help: 'a file' }));
    case 'receipt':
    case 'receipts':
      return (names.pendingReceipts ?? []).map((text) => ({
        text,
        help: 'the receipt of a message that you consumed',
      }));
    case 'metric':
      return Object.entries(METRICS).map(([text, { help }]) => ({ text, help }));
    case 'sides':
      return [...completeNode(names), { text: '|', help: 'separates the two sides of the partition' }];
    case 'percent':
      return ['1%', '10%', '30%'].map((text) => ({ text, help: 'a percentage' }));
    case 'lifetime':
      return [...completeByKind('span', names, command), { text: 'never', help: 'no time limit' }];
    case 'duration':
    case 'span':
    case 'wait':
      return ['200ms', '5s', '2m', '1h', '7d'].map((text) => ({ text, help: 'a duration' }));
    default:
      return [];
  }
}

function completeNode({ nodes }: CompletionNames, help = 'a node', command?: CommandName): CompletionCandidate[] {
  const words = nodeWordsOf(command).filter((word) => !nodes.includes(word));
  return [...nodes.map((text) => ({ text, help })), ...words.map((text) => ({ text, help: NODE_WORDS[text] }))];
}

function completeClient({ heldLocksByClient }: CompletionNames): CompletionCandidate[] {
  return [...(heldLocksByClient?.keys() ?? [])].map((text) => ({ text, help: 'a client of this prompt' }));
}

/** Keeps only names that need no quotes, because completion cannot insert an opening quote. */
function keepNamesNeedingNoQuotes(names: readonly string[] = []): readonly string[] {
  return names.filter((text) => formatValue(text) === text);
}

function completeCommandName(includeAliases: boolean): CompletionCandidate[] {
  return listCommands().flatMap(([name, spec]) => [
    { text: name, help: spec.help },
    ...(includeAliases ? (spec.aliases ?? []) : []).map((text) => ({ text, help: `${spec.help} (alias of ${name})` })),
  ]);
}

function toFlagCandidate(flag: FlagSpec): CompletionCandidate {
  return { text: `--${flag.name}`, help: flag.help };
}

function filterByPrefix(prefix: string, candidates: readonly CompletionCandidate[]): CompletionCandidate[] {
  return candidates.filter((item) => item.text.startsWith(prefix));
}
