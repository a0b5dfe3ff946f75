/** Formats the expected and actual values of a failed step as a line diff of readable JSON. */

import { diffArrays } from 'diff';
import { truncate } from '../../format/format.js';
import { escapeHidden } from '../../syntax/format-value.js';
import { type ReplyDifference, ValueDescription } from './expectation.js';

/** A diff line, marked '-' if only the expected value has it, '+' if only the actual value has it, else ' '. */
export interface DiffLine {
  readonly mark: '-' | '+' | ' ';
  readonly text: string;
}

const COMPARED_LINES_MAX = 400;
const SHOWN_LINES_MAX = 60;
const CONTEXT_LINES = 2;
export const DIFF_LINE_LENGTH_MAX = 160;
const ERROR_LENGTH_MAX = 2000;
const ONE_LINE_JSON_LENGTH_MAX = 60;

export function formatDiff({ field, expected, actual }: ReplyDifference): DiffLine[] {
  const isPhrase = expected instanceof ValueDescription || actual instanceof ValueDescription;
  const isOneLine =
    isPhrase || [expected, actual].every((value) => JSON.stringify(value).length <= ONE_LINE_JSON_LENGTH_MAX);
  const prefix = field === '' || field === 'result' ? '' : `${field}: `;
  const toLines = (value: unknown) => formatValue(value, isOneLine).map((line, i) => (i === 0 ? prefix + line : line));
  const [left, right] = [toLines(expected), toLines(actual)];
  // An error ends with a suggested command, which is useless if it is cut off.
  if (actual instanceof ValueDescription)
    return [
      { mark: '-', text: truncateLine(left.join()) },
      { mark: '+', text: truncate(right.join(), ERROR_LENGTH_MAX) },
    ];
  const all =
    left.length * right.length === 1
      ? diffSingleLine(left, right)
      : diffMultiline(left.slice(0, COMPARED_LINES_MAX), right.slice(0, COMPARED_LINES_MAX));
  const shown = collapseUnchanged(all);
  const omitted = shown.length - SHOWN_LINES_MAX;
  return omitted <= 0 ? shown : [...shown.slice(0, SHOWN_LINES_MAX), { mark: ' ', text: `… ${omitted} more lines` }];
}

/** Formats a value as readable JSON with bytes in `hex:` notation. A `ValueDescription` is printed verbatim. */
function formatValue(value: unknown, isOneLine: boolean): string[] {
  if (value instanceof ValueDescription) return [escapeHidden(value.text)];
  if (isOneLine)
    return [escapeHidden(JSON.stringify(bytesToHex(value)).replaceAll('":', '": ').replaceAll(',"', ', "'))];
  return JSON.stringify(bytesToHex(value), null, 2).split('\n').map(escapeHidden);
}

function bytesToHex(value: unknown): unknown {
  if (value === null || typeof value !== 'object') return value;
  if (Array.isArray(value)) return value.map(bytesToHex);
  const entries = Object.entries(value);
  const [[tag, content] = []] = entries;
  if (entries.length === 1 && tag === '$bytes' && typeof content === 'string')
    return `hex:${Buffer.from(content, 'base64').toString('hex')}`;
  return Object.fromEntries(entries.map(([key, child]) => [key, bytesToHex(child)]));
}

/** Diffs two single lines. Long lines are trimmed to start shortly before their first difference. */
function diffSingleLine([left = '']: string[], [right = '']: string[]): DiffLine[] {
  let commonLength = 0;
  while (commonLength < Math.min(left.length, right.length) && left[commonLength] === right[commonLength])
    commonLength++;
  const isLong = Math.max(left.length, right.length) > DIFF_LINE_LENGTH_MAX;
  const from = isLong ? Math.max(0, commonLength - LEADING_CONTEXT_LENGTH) : 0;
  const trim = (text: string) => (from === 0 ? text : `…${text.slice(from)}`);
  return [
    { mark: '-', text: truncateLine(trim(left)) },
    { mark: '+', text: truncateLine(trim(right)) },
  ];
}

const LEADING_CONTEXT_LENGTH = 20;

function diffMultiline(left: string[], right: string[]): DiffLine[] {
  return diffArrays(left, right).flatMap(({ added, removed, value }) =>
    value.map((line): DiffLine => ({ mark: added ? '+' : removed ? '-' : ' ', text: truncateLine(line) })),
  );
}

function collapseUnchanged(lines: readonly DiffLine[]): DiffLine[] {
  const isNear = lines.map((_, index) =>
    lines.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1).some((line) => line.mark !== ' '),
  );
  return lines.flatMap((line, index) => {
    if (isNear[index]) return [line];
    return index === 0 || isNear[index - 1] ? [{ mark: ' ' as const, text: '…' }] : [];
  });
}

const truncateLine = (text: string) => truncate(text, DIFF_LINE_LENGTH_MAX);
