/**
 * A line into tokens, in both its forms: `word a b --flag v @n2` and `word(a, b) --flag v @n2`. Never throws: a line that breaks
 * off or goes wrong gives the tokens up to there and its problem, which is what completion needs.
 */
import { ConcordError } from '../../protocol/errors.js';
import { readJson, readString } from './json.js';
import { usageError } from './usage.js';

/** One token. */
export interface Token {
  /** The characters as typed. */
  readonly text: string;
  readonly start: number;
  readonly end: number;
  /** `bare` text, a quoted `string`, or `brackets`: an object or array. */
  readonly form: 'bare' | 'string' | 'brackets';
  /** What a string or brackets hold. */
  readonly value?: unknown;
}

/** A line as far as it could be read. */
export interface LexedLine {
  /** The first token, or null on an empty line. */
  readonly nameToken: Token | null;
  /** True for `word(...)`. */
  readonly isCall: boolean;
  /** What stands inside the parentheses; in the plain form everything after the word. */
  readonly argumentTokens: readonly Token[];
  /** What stands after the parentheses. */
  readonly trailingTokens: readonly Token[];
  /** Where in a call the line stands: `closed` after its parenthesis; always `closed` in the plain form. */
  readonly state: 'closed' | 'item' | 'comma';
  /** What is wrong, or null. */
  readonly error: ConcordError | null;
}

/** True for a line that asks for nothing: empty, or a comment, which starts with `#`. */
export function isBlankLine(line: string): boolean {
  return /^\s*(?:#|$)/.test(line);
}

/** Reads a line into tokens. */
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

/** A `Lexed` while it is being filled. */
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

function scanLine(line: string, result: MutableLexedLine): void {
  let at = skipSpace(line, 0);
  if (at === line.length) return;
  result.nameToken = readBareToken(COMMAND_NAME, line, at);
  if (result.nameToken === null) throw usageError('expected a command name', at);
  at = result.nameToken.end;
  if (line[at] === '(') {
    result.isCall = true;
    at = scanCallArguments(line, at, result);
    if (at < line.length && !/\s/.test(line[at] ?? ''))
      throw usageError('expected a space after the closing parenthesis', at);
  }
  const rest = result.isCall ? result.trailingTokens : result.argumentTokens;
  for (at = skipSpace(line, at); at < line.length; at = skipSpace(line, at)) {
    const token = readToken(line, at, PLAIN_TOKEN);
    if (token === null) throw usageError('expected a value', at);
    rest.push(token);
    at = token.end;
  }
}

/** Reads from the opening parenthesis and returns the position after the closing one. */
function scanCallArguments(line: string, open: number, result: MutableLexedLine): number {
  result.state = 'item';
  let at = skipSpace(line, open + 1);
  if (line[at] === ')') {
    result.state = 'closed';
    return at + 1;
  }
  for (;;) {
    if (at >= line.length) throw usageError('missing closing parenthesis', open);
    const token = readToken(line, at, CALL_TOKEN);
    if (token === null) throw usageError('expected a value', at);
    result.argumentTokens.push(token);
    result.state = 'comma';
    at = skipSpace(line, token.end);
    if (at >= line.length) throw usageError('missing closing parenthesis', open);
    if (line[at] === ')') {
      result.state = 'closed';
      return at + 1;
    }
    if (line[at] !== ',')
      throw usageError('expected "," or ")"; quote a string that contains spaces or parentheses', at);
    result.state = 'item';
    at = skipSpace(line, at + 1);
  }
}

/** The token at `at`; null when there is none. */
function readToken(line: string, at: number, pattern: RegExp): Token | null {
  const first = line[at];
  if (first !== '"' && first !== '{' && first !== '[') return readBareToken(pattern, line, at);
  const { value, end } = first === '"' ? readString(line, at) : readJson(line, at);
  if (readBareToken(pattern, line, end) !== null)
    throw usageError('expected a space after the closing quote or bracket', end);
  return { text: line.slice(at, end), start: at, end, form: first === '"' ? 'string' : 'brackets', value };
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
