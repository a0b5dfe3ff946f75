/**
 * Splits a command line into tokens, in plain syntax (`cmd a b --flag v @n2`) or call syntax (`cmd(a, b) --flag v`).
 * Never throws: an incomplete or invalid line yields the tokens so far and the error, as completion requires.
 */
import { ConcordError } from '../../protocol/errors.js';
import { readJson } from './json.js';
import { unclosedError, usageError } from './usage-error.js';

export interface Token {
  /** The characters as typed, including any quotes or brackets. */
  readonly text: string;
  readonly start: number;
  readonly end: number;
  /** `bare` is unquoted text, `string` is quoted text, and `brackets` is an object or array. */
  readonly form: 'bare' | 'string' | 'brackets';
  readonly value?: unknown;
  /** Why the token is no data value: its JSON would lose data, or it is a name with a tag, such as `{shop}orders`. */
  readonly valueError?: ConcordError;
  /** The quoted value of a flag such as `--note="a b"`. */
  readonly inlineValue?: Token;
}

export interface LexedLine {
  readonly nameToken: Token | null;
  /** True for call syntax, as in `command(a, b)` or `command (a, b)`. */
  readonly isCall: boolean;
  /** The tokens inside the parentheses or, in plain syntax, all tokens after the command name. */
  readonly argumentTokens: readonly Token[];
  readonly trailingTokens: readonly Token[];
  /** In call syntax, whether an argument or a comma comes next; `closed` after the `)` and in plain syntax. */
  readonly state: 'closed' | 'item' | 'comma';
  readonly error: ConcordError | null;
}

export function isBlankLine(line: string): boolean {
  return /^\s*(?:#|$)/.test(line);
}

export function lex(line: string): LexedLine {
  const result: MutableLexedLine = {
    nameToken: null,
    isCall: false,
    argumentTokens: [],
    trailingTokens: [],
    state: 'closed',
    error: null,
  };
  try {
    scanLine(line, result);
  } catch (error) {
    if (!(error instanceof ConcordError)) throw error;
    result.error = error;
  }
  return result;
}

/** Returns the `nameToken` of `lex(line)` without reading the arguments, which can be a megabyte of JSON. */
export function lexName(line: string): Token | null {
  return readBareToken(COMMAND_NAME, line, skipSpace(line, 0));
}

/** Returns the text of a token without its quotes. */
export function textOf({ form, text, value }: Token): string {
  return form === 'string' ? String(value) : text;
}

/** Returns the token that `text` is as an argument, or undefined if it is not exactly one valid token. */
export function lexArgument(text: string): Token | undefined {
  const { argumentTokens, error } = lex(`- ${text}`);
  const [token] = argumentTokens;
  if (error !== null || token?.text !== text) return undefined;
  // JSON that would lose data stays JSON, so that it is refused instead of stored as a string.
  return token.valueError === undefined || token.form === 'brackets' ? token : undefined;
}

/** Like `lexArgument`, for text from a shell, in which only JSON's own quotes and escapes have a meaning. */
export function lexVerbatim(text: string): Token | undefined {
  const token = lexArgument(text);
  if (token === undefined || token.form === 'bare') return token;
  return text.replace(/"(?:[^"\\\t]|\\.)*"/g, '').search(/["']/) === -1 ? token : undefined;
}

/** Splits `--name=value`. */
export function splitInlineFlag(text: string): { readonly name: string; readonly value: string } | undefined {
  const [prefix, name] = INLINE_FLAG.exec(text) ?? [];
  return prefix === undefined || name === undefined ? undefined : { name, value: text.slice(prefix.length) };
}

/** Returns what is still open at the end of a line that has no other error. A parenthesis counts as a bracket. */
export function findUnclosed(line: string): 'quote' | 'bracket' | null {
  const unclosed = lex(line).error?.details['unclosed'];
  if (unclosed === undefined) return null;
  return unclosed === 'quote' ? 'quote' : 'bracket';
}

interface MutableLexedLine {
  nameToken: Token | null;
  isCall: boolean;
  argumentTokens: Token[];
  trailingTokens: Token[];
  state: LexedLine['state'];
  error: ConcordError | null;
}

