/** Converts tokens to argument and flag values, according to their kind. An invalid token throws a USAGE error. */

import { parseQuantity } from '../../protocol/config/quantity.js';
import { LIMITS } from '../../protocol/limits.js';
import { isAddress } from '../../protocol/platform/address.js';
import { FENCE_RULE, type Fence, parseFence } from '../../protocol/schema/fence.js';
import { findPathProblem } from '../../protocol/schema/file-path.js';
import { type DeliveryReceipt, parseReceipt } from '../../protocol/schema/receipt.js';
import { LOCK_SERVICE } from '../../protocol/schema/services/locks.js';
import { PRIORITY } from '../../protocol/schema/services/queues/queue-model.js';
import { findClosestName } from '../../protocol/util/closest-name.js';
import { expandHome } from '../platform/home-directory.js';
import type { ArgumentKinds, ArgumentSpec, FlagSpec, MessageArgument } from './command-spec.js';
import { readLiteral } from './json.js';
import { type Token, textOf } from './lexer.js';
import {
  DURATION_MS_MAX,
  formatWholeDays,
  LISTED_ROWS_MAX,
  LONG_DURATION_MS_MAX,
  SEMAPHORE_PERMITS_MAX,
  WAIT_MS_MAX,
} from './limits.js';
import { readLockMode, readLockModes, readLockNames } from './locks.js';
import { spellString } from './misread-arguments.js';
import { NAME_PATTERN, NAME_RULE_TEXT } from './names.js';
import { parseBareNumber, parseJsonNumber } from './number.js';
import { readPartitionSides } from './partition-sides.js';
import { quoteTruncated, usageError } from './usage-error.js';

/** The lifetime of something that does not expire. */
export const NEVER = 'never';

