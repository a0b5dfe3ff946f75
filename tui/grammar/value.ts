/** Tokens into values by the kind that is wanted. */
import { isAddress } from '../../protocol/address.js';
import { type DeliveryReceipt, parseReceipt } from '../../protocol/delivery.js';
import { FENCE_RULE, type Fence, parseFence } from '../../protocol/fence.js';
import { findPathProblem } from '../../protocol/file-path.js';
import { LIMITS } from '../../protocol/limits.js';
import { parseQuantity } from '../../protocol/quantity.js';
import { LOCK_SERVICE } from '../../protocol/services/locks.js';
import { PRIORITY } from '../../protocol/services/queues.js';
import { NAME_PATTERN, NAME_RULE_TEXT } from '../names.js';
import { readLiteral } from './json.js';
import type { Token } from './lex.js';
import { COUNT_MAX, DAY_MS, DURATION_MS_MAX, PERMITS_MAX, SPAN_MS_MAX, WAIT_MS_MAX } from './limits.js';
import { readLocks, readMode, readModes } from './locks.js';
import { nearest } from './nearest.js';
import { numberIn, valueNumber } from './number.js';
import { readSides } from './sides.js';
import { quoteShort, usageError } from './usage.js';
import type { Argument, Flag, Kinds, MessageToPut } from './word.js';

/** The value of `token` as the argument or flag `wanted`. @throws ConcordError USAGE at the token */
export function readValue(token: Token, wanted: Argument | Flag): unknown {
  if ('also' in wanted && wanted.also?.includes(token.text)) return token.text;
  switch (wanted.kind) {
    case 'value':
      return readAny(token);
    case 'word':
    case 'path':
      return readText(token, wanted.name);
    case 'file':
      return readFilePath(token, wanted.name);
    case 'node':
      return within(readText(token, wanted.name), LIMITS.id_length_max, token);
    case 'newcomer':
      return readNewcomer(token, wanted.name);
    case 'group':
    case 'queue':
    case 'key':
    case 'metric':
    case 'lock':
    case 'semaphore':
    case 'glob':
      return within(readText(token, wanted.name), LIMITS.name_length_max, token);
    case 'locks':
      return readLocks([token]);
    case 'receipt':
      return readDelivery(token);
    case 'receipts':
      return [readDelivery(token)];
    case 'texts':
      return [token.text];
    case 'message':
      throw usageError(`${wanted.name} must be a queue followed by a value`, token.start);
    case 'command':
      throw usageError(`${wanted.name} must be the rest of the command line`, token.start);
    case 'priority':
      return readInteger(token, wanted, PRIORITY.lowest, PRIORITY.highest);
    case 'mode':
      return readMode(token);
    case 'modes':
      return readModes(token);
    case 'fence':
      return readFenceToken(token, wanted.name);
    case 'text':
      if ('allowsEmpty' in wanted && token.form === 'string' && token.value === '') return '';
      return within(readText(token, wanted.name), LOCK_SERVICE.limits.note_length_max.value, token);
    case 'count':
      return readInteger(token, wanted, 1, 'max' in wanted ? (wanted.max ?? COUNT_MAX) : COUNT_MAX);
    case 'permits':
      return readInteger(token, wanted, 0, PERMITS_MAX);
    case 'version':
      return readInteger(token, wanted, 0, Number.MAX_SAFE_INTEGER);
    case 'durability':
      return readChoice(token, DURABILITIES);
    case 'index':
    case 'token':
    case 'session':
      return readInteger(token, wanted, 1, Number.MAX_SAFE_INTEGER);
    case 'duration':
      return readDuration(token, wanted.name, DURATION_MS_MAX);
    case 'span':
      return readDuration(token, wanted.name, SPAN_MS_MAX);
    case 'wait':
      return Math.min(readDuration(token, wanted.name, SPAN_MS_MAX), WAIT_MS_MAX);
    case 'percent':
      return readPercent(token, wanted.name);
    case 'sides':
      return readSides([token], token.end);
    case 'choice':
      return readChoice(token, wanted.choices ?? {});
    case 'switch':
      return true satisfies Kinds['switch'];
  }
}

function readDelivery(token: Token): DeliveryReceipt {
  const delivery = parseReceipt(token.form === 'brackets' ? '' : token.text);
  if (delivery !== undefined) return delivery;
  throw usageError(
    `expected a receipt from \`consume\`, such as s7.jobs.1042.1, got ${quoteShort(token.text)}`,
    token.start,
  );
}

/** A queue and a value for it. @throws ConcordError USAGE */
export function readMessage(queue: Token, body: Token): MessageToPut {
  return { queue: within(readText(queue, 'queue'), LIMITS.name_length_max, queue), body: readAny(body) };
}

const DURABILITIES: Readonly<Record<Kinds['durability'], null>> = { memory: null, quorum: null };

