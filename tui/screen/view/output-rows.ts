/** Renders the TUI's output as rows: each command line, its reply, and the responding node with the latency. */

import { formatRequestedOutput } from '../../commands/runtime/render.js';
import type { Reply } from '../../commands/runtime/reply.js';
import {
  cacheStatePatternOf,
  displayedResult,
  isCleanlyCancelled,
  isReplyOnlyCopy,
  isStoredValue,
  showsResultRows,
  summarizeReply,
} from '../../commands/runtime/reply-presentation.js';
import { formatDuration, formatLatency, formatSize } from '../../format/format.js';
import type { Tone } from '../../format/tone.js';
import { formatTrace } from '../../format/trace-lines.js';
import { formatValue } from '../../syntax/format-value.js';
import { truncateEnd, wrapText, wrapWholeText } from '../../terminal/cells.js';
import { sanitize } from '../../terminal/sanitize.js';
import type { OutputEntry } from '../state/screen-state.js';
import { styleCacheStates } from './cache-states.js';
import { dim, fitRow, justify, rowText, rowWidth, type ScreenRow, sliceRow, span, type TextSpan } from './row.js';
import { fitsUntruncated, isTable, TABLE_ROWS_MAX, tableRows } from './table.js';
import type { Theme } from './theme.js';
import { isPlainObject, recordRow, valueRow, wholeValueRow } from './value-row.js';

const WRAPPED_ROWS_MAX = 12;
const INDENT = 2;
/** The indentation of the steps of a drill or batch, in cells. */
export const STEP_INDENT = INDENT;
/** Maximum number of queued commands that are listed, so that the running command stays visible. */
const QUEUED_LINES_SHOWN_MAX = 3;

/** Renders all entries, oldest first, within `width` cells. Running commands show their time up to `now`. */
export function outputRows(entries: readonly OutputEntry[], width: number, theme: Theme, now: number): ScreenRow[] {
  const queued = entries.filter((entry) => entry.form === 'queued');
  const shown = queued.length > QUEUED_LINES_SHOWN_MAX + 1 ? QUEUED_LINES_SHOWN_MAX : queued.length;
  let seen = 0;
  return entries.flatMap((entry, i) => {
    // The steps of a drill or batch precede its entry, so its command line moves above them. The line is repeated
    // wherever the steps resume after the output of another command.
    const [task, previousTask] = [stepOf(entry), stepOf(entries[i - 1])];
    if (entry.form !== 'queued') {
      const rows = entryRows(entry, width, theme, now);
      if (previousTask === entry.id && entry.form !== 'note') return rows.slice(1);
      const command = task === undefined || task === previousTask ? undefined : entries.find(({ id }) => id === task);
      return command !== undefined && 'line' in command ? [commandLineRow(command.line, theme), ...rows] : rows;
    }
    seen++;
    if (seen <= shown) return [queuedRow(entry, seen === queued.length, width, theme)];
    return seen === shown + 1 ? [[dim(`  and ${queued.length - shown} more queued, Up edits the last`)]] : [];
  });
}

function stepOf(entry: OutputEntry | undefined): number | undefined {
  return entry?.form === 'note' ? entry.stepOf : undefined;
}

/** Caches the rows of finished entries for the last width and theme. */
const rowCache = new WeakMap<
  OutputEntry,
  { readonly width: number; readonly theme: Theme; readonly rows: readonly ScreenRow[] }
>();

function entryRows(
  entry: Exclude<OutputEntry, { form: 'queued' }>,
  width: number,
  theme: Theme,
  now: number,
): readonly ScreenRow[] {
  if (entry.form === 'running') return [commandLineRow(entry.line, theme), runningRow(entry, theme, now)];
  const cached = rowCache.get(entry);
  if (cached?.width === width && cached.theme === theme) return cached.rows;
  const rows = finishedRows(entry, width, theme);
  rowCache.set(entry, { width, theme, rows });
  return rows;
}

function finishedRows(
  entry: Exclude<OutputEntry, { form: 'running' | 'queued' }>,
  width: number,
  theme: Theme,
): ScreenRow[] {
  switch (entry.form) {
    case 'note':
      if (entry.stepOf === undefined) return noteRows(entry.text, entry.tone, width);
      return noteRows(entry.text, entry.tone, width - STEP_INDENT).map((row) => [
        span(' '.repeat(STEP_INDENT)),
        ...row,
      ]);
    case 'dropped':
      return [lineWithNote(entry.line, span('   not run', { tone: 'warn' }), width, theme)];
    case 'done':
      return [commandLineRow(entry.line, theme), ...replyRows(entry.reply, width, theme)];
  }
}

