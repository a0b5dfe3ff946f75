/** Values as people read them: JSON with the quotes only where they are needed, in one row of coloured pieces. */

import { formatCount, formatDuration } from '../spelling.js';
import type { Style } from './row.js';
import { type ScreenRow, type Span, span } from './row.js';

/** Letters of a value in one row; the rest is cut. */
const VALUE_LENGTH_MAX = 2000;
/** Bytes shown of a binary value. */
const BYTES_SHOWN_MAX = 32;
/** Nesting shown; deeper parts are only hinted at. */
const DEPTH_MAX = 6;

const PLAIN: Style = {};
const MARK: Style = { dim: true };

/** A value in one row, as it can be typed. */
export function valueRow(value: unknown): ScreenRow {
  return written(value).pieces;
}

/** The same, or null when a part of it would have to be left out. */
export function wholeValueRow(value: unknown): ScreenRow | null {
  const { pieces, isWhole } = written(value);
  return isWhole ? pieces : null;
}

function written(value: unknown): { pieces: ScreenRow; isWhole: boolean } {
  const pieces: Span[] = [];
  const budget: Budget = { left: VALUE_LENGTH_MAX, isCut: false };
  write(value, pieces, budget, 0);
  return { pieces, isWhole: budget.left > 0 && !budget.isCut };
}

/** A record in one row: its keys and values without braces around them. */
export function recordRow(record: Readonly<Record<string, unknown>>): ScreenRow {
  const pieces: Span[] = [];
  writeEntries(record, pieces, { left: VALUE_LENGTH_MAX, isCut: false }, 0, '  ', true);
  return pieces;
}

const DURATIONS: ReadonlySet<string> = new Set(['since', 'ttl', 'age', 'oldest', 'left', 'until', 'every']);

/** True for the milliseconds that stand in a field or a column of this name. */
export function isDuration(key: string, value: unknown): value is number {
  return typeof value === 'number' && DURATIONS.has(key);
}

/** A value as plain text in one line: a cell of a table. Text stands without quotes. */
export function valueText(value: unknown): string {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return numberText(value);
  if (value === null || value === undefined) return '';
  if (Array.isArray(value) && value.every((each) => typeof each === 'string' || typeof each === 'number')) {
    return value.map(valueText).join(' ');
  }
  return valueRow(value)
    .map((piece) => piece.text)
    .join('');
}

/** True for `{...}` and for nothing else. */
export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  return !(value instanceof Uint8Array || value instanceof Date || value instanceof Map);
}

interface Budget {
  /** Letters. */
  left: number;
  /** Something was left out for another reason than its length. */
  isCut: boolean;
}

function put(pieces: Span[], budget: Budget, text: string, style: Style): void {
  if (budget.left <= 0) return;
  const shown = text.length > budget.left ? `${text.slice(0, budget.left)}…` : text;
  budget.left -= text.length;
  pieces.push(span(shown, style));
}

function write(value: unknown, pieces: Span[], budget: Budget, depth: number): void {
  if (budget.left <= 0) return;
  if (typeof value === 'string') put(pieces, budget, JSON.stringify(value.slice(0, VALUE_LENGTH_MAX)), PLAIN);
  else if (typeof value === 'number') put(pieces, budget, numberText(value), PLAIN);
  else if (value instanceof Date) put(pieces, budget, value.toISOString(), PLAIN);
  else if (value instanceof Map) write({ $map: [...value] }, pieces, budget, depth);
  else if (value instanceof Uint8Array) {
    budget.isCut ||= value.length > BYTES_SHOWN_MAX;
    put(pieces, budget, bytesText(value), PLAIN);
  } else if (Array.isArray(value)) writeList(value, pieces, budget, depth);
  else if (isPlainObject(value)) {
    put(pieces, budget, '{', MARK);
    if (depth >= DEPTH_MAX) hint(pieces, budget);
    else writeEntries(value, pieces, budget, depth, ', ');
    put(pieces, budget, '}', MARK);
  } else put(pieces, budget, String(value), PLAIN);
}

/** Stands for what lies deeper. */
function hint(pieces: Span[], budget: Budget): void {
  budget.isCut = true;
  put(pieces, budget, '…', MARK);
}

function writeList(list: readonly unknown[], pieces: Span[], budget: Budget, depth: number): void {
  put(pieces, budget, '[', MARK);
  if (depth >= DEPTH_MAX && list.length > 0) hint(pieces, budget);
  else {
    for (const [nth, each] of list.entries()) {
      if (budget.left <= 0) break;
      if (nth > 0) put(pieces, budget, ', ', MARK);
      write(each, pieces, budget, depth + 1);
    }
  }
  put(pieces, budget, ']', MARK);
}

function writeEntries(
  value: Readonly<Record<string, unknown>>,
  pieces: Span[],
  budget: Budget,
  depth: number,
  between: string,
  isRecord = false,
): void {
  for (const [nth, [key, each]] of Object.entries(value).entries()) {
    if (budget.left <= 0) break;
    if (nth > 0) put(pieces, budget, between, MARK);
    put(pieces, budget, `${/^[\w.-]+$/.test(key) ? key : JSON.stringify(key)}: `, MARK);
    if (isRecord && isDuration(key, each)) put(pieces, budget, formatDuration(each), PLAIN);
    else write(each, pieces, budget, depth + 1);
  }
}

/** Exact, whatever the size: what is shown can be typed again. */
function numberText(number: number): string {
  return Object.is(number, -0) ? '0' : String(number);
}

function bytesText(bytes: Uint8Array): string {
  const head = Buffer.from(bytes.subarray(0, BYTES_SHOWN_MAX)).toString('hex');
  return bytes.length > BYTES_SHOWN_MAX ? `hex:${head}… (${formatCount(bytes.length)} bytes)` : `hex:${head}`;
}
