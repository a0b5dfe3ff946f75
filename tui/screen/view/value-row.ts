/** Renders values for display as one styled row of JSON, with quotes only where they are needed. */

import { formatCount, formatDuration } from '../../format/format.js';
import { type ScreenRow, type SpanStyle, span, type TextSpan } from './row.js';

const ROW_LENGTH_MAX = 2000;
const BYTES_SHOWN_MAX = 32;
const NESTING_DEPTH_MAX = 6;

const PLAIN_STYLE: SpanStyle = {};
const PUNCTUATION_STYLE: SpanStyle = { dim: true };

export function valueRow(value: unknown): ScreenRow {
  return renderValue(value).spans;
}

/** Renders a value in one row, or returns null if any part of it would be omitted. */
export function wholeValueRow(value: unknown): ScreenRow | null {
  const { spans, isComplete } = renderValue(value);
  return isComplete ? spans : null;
}

function renderValue(value: unknown): { spans: ScreenRow; isComplete: boolean } {
  const spans: TextSpan[] = [];
  const budget: LengthBudget = { remaining: ROW_LENGTH_MAX, isTruncated: false };
  writeValue(value, spans, budget, 0);
  return { spans, isComplete: budget.remaining > 0 && !budget.isTruncated };
}

/** Renders an object's keys and values in one row, without the enclosing braces. */
export function recordRow(record: Readonly<Record<string, unknown>>): ScreenRow {
  const spans: TextSpan[] = [];
  writeEntries(record, spans, { remaining: ROW_LENGTH_MAX, isTruncated: false }, 0, '  ', true);
  return spans;
}

const DURATION_FIELDS: ReadonlySet<string> = new Set([
  'since',
  'ttl',
  'age',
  'oldest',
  'left',
  'until',
  'running',
  'every',
]);

/** True if the value is a number, and fields of this name hold milliseconds. */
export function isDuration(key: string, value: unknown): value is number {
  return typeof value === 'number' && DURATION_FIELDS.has(key);
}

/** Formats a value as plain text for a table cell. Strings are not quoted. */
export function formatCellValue(value: unknown): string {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return formatNumber(value);
  if (value === null || value === undefined) return '';
  if (Array.isArray(value) && value.every((item) => typeof item === 'string' || typeof item === 'number')) {
    return value.map(formatCellValue).join(' ');
  }
  return valueRow(value)
    .map((piece) => piece.text)
    .join('');
}

export function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return false;
  return !(value instanceof Uint8Array || value instanceof Date || value instanceof Map);
}

interface LengthBudget {
  remaining: number;
  /** True if something was omitted because of the depth limit or the limit on binary bytes. */
  isTruncated: boolean;
}

function writeText(spans: TextSpan[], budget: LengthBudget, text: string, style: SpanStyle): void {
  if (budget.remaining <= 0) return;
  const shown = text.length > budget.remaining ? `${text.slice(0, budget.remaining)}…` : text;
  budget.remaining -= text.length;
  spans.push(span(shown, style));
}

function writeValue(value: unknown, spans: TextSpan[], budget: LengthBudget, depth: number): void {
  if (budget.remaining <= 0) return;
  if (typeof value === 'string') writeText(spans, budget, JSON.stringify(value.slice(0, ROW_LENGTH_MAX)), PLAIN_STYLE);
  else if (typeof value === 'number') writeText(spans, budget, formatNumber(value), PLAIN_STYLE);
  else if (value instanceof Date) writeText(spans, budget, value.toISOString(), PLAIN_STYLE);
  else if (value instanceof Map) writeValue({ $map: [...value] }, spans, budget, depth);
  else if (value instanceof Uint8Array) {
    budget.isTruncated ||= value.length > BYTES_SHOWN_MAX;
    writeText(spans, budget, formatBytes(value), PLAIN_STYLE);
  } else if (Array.isArray(value)) writeList(value, spans, budget, depth);
  else if (isPlainObject(value)) {
    writeText(spans, budget, '{', PUNCTUATION_STYLE);
    if (depth >= NESTING_DEPTH_MAX) writeEllipsis(spans, budget);
    else writeEntries(value, spans, budget, depth, ', ');
    writeText(spans, budget, '}', PUNCTUATION_STYLE);
  } else writeText(spans, budget, String(value), PLAIN_STYLE);
}

function writeEllipsis(spans: TextSpan[], budget: LengthBudget): void {
  budget.isTruncated = true;
  writeText(spans, budget, '…', PUNCTUATION_STYLE);
}

function writeList(list: readonly unknown[], spans: TextSpan[], budget: LengthBudget, depth: number): void {
  writeText(spans, budget, '[', PUNCTUATION_STYLE);
  if (depth >= NESTING_DEPTH_MAX && list.length > 0) writeEllipsis(spans, budget);
  else {
    for (const [index, item] of list.entries()) {
      if (budget.remaining <= 0) break;
      if (index > 0) writeText(spans, budget, ', ', PUNCTUATION_STYLE);
      writeValue(item, spans, budget, depth + 1);
    }
  }
  writeText(spans, budget, ']', PUNCTUATION_STYLE);
}

function writeEntries(
  value: Readonly<Record<string, unknown>>,
  spans: TextSpan[],
  budget: LengthBudget,
  depth: number,
  separator: string,
  isRecord = false,
): void {
  for (const [index, [key, item]] of Object.entries(value).entries()) {
    if (budget.remaining <= 0) break;
    if (index > 0) writeText(spans, budget, separator, PUNCTUATION_STYLE);
    writeText(spans, budget, `${/^[\w.-]+$/.test(key) ? key : JSON.stringify(key)}: `, PUNCTUATION_STYLE);
    if (isRecord && isDuration(key, item)) writeText(spans, budget, formatDuration(item), PLAIN_STYLE);
    else writeValue(item, spans, budget, depth + 1);
  }
}

/** Never rounds, so that the displayed number can be typed again. */
function formatNumber(number: number): string {
  return Object.is(number, -0) ? '0' : String(number);
}

function formatBytes(bytes: Uint8Array): string {
  const hex = Buffer.from(bytes.subarray(0, BYTES_SHOWN_MAX)).toString('hex');
  return bytes.length > BYTES_SHOWN_MAX ? `hex:${hex}… (${formatCount(bytes.length)} bytes)` : `hex:${hex}`;
}