function queuedRow(
  { line, asked, heldFor }: Extract<OutputEntry, { form: 'queued' }>,
  isLast: boolean,
  width: number,
  theme: Theme,
): ScreenRow {
  const status = asked
    ? 'needs confirmation'
    : `queued${heldFor === undefined ? '' : ` for ${heldFor}`}${isLast ? ', Up to edit' : ''}`;
  return lineWithNote(line, dim(`   ${status}`), width, theme);
}

/** Renders a command line followed by a note. If both do not fit, the command line is truncated. */
function lineWithNote(line: string, note: TextSpan, width: number, theme: Theme): ScreenRow {
  const available = width - rowWidth([...commandLineRow('', theme), note]);
  return [...commandLineRow(truncateEnd(sanitize(line), available, theme.glyphs.more), theme), note];
}

function commandLineRow(line: string, theme: Theme): ScreenRow {
  return [span(`${theme.glyphs.prompt} `, { dim: true }), span(line, { bold: true })];
}

function noteRows(text: string, tone: Tone, width: number): ScreenRow[] {
  return wrapText(span(text).text, width, WRAPPED_ROWS_MAX).map(
    (line): ScreenRow => [span(line, { tone, dim: tone === 'plain' })],
  );
}

const SPINNER_FRAME_MS = 100;

function runningRow(entry: Extract<OutputEntry, { form: 'running' }>, theme: Theme, now: number): ScreenRow {
  const age = Math.max(0, now - entry.since);
  const spinner = theme.glyphs.spin[Math.floor(age / SPINNER_FRAME_MS) % theme.glyphs.spin.length] ?? '';
  const cancelHint = entry.givenUp ? 'cancelling, waiting for the outcome' : '^C to cancel';
  const progress = entry.progress === '' ? [] : [span(`   ${entry.progress}`)];
  return [span(`  ${spinner} `), span(formatDuration(age)), ...progress, dim(`   ${cancelHint}`)];
}

/** Renders a reply: its result at the left, the responding node at the right or below, then any trace and notes. */
export function replyRows(reply: Reply, width: number, theme: Theme): ScreenRow[] {
  const notes = (reply.notes ?? []).flatMap((note) => noteRows(note, 'warn', width - INDENT * 2)).map(indentRow);
  const requested = formatRequestedOutput(reply)?.flatMap((line) => wholeTextRows(line, width - INDENT * 2));
  const trace = (reply.trace === undefined ? [] : formatTrace(reply.trace)).flatMap((line) =>
    wrapRow([span(line)], width - INDENT * 2, theme),
  );
  const rows = requested?.map(indentRow) ?? (reply.ok ? successRows : errorRows)(reply, width, theme);
  return [...rows, ...trace.map(indentRow), ...notes];
}

function successRows(original: Reply, width: number, theme: Theme): ScreenRow[] {
  const reply = { ...original, result: displayedResult(original) };
  const mark = original.unwell
    ? span(`  ${theme.glyphs.flag} `, { tone: 'warn', bold: true })
    : span(`  ${theme.glyphs.ok} `, { tone: 'good', bold: true });
  const isLong = isStoredValue(reply) && isLongValue(reply.result, width);
  const sentence = isStoredValue(reply) && reply.found !== false ? '' : summarizeReply(original);
  const isComplete = isStoredValue(reply) || (sentence !== '' && !showsResultRows(original));
  const renderDetails = reply.parsed !== undefined && isReplyOnlyCopy(reply.parsed) ? dequeuedRows : detailRows;
  const details = (isLong ? longValueRows : isComplete ? () => [] : renderDetails)(
    reply.result,
    width - INDENT * 2,
    theme,
  );
  const origin: ScreenRow = [dim(formatNodeAndLatency(reply))];
  const withStates = (row: ScreenRow) => styleCacheStates(row, cacheStatePatternOf(reply));
  const summary = sentence === '' ? headlineRow(reply) : withStates(sentenceRow(sentence));
  const remark = isStoredValue(reply) && reply.summary !== undefined ? withStates([dim(`   ${reply.summary}`)]) : [];
  const first: ScreenRow = [mark, ...(isLong ? [span(formatValueSize(reply.result))] : summary), ...remark];
  const top = withNodeAndLatency(first, origin, width, theme);
  return [...top, ...(isLong ? details : details.map(withStates)).map(indentRow)];
}

