/** Compares the reply to a batch step with the step's expectation. */
import { isDeepStrictEqual } from 'node:util';
import type { ErrorCode } from '../../../protocol/errors.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { formatValue } from '../../syntax/format-value.js';
import { FieldPathError, fillFieldPath, getReplyField, resultToJson } from './reply-fields.js';
import { interpolateText, parseTemplate, parseTypedValue, type VariableLookup } from './template.js';
import { coerceToNumber } from './yaml-numbers.js';

/** Conditions on a reply, all of which must hold. Unless `error` is set, the command must also succeed. */
export interface Expectation {
  /** The command must fail with this error code, or with one of these codes. */
  readonly error?: ErrorCode | readonly ErrorCode[] | undefined;
  /**
   * Whether `field` must be empty: nothing was found, the field is null or absent, or a list has no rows. Beside an
   * operator such as `equals`, it tests the result instead, as released batch files expect.
   */
  readonly empty?: boolean | undefined;
  /** Path of the reply field that the comparisons apply to. Default: `result`. */
  readonly field?: string | undefined;
  readonly equals?: unknown;
  readonly not?: unknown;
  /** A regular expression `/.../`. A value that is not a string is matched in its printed form. */
  readonly match?: string | undefined;
  readonly in?: readonly unknown[] | undefined;
  readonly above?: number | string | undefined;
  readonly below?: number | string | undefined;
  readonly all?: readonly Expectation[] | undefined;
}

export interface ReplyDifference {
  readonly field: string;
  readonly expected: unknown;
  readonly actual: unknown;
}

