/**
 * Parses JSON values on a command line. Object keys need no quotes, and a string can have single quotes and contain
 * tabs. Invalid input throws a USAGE error.
 */
import type { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { isLossless, parseJsonNumber } from './number.js';
import { quoteTruncated, unclosedError, usageError } from './usage-error.js';

export interface JsonReadResult {
  readonly value: unknown;
  readonly end: number;
  /** Set if the JSON is well-formed but would lose data: an object has a key twice, or a number would change. */
  readonly valueError?: ConcordError | undefined;
}

export const TYPOGRAPHIC_QUOTE_MESSAGE = 'typographic quotes do not delimit a string: use straight quotes (")';

/** An opening quote at the start or a closing quote at the end. A final ’ alone is an apostrophe. */
export const TYPOGRAPHIC_QUOTE = /^[“”„‘’‚«»‹「＂＇]|^[^“„«]*[”»]$/;

const SPACE = /\s*/y;
const BARE_TOKEN = /[^\s"',:{}[\]]+/y;
/** A string without a backslash or control character. With the flag `u`, a long string would overflow the stack. */
const PLAIN_STRING = /"[ !#-[\]-\uffff]*"/y;
const LITERALS = new Map<string, unknown>([
  ['null', null],
  ['true', true],
  ['false', false],
]);

export function readJson(line: string, at: number, depth = 0): JsonReadResult {
  switch (line[at]) {
    case '"':
    case "'":
      return readString(line, at);
    case '{':
      return readObject(line, at, incrementDepth(depth, at));
    case '[':
      return readArray(line, at, incrementDepth(depth, at));
    default:
      return readScalar(line, at);
  }
}

/** Parses a text that consists of one value, with any white space around it. */
export function parseJson(text: string): unknown {
  const { value, end, valueError } = readJson(text, skipSpace(text, 0));
  if (valueError !== undefined) throw valueError;
  const rest = skipSpace(text, end);
  if (rest < text.length) throw usageError('unexpected text after the value', rest);
  return value;
}

function readString(line: string, at: number): JsonReadResult {
  let end = skip(PLAIN_STRING, line, at);
  if (end > at) return { value: line.slice(at + 1, end - 1), end };
  end++;
  while (line[end] !== line[at]) {
    if (end >= line.length) throw unclosedError('quote', at);
    end += line[end] === '\\' ? 2 : 1;
  }
  end++;
  try {
    return { value: JSON.parse(toJsonString(line.slice(at, end))), end };
  } catch {
    throw usageError('this string contains a character or escape sequence that is not valid in JSON', at);
  }
}

const JSON_SPELLINGS: Readonly<Record<string, string>> = { '\t': '\\t', '"': '\\"', "\\'": "'" };

function toJsonString(quoted: string): string {
  if (quoted.startsWith('"') && !quoted.includes('\t')) return quoted;
  return `"${quoted.slice(1, -1).replace(/\\.|["\t]/g, (text) => JSON_SPELLINGS[text] ?? text)}"`;
}

/** Returns the value of `null`, `true` or `false`, or undefined for any other text. */
export function readLiteral(text: string): unknown {
  return LITERALS.get(text);
}

function readObject(line: string, at: number, depth: number): JsonReadResult {
  const value: Record<string, unknown> = {};
  let valueError: ConcordError | undefined;
  const end = readItems(line, at, '}', (start) => {
    const key = readKey(line, start);
    const colon = skipSpace(line, key.end);
    if (line[colon] !== ':') throw unexpectedCharError(line, colon, at, '":"');
    const element = readJson(line, skipSpace(line, colon + 1), depth);
    if (Object.hasOwn(value, key.name))
      valueError ??= usageError(`this object has the key ${quoteTruncated(key.name)} twice: remove one`, start);
    valueError ??= element.valueError;
    value[key.name] = element.value;
    return element.end;
  });
  return { value, end, valueError };
}

function readArray(line: string, at: number, depth: number): JsonReadResult {
  const value: unknown[] = [];
  let valueError: ConcordError | undefined;
  const end = readItems(line, at, ']', (start) => {
    const element = readJson(line, start, depth);
    valueError ??= element.valueError;
    value.push(element.value);
    return element.end;
  });
  return { value, end, valueError };
}

/** Reads comma-separated items and returns the position after `close`. `readItem` returns an item's end position. */
function readItems(line: string, open: number, close: string, readItem: (start: number) => number): number {
  let at = skipSpace(line, open + 1);
  if (line[at] === close) return at + 1;
  for (;;) {
    at = skipSpace(line, readItem(at));
    if (line[at] === close) return at + 1;
    if (line[at] !== ',') throw unexpectedCharError(line, at, open, `"," or "${close}"`);
    at = skipSpace(line, at + 1);
  }
}

function readKey(line: string, at: number): { name: string; end: number } {
  let name: string;
  let end: number;
  if (line[at] === '"' || line[at] === "'") {
    const quoted = readString(line, at);
    name = String(quoted.value);
    end = quoted.end;
  } else {
    name = matchAt(BARE_TOKEN, line, at);
    end = at + name.length;
    if (name === '') throw at >= line.length ? unclosedError('bracket', at) : usageError('expected an object key', at);
    if (TYPOGRAPHIC_QUOTE.test(name) || name.startsWith('`')) throw usageError(TYPOGRAPHIC_QUOTE_MESSAGE, at);
  }
  if (name === '__proto__') throw usageError('__proto__ is not allowed as an object key', at);
  return { name, end };
}

function readScalar(line: string, at: number): JsonReadResult {
  const text = matchAt(BARE_TOKEN, line, at);
  const end = at + text.length;
  const number = parseJsonNumber(text);
  if (number !== undefined) return { value: number, end, valueError: findNumberError(text, number, at) };
  const value = readLiteral(text);
  if (value !== undefined) return { value, end };
  if (text === '') throw at >= line.length ? unclosedError('bracket', at) : usageError('expected a value', at);
  if (TYPOGRAPHIC_QUOTE.test(text)) throw usageError(TYPOGRAPHIC_QUOTE_MESSAGE, at);
  throw usageError(`a string inside brackets must be quoted: write ${quoteTruncated(text)} with its quotes`, at);
}

/** Returns an error if the number overflows or underflows, or is an integer that would be rounded */
function findNumberError(text: string, number: number, at: number): ConcordError | undefined {
  if (!Number.isFinite(number)) return usageError('this number is too large: quote it to store it as a string', at);
  if (number === 0 && !isLossless(text, number))
    return usageError('this number is too small, and would become 0: quote it to store it as a string', at);
  // Fractions may be rounded, because applications often print more digits than are significant.
  if (Number.isInteger(number) && !Number.isSafeInteger(number) && !isLossless(text, number))
    return usageError(`${quoteTruncated(text)} would be rounded to ${number}: quote it to store it as a string`, at);
  return undefined;
}

function unexpectedCharError(line: string, at: number, open: number, expected: string): Error {
  if (at >= line.length) return unclosedError('bracket', open);
  return usageError(`expected ${expected}`, at);
}

function incrementDepth(depth: number, at: number): number {
  if (depth === LIMITS.depth_max)
    throw usageError(`brackets are nested too deeply (maximum: ${LIMITS.depth_max} levels)`, at);
  return depth + 1;
}

function skipSpace(line: string, at: number): number {
  return skip(SPACE, line, at);
}

function matchAt(pattern: RegExp, line: string, at: number): string {
  return line.slice(at, skip(pattern, line, at));
}

/** Returns the end of the sticky pattern's match, or `at` if there is none. Unlike `exec`, it allocates nothing. */
function skip(pattern: RegExp, line: string, at: number): number {
  pattern.lastIndex = at;
  return pattern.test(line) ? pattern.lastIndex : at;
}