function indentRow(row: ScreenRow): ScreenRow {
  return [span(' '.repeat(INDENT * 2)), ...row];
}

/** Renders a sentence, with text in backticks in the colour of commands. */
function sentenceRow(sentence: string): ScreenRow {
  return sentence
    .split(/(`[^`]+`)/)
    .filter((piece) => piece !== '')
    .map((piece) => span(piece, piece.startsWith('`') ? { tone: 'command' } : {}));
}

/** Renders the first row of a reply that has no summary sentence: the value, or a short description of it. */
function headlineRow(reply: Reply): ScreenRow {
  const { result } = reply;
  if (isStoredValue(reply)) return valueRow(result);
  if (result === null || result === undefined) return [span('done')];
  if (Array.isArray(result) && result.length === 0) return [dim('none')];
  if (isTable(result)) return [span(`${result.length} ${result.length === 1 ? 'row' : 'rows'}`)];
  if (isTextResult(result)) return [span(result.text.split('\n')[0] ?? '', { bold: true })];
  if (isPlainObject(result)) return recordRow(withoutTables(result));
  return valueRow(result);
}

function withoutTables(result: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  return Object.fromEntries(Object.entries(result).filter(([, value]) => !isTable(value)));
}

/** Renders a result below its headline: a table, the tables within an object, or the remaining lines of a text. */
function detailRows(result: unknown, width: number, theme: Theme): ScreenRow[] {
  if (isTable(result)) return listRows(result, width, theme);
  if (isTextResult(result))
    return result.text
      .split('\n')
      .slice(1)
      .flatMap((line) => plainRows(line, width));
  if (!isPlainObject(result)) return [];
  return Object.entries(result).flatMap(([key, value]): ScreenRow[] =>
    isTable(value) ? [[dim(key)], ...tableRows(value, width, theme)] : [],
  );
}

/** Renders a table. A single object that the table would truncate is rendered as wrapped fields instead. */
function listRows(list: readonly Readonly<Record<string, unknown>>[], width: number, theme: Theme): ScreenRow[] {
  const [first, ...others] = list;
  if (first === undefined || others.length > 0 || fitsUntruncated(list, width)) return tableRows(list, width, theme);
  return wrapRow(recordRow(first), width, theme);
}

/** True if the reply is a text, such as that of `help`, which the TUI scrolls to its start. */
export function isTextReply(reply: Reply): boolean {
  return reply.ok && isTextResult(displayedResult(reply));
}

/** Renders permanently dequeued messages in full. If a table would truncate them, each gets its own rows. */
function dequeuedRows(messages: unknown, width: number, theme: Theme): ScreenRow[] {
  if (!isTable(messages)) return [];
  const fitsTable =
    messages.length === 1
      ? !isLongValue(messages[0], width)
      : messages.length <= TABLE_ROWS_MAX &&
        fitsUntruncated(messages, width) &&
        messages.every(({ body }) => wholeValueRow(body) !== null);
  if (fitsTable) return listRows(messages, width, theme);
  return messages.flatMap(({ body, ...rest }) => [
    ...wrapRow(recordRow(rest), width, theme),
    ...wholeValueRows(body, width),
  ]);
}

function isTextResult(result: unknown): result is { readonly text: string } {
  return isPlainObject(result) && typeof result['text'] === 'string';
}

function plainRows(line: string, width: number): ScreenRow[] {
  return wrapText(span(line).text, width, WRAPPED_ROWS_MAX).map((piece): ScreenRow => [span(piece)]);
}

/** Formats the responding node and the latency: `n1 2.1ms`. */
function formatNodeAndLatency(reply: Reply): string {
  return [reply.node, reply.ms === null ? null : formatLatency(reply.ms)].filter((part) => part !== null).join(' ');
}

function withNodeAndLatency(row: ScreenRow, origin: ScreenRow, width: number, theme: Theme): ScreenRow[] {
  if (rowWidth(origin) === 0) return wrapRow(row, width, theme);
  if (rowWidth(row) + 3 + rowWidth(origin) <= width) return [justify(row, origin, width)];
  const rows = wrapRow(row, width, theme);
  const last = rows.at(-1) ?? [];
  const fits = rowWidth(last) + 3 + rowWidth(origin) <= width;
  return fits
    ? [...rows.slice(0, -1), justify(last, origin, width)]
    : [...rows, justify([{ text: '' }], origin, width)];
}

/** Wraps a row at word boundaries with a hanging indent, keeping its styles. Excess rows are truncated. */
function wrapRow(row: ScreenRow, width: number, theme: Theme): ScreenRow[] {
  const rows: ScreenRow[] = [];
  let rest = row;
  while (rowWidth(rest) > width) {
    if (rows.length === WRAPPED_ROWS_MAX - 1) return [...rows, fitRow(rest, width, theme)];
    const text = rest.map((piece) => piece.text).join('');
    const [head = ''] = wrapText(text, width, 2);
    rows.push(sliceRow(rest, 0, head.length));
    const left = text.slice(head.length).trimStart();
    rest = [{ text: ' '.repeat(INDENT * 2) }, ...sliceRow(rest, text.length - left.length, text.length)];
  }
  return [...rows, rest];
}

function errorRows(reply: Reply, width: number, theme: Theme): ScreenRow[] {
  const { error } = reply;
  if (!error) return [[span(`  ${theme.glyphs.fail} `, { tone: 'bad', bold: true }), span('no response')]];
  if (isCleanlyCancelled(reply))
    return withNodeAndLatency([dim('    cancelled')], [dim(formatNodeAndLatency(reply))], width, theme);
  const tone: Tone = error.definite ? 'bad' : 'warn';
  const mark = error.definite ? theme.glyphs.fail : theme.glyphs.unsure;
  const head: ScreenRow = [
    span(`  ${mark} `, { tone, bold: true }),
    span(error.code, { tone, bold: true }),
    ...(error.definite ? [] : [span(' outcome unknown', { tone })]),
    span(`  ${error.message}`),
  ];
  const hint = error.hint === '' ? [] : wrapText(span(error.hint).text, width - INDENT * 2, WRAPPED_ROWS_MAX);
  return [
    ...withNodeAndLatency(head, [dim(formatNodeAndLatency(reply))], width, theme),
    ...hint.map((line): ScreenRow => [dim(`    ${line}`)]),
  ];
}

const ENTRIES_PRINTED_ON_EXIT_MAX = 20;
const LINES_PRINTED_ON_EXIT_MAX = 200;

/** Renders the last output entries as plain lines without escape codes. */
export function exitOutputLines(entries: readonly OutputEntry[], width: number, theme: Theme, now: number): string[] {
  const started = entries.filter((entry) => entry.form !== 'queued').slice(-ENTRIES_PRINTED_ON_EXIT_MAX);
  const finished = started.map((entry) => (entry.form === 'running' ? noResponseNote(entry) : entry));
  return outputRows(finished, width, theme, now)
    .slice(-LINES_PRINTED_ON_EXIT_MAX)
    .map((row) => rowText(row, theme));
}

function noResponseNote({ id, line }: Extract<OutputEntry, { form: 'running' }>): OutputEntry {
  return { form: 'note', id, text: `${line}: no response before exit`, tone: 'warn' };
}

const SHORT_VALUE_ROWS_MAX = 10;

function isLongValue(value: unknown, width: number): boolean {
  const row = wholeValueRow(value);
  return row === null || rowWidth(row) > width * SHORT_VALUE_ROWS_MAX;
}

function formatValueSize(value: unknown): string {
  if (value instanceof Uint8Array) return formatSize(value.length);
  return formatSize(Buffer.byteLength(typeof value === 'string' ? value : formatValue(value)));
}

/** Renders a value in input syntax. It is never truncated, because a dequeued message may exist nowhere else. */
function wholeValueRows(value: unknown, width: number): ScreenRow[] {
  return wholeTextRows(formatValue(value), width);
}

function wholeTextRows(whole: string, width: number): ScreenRow[] {
  if (whole === '') return [[span('')]];
  // Sanitize in pieces, because `sanitize` truncates long texts.
  const text = (whole.match(/.{1,16384}/gsu) ?? []).map(sanitize).join('');
  return wrapWholeText(text, Math.max(1, width)).map((line): ScreenRow => [span(line)]);
}

/** Renders a long value in full, followed by a hint on how to scroll to its start. */
function longValueRows(value: unknown, width: number): ScreenRow[] {
  const rows = wholeValueRows(value, width);
  return [...rows, [dim(`${formatValueSize(value)} in ${rows.length} rows: PgUp scrolls to the start`)]];
}