/** A textual description that replaces a value in a diff, such as "above 5". */
export class ValueDescription {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** Substitutes variables in an expectation. @throws MissingVariableError */
export function interpolateExpectation(expectation: Expectation, lookup: VariableLookup): Expectation {
  const fill = (value: unknown) => interpolateValue(value, lookup);
  const filled = Object.entries(expectation).map(([name, value]) => {
    if (name === 'all') return [name, (value as Expectation[]).map((item) => interpolateExpectation(item, lookup))];
    if (name === 'match') return [name, String(interpolateText(parseTemplate(String(value)), lookup, escapePattern))];
    return [name, name === 'field' ? fillFieldPath(String(value), lookup) : fill(value)];
  });
  return Object.fromEntries(filled) as Expectation;
}

/** Returns the first difference between a reply and its expectation, or null. No expectation: it must succeed. */
export function findDifference(expectation: Expectation | null, reply: Reply): ReplyDifference | null {
  try {
    return checkCompleteness(expectation, reply) ?? checkReply(expectation, reply);
  } catch (error) {
    if (!(error instanceof FieldPathError)) throw error;
    const expected = new ValueDescription('a path that selects one field');
    return { field: '', expected, actual: new ValueDescription(error.message) };
  }
}

/** A listing that lacks the rows of a shard proves nothing, unless the step is about those shards. */
function checkCompleteness(expectation: Expectation | null, { unavailable }: Reply): ReplyDifference | null {
  const isExpected = ({ field, all = [] }: Expectation): boolean =>
    field?.startsWith('unavailable') === true || all.some(isExpected);
  if (!unavailable?.groups.length || isExpected(expectation ?? {})) return null;
  return { field: 'unavailable.groups', expected: [], actual: unavailable.groups };
}

function checkReply(expectation: Expectation | null, reply: Reply): ReplyDifference | null {
  const { error } = expectation ?? {};
  if (error !== undefined) {
    const codes: readonly string[] = typeof error === 'string' ? [error] : error;
    const expected = new ValueDescription(codes.map((code) => `error ${code}`).join(' or '));
    if (reply.error === null)
      return { field: '', expected, actual: new ValueDescription(`success: ${formatValue(reply.result)}`) };
    if (!codes.includes(reply.error.code)) return { field: '', expected, actual: describeError(reply) };
  } else if (reply.error !== null) {
    return { field: '', expected: describeExpectation(expectation), actual: describeError(reply) };
  }
  return expectation === null ? checkHealth(reply) : checkConditions(expectation, reply);
}

/** @throws SyntaxError unless the text is a valid regular expression of the form `/.../flags` */
export function parsePattern(text: string): RegExp {
  const [, source, flags] = REGEX_LITERAL.exec(text) ?? [];
  if (source === undefined) throw new SyntaxError('expected a regular expression between slashes, such as /^job-/');
  return new RegExp(source, flags);
}

export function isRegexLiteral(text: string): boolean {
  return REGEX_LITERAL.test(text);
}

const REGEX_LITERAL = /^\/(.+)\/([imsu]*)$/s;

/** `health` succeeds even if the cluster is unhealthy. The CLI treats that as a failure, and so does a batch. */
function checkHealth(reply: Reply): ReplyDifference | null {
  const { result } = reply;
  if (!(result instanceof Object && 'healthy' in result && result.healthy === false)) return null;
  return { field: 'result', expected: { healthy: true, problems: [] }, actual: result };
}

function readField(reply: Reply, field: string): unknown {
  return field === 'result' ? resultToJson(reply) : getReplyField(reply, field);
}

function checkEmpty(empty: boolean, field: string, reply: Reply): ReplyDifference | null {
  const actual = readField(reply, field);
  const isAbsent = field === 'result' ? reply.found === false : actual == null;
  if (empty === (isAbsent || (Array.isArray(actual) && actual.length === 0))) return null;
  return {
    field,
    expected: new ValueDescription(empty ? 'nothing' : 'something'),
    actual: isAbsent ? new ValueDescription('nothing') : actual,
  };
}

function checkConditions(expectation: Expectation, reply: Reply): ReplyDifference | null {
  const { empty, field = 'result', all = [] } = expectation;
  const hasOperator = OPERATORS.some((name) => Object.hasOwn(expectation, name));
  const emptiness = empty === undefined ? null : checkEmpty(empty, hasOperator ? 'result' : field, reply);
  if (emptiness !== null) return emptiness;
  const actual = readField(reply, field);
  for (const name of OPERATORS) {
    if (!Object.hasOwn(expectation, name)) continue;
    const operand = expectation[name];
    if (PREDICATE_BY_OPERATOR[name](actual, operand)) continue;
    const expected = name === 'equals' ? operand : new ValueDescription(describeCondition(name, operand));
    return { field, expected, actual: actual === undefined ? new ValueDescription('(no such field)') : actual };
  }
  // A `field` that has no condition of its own is the default for the conditions in `all`.
  const isFieldUsed = empty !== undefined || hasOperator;
  for (const item of all) {
    const difference = checkReply(
      { ...(!isFieldUsed && { field }), ...item, error: item.error ?? expectation.error },
      reply,
    );
    if (difference !== null) return difference;
  }
  return null;
}

const OPERATORS = ['equals', 'not', 'match', 'in', 'above', 'below'] as const;

const PREDICATE_BY_OPERATOR: {
  readonly [O in (typeof OPERATORS)[number]]: (actual: unknown, operand: unknown) => boolean;
} = {
  equals: isEqual,
  not: (actual, operand) => actual !== undefined && !isEqual(actual, operand),
  // Null never matches. Otherwise `/^n/` would accept a missing leader, because "null" starts with n.
  match: (actual, operand) =>
    actual !== undefined &&
    actual !== null &&
    parsePattern(String(operand)).test(typeof actual === 'string' ? actual : formatValue(actual)),
  in: (actual, operand) => (operand as readonly unknown[]).some((item) => isEqual(actual, item)),
  above: (actual, operand) => isLessThan(coerceToNumber(operand), actual),
  below: (actual, operand) => isLessThan(actual, coerceToNumber(operand)),
};

function isEqual(actual: unknown, operand: unknown): boolean {
  if (typeof actual === 'number') return actual === coerceToNumber(operand);
  if (typeof actual !== 'object' || typeof operand !== 'object' || actual === null || operand === null)
    return isDeepStrictEqual(actual, operand);
  const [entries, expectedEntries] = [Object.entries(actual), new Map(Object.entries(operand))];
  return (
    Array.isArray(actual) === Array.isArray(operand) &&
    entries.length === expectedEntries.size &&
    entries.every(([key, item]) => expectedEntries.has(key) && isEqual(item, expectedEntries.get(key)))
  );
}

function isLessThan(lower: unknown, upper: unknown): boolean {
  return typeof lower === 'number' && typeof upper === 'number' && lower < upper;
}

function describeCondition(name: (typeof OPERATORS)[number], operand: unknown): string {
  if (name === 'match') return `match ${operand}`;
  if (name === 'in') return `one of ${(operand as readonly unknown[]).map(formatValue).join(', ')}`;
  return `${name} ${formatValue(operand)}`;
}

function describeExpectation(expectation: Expectation | null): unknown {
  if (expectation === null) return new ValueDescription('success');
  if (Object.hasOwn(expectation, 'equals') && expectation.field === undefined) return expectation.equals;
  const parts = OPERATORS.filter((name) => Object.hasOwn(expectation, name)).map((name) =>
    describeCondition(name, expectation[name]),
  );
  if (parts.length === 0) return new ValueDescription('success');
  return new ValueDescription(`${expectation.field ?? 'result'} ${parts.join(', ')}`);
}

function describeError({ error }: Reply): ValueDescription {
  return new ValueDescription(`error ${error?.code}: ${error?.message.replace(/\.$/, '')}. ${error?.hint}`);
}

/** Substitutes variables in every string of a value, and converts `hex:` strings to the JSON form of bytes. */
function interpolateValue(value: unknown, lookup: VariableLookup): unknown {
  if (typeof value === 'string') {
    const filled = interpolateText(parseTemplate(value), lookup);
    return typeof filled === 'string' ? decodeHexString(filled) : filled;
  }
  if (Array.isArray(value)) return value.map((item) => interpolateValue(item, lookup));
  if (value === null || typeof value !== 'object') return value;
  return Object.fromEntries(Object.entries(value).map(([key, child]) => [key, interpolateValue(child, lookup)]));
}

function decodeHexString(text: string): unknown {
  if (!/^hex:(?:[0-9a-fA-F]{2})*$/.test(text)) return text;
  const bytes = parseTypedValue(text);
  return Buffer.isBuffer(bytes) ? { $bytes: bytes.toString('base64') } : text;
}

function escapePattern(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|/]/g, '\\$&');
}