const SPACE = /\s*/y;
const COMMAND_NAME = /[^\s(]+/y;
const PLAIN_TOKEN = /\S+/y;
const CALL_TOKEN = /[^\s,()]+/y;
const LEADING_TAG = /^\{[^{}"]+\}/;
const INLINE_FLAG = /^--([a-z][a-z-]*)=/;
/** A word such as '90s, unless a later quote could close it, or a tab shows that a string is being pasted. */
const LEADING_APOSTROPHE = /'[\p{L}\p{N}][^'\t]*$/uy;

function scanLine(line: string, result: MutableLexedLine): void {
  let at = skipSpace(line, 0);
  if (at === line.length) return;
  result.nameToken = readBareToken(COMMAND_NAME, line, at);
  if (result.nameToken === null) throw usageError('expected a command name', at);
  at = skipSpace(line, result.nameToken.end);
  if (line[at] === '(') {
    result.isCall = true;
    at = scanCallArguments(line, at, result);
    if (at < line.length && !/\s/.test(line[at] ?? '')) throw missingSpaceError('parenthesis', line, at);
  }
  const rest = result.isCall ? result.trailingTokens : result.argumentTokens;
  for (at = skipSpace(line, at); at < line.length; at = skipSpace(line, at)) {
    const token = readToken(line, at, PLAIN_TOKEN);
    if (token === null) throw usageError('expected a value', at);
    rest.push(token);
    at = token.end;
  }
}

/** Reads the argument list that opens at `open`, and returns the position after its closing parenthesis. */
function scanCallArguments(line: string, open: number, result: MutableLexedLine): number {
  result.state = 'item';
  let at = skipSpace(line, open + 1);
  if (line[at] === ')') {
    result.state = 'closed';
    return at + 1;
  }
  for (;;) {
    if (at >= line.length) throw unclosedError('parenthesis', open);
    const token = readToken(line, at, CALL_TOKEN);
    if (token === null) throw usageError('expected a value', at);
    result.argumentTokens.push(token);
    result.state = 'comma';
    at = skipSpace(line, token.end);
    if (at >= line.length) throw unclosedError('parenthesis', open);
    if (line[at] === ')') {
      result.state = 'closed';
      return at + 1;
    }
    rejectComment(line, at);
    if (line[at] !== ',')
      throw usageError('expected "," or ")"; quote a string that contains spaces or parentheses', at);
    result.state = 'item';
    at = skipSpace(line, at + 1);
  }
}

function readToken(line: string, at: number, pattern: RegExp): Token | null {
  rejectComment(line, at);
  const first = line[at];
  if (!startsString(line, at) && first !== '{' && first !== '[') return readWordOrFlag(line, at, pattern);
  try {
    return readDelimitedToken(line, at, pattern);
  } catch (error) {
    const name = readBareToken(pattern, line, at);
    if (!(error instanceof ConcordError) || name === null || !LEADING_TAG.test(name.text)) throw error;
    return { ...name, valueError: error };
  }
}

/** Either reading could silently change a command: `acquire a #nightly` has a comment, and `keys #ops*` a name. */
function rejectComment(line: string, at: number): void {
  if (line[at] === '#')
    throw usageError('a comment must be on a line of its own: move it, or quote an argument that starts with #', at);
}

function startsString(line: string, at: number): boolean {
  LEADING_APOSTROPHE.lastIndex = at;
  return line[at] === '"' || (line[at] === "'" && !LEADING_APOSTROPHE.test(line));
}

function readWordOrFlag(line: string, at: number, pattern: RegExp): Token | null {
  const word = readBareToken(pattern, line, at);
  const prefix = word === null ? undefined : INLINE_FLAG.exec(word.text)?.[0];
  if (prefix === undefined || !startsString(line, at + prefix.length)) return word;
  const inlineValue = readDelimitedToken(line, at + prefix.length, pattern);
  return { text: line.slice(at, inlineValue.end), start: at, end: inlineValue.end, form: 'bare', inlineValue };
}

function readDelimitedToken(line: string, at: number, pattern: RegExp): Token {
  const { value, end, valueError } = readJson(line, at);
  if (readBareToken(pattern, line, end) !== null) throw missingSpaceError('quote or bracket', line, end);
  const form = typeof value === 'string' ? 'string' : 'brackets';
  return { text: line.slice(at, end), start: at, end, form, value, ...(valueError && { valueError }) };
}

function missingSpaceError(closer: string, line: string, at: number): ConcordError {
  if (line[at] === ';') return usageError('unexpected semicolon: write one command per line, without one', at);
  if (line[at] === ',') return usageError('unexpected comma: outside parentheses, separate arguments with spaces', at);
  const advice = line[at - 1] === "'" ? '; put double quotes around a string that contains an apostrophe' : '';
  return usageError(`expected a space after the closing ${closer}${advice}`, at);
}

function readBareToken(pattern: RegExp, line: string, at: number): Token | null {
  pattern.lastIndex = at;
  const text = pattern.exec(line)?.[0];
  return text === undefined ? null : { text, start: at, end: at + text.length, form: 'bare' };
}

function skipSpace(line: string, at: number): number {
  SPACE.lastIndex = at;
  return at + (SPACE.exec(line)?.[0].length ?? 0);
}