/** A token that is JSON is that value, `hex:` are bytes, any other is itself as a string. */
function readAny(token: Token): unknown {
  if (token.form !== 'bare') return token.value;
  const { text, start } = token;
  if (text.startsWith('hex:')) return readHex(text.slice(4), start);
  const number = valueNumber(text);
  if (number !== undefined) return number;
  const literal = readLiteral(text);
  return literal === undefined ? text : literal;
}

/** What has to be said of a value that may not be what was meant: `3.10` comes back as 3.1, and “a” with quotes that an editor has put there. */
export function valueNotes({ form, text }: Pick<Token, 'form' | 'text'>): string[] {
  if (form === 'bare' && TYPOGRAPHIC.test(text))
    return [
      `the typographic quotes in ${text} are stored as part of the value: use straight quotes (") to delimit a string`,
    ];
  const number = form === 'bare' ? valueNumber(text) : undefined;
  if (number === undefined || String(number) === text) return [];
  return [`${text} is stored as the number ${number}; to store a string, quote it: "${text}"`];
}

/** Quotes as text programs make them of plain ones. */
export const TYPOGRAPHIC = /^[“”„]/;

function readHex(digits: string, start: number): Buffer {
  if (!/^(?:[0-9a-fA-F]{2})*$/.test(digits))
    throw usageError('hex: must be followed by pairs of hexadecimal digits, as in hex:00ff', start);
  return Buffer.from(digits, 'hex');
}

function readText(token: Token, name: string): string {
  if (token.form === 'brackets')
    throw usageError(`${name} must be a string: quote it if it starts with a bracket`, token.start);
  const text = token.form === 'string' ? String(token.value) : token.text;
  if (text === '') throw usageError(`${name} must not be empty`, token.start);
  return text;
}

function within(text: string, max: number, token: Token): string {
  if (text.length > max) throw usageError(`this argument is too long (maximum: ${max} characters)`, token.start);
  return text;
}

function readFilePath(token: Token, name: string): string {
  const path = readText(token, name);
  const problem = findPathProblem(path);
  if (problem !== undefined) throw usageError(`${quoteShort(path)} ${problem}`, token.start);
  return path;
}

function readNewcomer(token: Token, name: string): string {
  const text = readText(token, name);
  if (NAME_PATTERN.test(text) || isAddress(text)) return text;
  throw usageError(`expected a host:port address or a node ID (${NAME_RULE_TEXT})`, token.start);
}

function readFenceToken(token: Token, name: string): Fence {
  const fence = parseFence(readText(token, name));
  if (fence === undefined) throw usageError(`${FENCE_RULE}, got ${quoteShort(token.text)}`, token.start);
  return fence;
}

function readInteger(token: Token, wanted: Argument | Flag, min: number, max: number): number {
  const number = token.form === 'bare' ? numberIn(token.text) : undefined;
  if (number === undefined || !Number.isInteger(number) || number < min || number > max)
    throw usageError(
      `${wanted.name} must be ${numberRule(wanted, min, max)}, got ${quoteShort(token.text)}`,
      token.start,
    );
  return number;
}

function numberRule(wanted: Argument | Flag, min: number, max: number): string {
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
  const also = 'also' in wanted ? (wanted.also ?? []) : [];
  return [`an integer ${range}`, ...also].join(' or ');
}

function readDuration(token: Token, name: string, max_ms: number): number {
  const duration_ms = token.form === 'bare' ? durationOf(token.text) : undefined;
  if (duration_ms === undefined)
    throw usageError(
      `${name} must be a duration such as 200ms, 5s, 2m, 1h or 30d, got ${quoteShort(token.text)}`,
      token.start,
    );
  if (duration_ms > max_ms) throw usageError(`${name} must be at most ${Math.floor(max_ms / DAY_MS)}d`, token.start);
  return duration_ms;
}

/** The milliseconds of a duration as it is typed, or undefined. */
export function durationOf(text: string): number | undefined {
  // A command has no setting's name to imply the unit, so a plain number is rejected.
  return /^(\d+[a-z]+|0)$/.test(text) ? parseQuantity(text, 'ms') : undefined;
}

/** The same of a time that is waited for: whoever says more waits for as long as anything can. */
export function waitOf(text: string): number | undefined {
  const duration_ms = durationOf(text);
  return duration_ms === undefined ? undefined : Math.min(duration_ms, WAIT_MS_MAX);
}

function readPercent(token: Token, name: string): number {
  const percent = token.form === 'bare' && /^\d+(?:\.\d+)?%$/.test(token.text) ? Number(token.text.slice(0, -1)) : -1;
  if (percent < 0 || percent > 100)
    throw usageError(`${name} must be a percentage from 0% to 100%, got ${quoteShort(token.text)}`, token.start);
  return percent;
}

function readChoice(token: Token, choices: object): string {
  const names = Object.keys(choices);
  if (token.form === 'bare' && names.includes(token.text)) return token.text;
  throw usageError(`expected ${names.join(' or ')}, got ${quoteShort(token.text)}`, token.start, {
    suggestion: nearest(token.text, names),
  });
}