export function readValue(token: Token, parameter: ArgumentSpec | FlagSpec): unknown {
  if (keywordsOf(parameter).includes(token.text)) return token.text;
  switch (parameter.kind) {
    case 'value':
      return readDataValue(token);
    case 'word':
      return readText(token, parameter.name);
    case 'path':
      return expandHome(readText(token, parameter.name));
    case 'file':
      return readFilePath(token, parameter);
    case 'folder':
      return readFolderPath(token, parameter.name);
    case 'node':
      return requireMaxLength(readText(token, parameter.name), LIMITS.id_length_max, token);
    case 'nodes':
      return [readValue(token, { ...parameter, kind: 'node' })];
    case 'newcomer':
      return readNewNode(token, parameter.name);
    case 'group':
    case 'queue':
    case 'key':
    case 'metric':
    case 'lock':
    case 'semaphore':
    case 'glob':
      return requireMaxLength(readText(token, parameter.name), LIMITS.name_length_max, token);
    case 'globs':
      return [readValue(token, { ...parameter, kind: 'glob' })];
    case 'locks':
      return readLockNames([token]);
    case 'receipt':
      return readReceipt(token);
    case 'receipts':
      return [readReceipt(token)];
    case 'pairs':
      return [readPair(token, parameter.name)];
    case 'texts':
      return [textOf(token)];
    case 'message':
      throw usageError(`${parameter.name} must be a queue followed by a value`, token.start);
    case 'command':
      throw usageError(`${parameter.name} must be the rest of the command line`, token.start);
    case 'priority':
      return readInteger(token, parameter, PRIORITY.lowest, PRIORITY.highest);
    case 'mode':
      return readLockMode(token);
    case 'modes':
      return readLockModes(token);
    case 'fence':
      return readFenceToken(token, parameter.name);
    case 'text':
      if ('allowsEmpty' in parameter && token.form === 'string' && token.value === '') return '';
      return requireMaxLength(readText(token, parameter.name), LOCK_SERVICE.limits.note_length_max.value, token);
    case 'count':
      return readInteger(
        token,
        parameter,
        1,
        'max' in parameter ? (parameter.max ?? LISTED_ROWS_MAX) : LISTED_ROWS_MAX,
      );
    case 'permits':
      return readInteger(token, parameter, 0, SEMAPHORE_PERMITS_MAX);
    case 'version':
      return readInteger(token, parameter, 0, Number.MAX_SAFE_INTEGER);
    case 'integer':
      return readInteger(token, parameter, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
    case 'durability':
      return readChoice(token, DURABILITIES);
    case 'index':
    case 'token':
    case 'session':
      return readInteger(token, parameter, 1, Number.MAX_SAFE_INTEGER);
    case 'duration':
      return readDuration(token, parameter, DURATION_MS_MAX);
    case 'span':
      return readDuration(token, parameter, LONG_DURATION_MS_MAX);
    case 'lifetime':
      return readLifetime(token, parameter);
    case 'time':
      return readTime(token, parameter.name);
    case 'wait':
      return readDuration(token, parameter, WAIT_MS_MAX);
    case 'percent':
      return readPercent(token, parameter.name);
    case 'sides':
      return readPartitionSides([token], token.end);
    case 'choice':
      return readChoice(token, parameter.choices ?? {});
    case 'switch':
      return true satisfies ArgumentKinds['switch'];
  }
}

function readPair(token: Token, name: string): ArgumentKinds['pairs'][number] {
  const text = readText(token, name);
  const separator = text.indexOf('=');
  if (separator > 0) return [text.slice(0, separator), text.slice(separator + 1)];
  throw usageError(`${name} must have the form name=value, got ${quoteTruncated(text)}`, token.start);
}

function readReceipt(token: Token): DeliveryReceipt {
  const receipt = parseReceipt(token.form === 'brackets' ? '' : textOf(token));
  if (receipt !== undefined) return receipt;
  throw usageError(
    `expected a receipt from \`consume\`, such as s7.jobs.1042.1, got ${quoteTruncated(token.text)}`,
    token.start,
  );
}

export function readMessage(queue: Token, body: Token): MessageArgument {
  return {
    queue: requireMaxLength(readText(queue, 'queue'), LIMITS.name_length_max, queue),
    body: readDataValue(body),
  };
}

const DURABILITIES: Readonly<Record<ArgumentKinds['durability'], null>> = { memory: null, quorum: null };

function readDataValue(token: Token): unknown {
  if (token.valueError !== undefined) throw token.valueError;
  if (token.form !== 'bare') return token.value;
  const { text, start } = token;
  if (text.startsWith('hex:')) return readHex(text.slice(4), start);
  const problem = describeAmbiguousNumber(text);
  if (problem !== undefined) throw usageError(problem, start);
  const number = parseBareNumber(text);
  if (number !== undefined) return number;
  const literal = readLiteral(text);
  return literal === undefined ? text : literal;
}

/** An unquoted value must read back as it was typed. Returns the problem of one such as `3.10`, which would not. */
export function describeAmbiguousNumber(text: string): string | undefined {
  const number = parseBareNumber(text);
  if (number === undefined || String(number) === text) return undefined;
  return `${text} would be read back as ${number}: write ${number} for the number, or ${spellString(text)} for the string`;
}

function readHex(digits: string, start: number): Buffer {
  if (!/^(?:[0-9a-fA-F]{2})*$/.test(digits))
    throw usageError('hex: must be followed by pairs of hexadecimal digits, as in hex:00ff', start);
  return Buffer.from(digits, 'hex');
}

function readText(token: Token, name: string): string {
  if (token.form === 'brackets')
    throw usageError(`${name} must be a string: quote it if it starts with a bracket`, token.start);
  const text = textOf(token);
  if (text === '') throw usageError(`${name} must not be empty`, token.start);
  return text;
}

function requireMaxLength(text: string, max: number, token: Token): string {
  if (text.length > max) throw usageError(`this argument is too long (maximum: ${max} characters)`, token.start);
  return text;
}

function readFilePath(token: Token, { name, isFolderWith }: ArgumentSpec): string {
  const path = readText(token, name);
  const problem = findPathProblem(path);
  if (problem === undefined) return path;
  const remedy =
    isFolderWith !== undefined && path.endsWith('/') ? `; name the file, or for a folder add --${isFolderWith}` : '';
  throw usageError(`${quoteTruncated(path)} ${problem}${remedy}`, token.start);
}

function readFolderPath(token: Token, name: string): string {
  const text = readText(token, name);
  const path = text.replace(/(?<!\/)\/+$/, '');
  const problem = path === '' ? undefined : findPathProblem(path);
  if (problem !== undefined) throw usageError(`${quoteTruncated(text)} ${problem}`, token.start);
  return path;
}

function readNewNode(token: Token, name: string): string {
  const text = readText(token, name);
  if (NAME_PATTERN.test(text) || isAddress(text)) return text;
  throw usageError(`expected a host:port address or a node ID (${NAME_RULE_TEXT})`, token.start);
}

function readFenceToken(token: Token, name: string): Fence {
  const fence = parseFence(readText(token, name));
  if (fence === undefined) throw usageError(`${FENCE_RULE}, got ${quoteTruncated(token.text)}`, token.start);
  return fence;
}

function readInteger(token: Token, parameter: ArgumentSpec | FlagSpec, min: number, max: number): number {
  const number = token.form === 'bare' ? parseJsonNumber(token.text) : undefined;
  if (number === undefined || !Number.isInteger(number) || number < min || number > max)
    throw usageError(
      `${parameter.name} must be ${describeIntegerRange(parameter, min, max)}, got ${quoteTruncated(token.text)}`,
      token.start,
    );
  return number;
}

function describeIntegerRange(parameter: ArgumentSpec | FlagSpec, min: number, max: number): string {
  const range = max === Number.MAX_SAFE_INTEGER && min >= 0 ? `of at least ${min}` : `from ${min} to ${max}`;
  return [`an integer ${range}`, ...keywordsOf(parameter)].join(' or ');
}

function keywordsOf(parameter: ArgumentSpec | FlagSpec): readonly string[] {
  return 'keywords' in parameter ? (parameter.keywords ?? []) : [];
}

function readDuration(token: Token, parameter: ArgumentSpec | FlagSpec, max_ms: number): number {
  const { name } = parameter;
  const expected = ['a duration such as 200ms, 5s, 2m, 1h or 7d', ...keywordsOf(parameter)].join(', or ');
  const duration_ms = token.form === 'bare' ? parseDuration(token.text) : undefined;
  if (duration_ms === undefined)
    throw usageError(`${name} must be ${expected}, got ${quoteTruncated(token.text)}`, token.start);
  if (duration_ms > max_ms) throw usageError(`${name} must be at most ${formatWholeDays(max_ms)}`, token.start);
  return duration_ms;
}

/** A script that computes the time that is left gets 0 when none is left, which must not mean `never`. */
function readLifetime(token: Token, parameter: ArgumentSpec | FlagSpec): number {
  if (token.text === NEVER) return Number.POSITIVE_INFINITY;
  const max_ms = ('max' in parameter && parameter.max) || LONG_DURATION_MS_MAX;
  const lifetime_ms = readDuration(token, { ...parameter, keywords: [NEVER] }, max_ms);
  if (lifetime_ms > 0) return lifetime_ms;
  throw usageError(`${parameter.name} must be more than 0: for no time limit, use \`${NEVER}\``, token.start);
}

/** Returns a duration such as `5s` in milliseconds, or undefined if it is invalid. */
export function parseDuration(text: string): number | undefined {
  // Reject a number without a unit: unlike a setting's name, a command argument does not imply one.
  return /^(\d+[a-z]+|0)$/.test(text) ? parseQuantity(text, 'ms') : undefined;
}

/** Parses a duration. Returns undefined if it is invalid or exceeds `WAIT_MS_MAX`. */
export function parseWaitTime(text: string): number | undefined {
  const duration_ms = parseDuration(text);
  return duration_ms !== undefined && duration_ms <= WAIT_MS_MAX ? duration_ms : undefined;
}

function readPercent(token: Token, name: string): number {
  const percent = token.form === 'bare' && /^\d+(?:\.\d+)?%$/.test(token.text) ? Number(token.text.slice(0, -1)) : -1;
  if (percent < 0 || percent > 100)
    throw usageError(`${name} must be a percentage from 0% to 100%, got ${quoteTruncated(token.text)}`, token.start);
  return percent;
}

function readChoice(token: Token, choices: object): string {
  const names = Object.keys(choices);
  if (token.form === 'bare' && names.includes(token.text)) return token.text;
  throw usageError(`expected ${names.join(' or ')}, got ${quoteTruncated(token.text)}`, token.start, {
    suggestion: findClosestName(token.text, names),
  });
}

/** The offset is required, because the same command must mean the same time on every machine. */
const ISO_TIME = /^(\d{4}-\d\d-\d\d)T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)$/;

/** Parses ISO 8601 text, and returns ms since 1970. @throws ConcordError USAGE */
function readTime({ text, start }: Token, name: string): number {
  const [, day] = ISO_TIME.exec(text) ?? [];
  const time = day === undefined ? Number.NaN : Date.parse(text);
  // `Date.parse` accepts a day beyond the end of its month, and continues in the next month.
  if (!Number.isNaN(time) && new Date(`${day}T00:00Z`).toISOString().startsWith(`${day}T`)) return time;
  throw usageError(
    `${name} must be an ISO 8601 time with an offset, such as 2030-01-31T08:00Z or 2030-01-31T09:00+01:00, got ${quoteTruncated(text)}`,
    start,
  );
}
