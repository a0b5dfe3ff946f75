/** The output of the screen as rows: each line that was typed, its answer, and which node answered how fast. */
import { formatValue } from '../grammar/write.js';
import type { Reply } from '../session/reply.js';
import {
  displayedResult,
  hasRows,
  isCleanlyCancelled,
  isOnlyCopy,
  isStoredValue,
  summarizeReply,
} from '../session/sentences.js';
import type { OutputEntry } from '../session/state.js';
import { formatTrace } from '../session/trace-lines.js';
import { formatDuration, formatLatency, formatSize } from '../spelling.js';
import { truncateEnd, wrapAll, wrapText } from '../terminal/cells.js';
import { sanitize } from '../terminal/sanitize.js';
import type { Look, Tone } from './look.js';
import { dim, fitRow, piecesOf, rowText, rowWidth, type ScreenRow, type Span, span, spread } from './row.js';
import { isReadable, isTable, TABLE_ROWS_MAX, tableRows } from './table.js';
import { isPlainObject, recordRow, valueRow, wholeValueRow } from './value.js';

/** Rows that one text may take before it is cut. */
const TEXT_ROWS_MAX = 12;
const INDENT = 2;
/** Up to this many waiting lines are listed: the running command has to stay in sight. */
const QUEUED_MAX = 3;

/** All entries as rows of at most `width` cells, oldest first. Running commands show their time up to `now`. */
export function outputRows(entries: readonly OutputEntry[], width: number, look: Look, now: number): ScreenRow[] {
  const queued = entries.filter((entry) => entry.form === 'queued');
  const shown = queued.length > QUEUED_MAX + 1 ? QUEUED_MAX : queued.length;
  let seen = 0;
  return entries.flatMap((entry) => {
    if (entry.form !== 'queued') return entryRows(entry, width, look, now);
    seen++;
    if (seen <= shown) return [queuedRow(entry, seen === queued.length, width, look)];
    return seen === shown + 1 ? [[dim(`  and ${queued.length - shown} more queued, Up edits the last`)]] : [];
  });
}

/** The rows of finished entries, which are made once for each width. */
const made = new WeakMap<
  OutputEntry,
  { readonly width: number; readonly look: Look; readonly rows: readonly ScreenRow[] }
>();

function entryRows(
  entry: Exclude<OutputEntry, { form: 'queued' }>,
  width: number,
  look: Look,
  now: number,
): readonly ScreenRow[] {
  if (entry.form === 'running') return [typed(entry.line, look), runningRow(entry, look, now)];
  const known = made.get(entry);
  if (known?.width === width && known.look === look) return known.rows;
  const rows = settledRows(entry, width, look);
  made.set(entry, { width, look, rows });
  return rows;
}

function settledRows(
  entry: Exclude<OutputEntry, { form: 'running' | 'queued' }>,
  width: number,
  look: Look,
): ScreenRow[] {
  switch (entry.form) {
    case 'note':
      return noteRows(entry.text, entry.tone, width);
    case 'dropped':
      return [withNote(entry.line, span('   not run', { tone: 'warn' }), width, look)];
    case 'done':
      return [typed(entry.line, look), ...replyRows(entry.reply, width, look)];
  }
}

function queuedRow(
  { line, asked }: Extract<OutputEntry, { form: 'queued' }>,
  isLast: boolean,
  width: number,
  look: Look,
): ScreenRow {
  const why = asked ? 'needs confirmation' : `queued${isLast ? ', Up to edit' : ''}`;
  return withNote(line, dim(`   ${why}`), width, look);
}

/** A typed line with a note behind it. When both do not fit, the line is cut. */
function withNote(line: string, note: Span, width: number, look: Look): ScreenRow {
  const room = width - rowWidth([...typed('', look), note]);
  return [...typed(truncateEnd(sanitize(line), room, look.glyphs.more), look), note];
}

function typed(line: string, look: Look): ScreenRow {
  return [span(`${look.glyphs.prompt} `, { dim: true }), span(line, { bold: true })];
}

function noteRows(text: string, tone: Tone, width: number): ScreenRow[] {
  return wrapText(span(text).text, width, TEXT_ROWS_MAX).map(
    (line): ScreenRow => [span(line, { tone, dim: tone === 'plain' })],
  );
}

/** How long each picture of the spinner is shown, ms. */
const SPIN_MS = 100;

function runningRow(entry: Extract<OutputEntry, { form: 'running' }>, look: Look, now: number): ScreenRow {
  const age = Math.max(0, now - entry.since);
  const picture = look.glyphs.spin[Math.floor(age / SPIN_MS) % look.glyphs.spin.length] ?? '';
  const how = entry.givenUp ? 'cancelling, waiting for the outcome' : '^C to cancel';
  const progress = entry.progress === '' ? [] : [span(`   ${entry.progress}`)];
  return [span(`  ${picture} `), span(formatDuration(age)), ...progress, dim(`   ${how}`)];
}

/** The rows of a reply: mark and value at the left; at the right, or below when there is no room, who answered; and the notes last. */
export function replyRows(answered: Reply, width: number, look: Look): ScreenRow[] {
  const notes = (answered.notes ?? []).flatMap((note) => noteRows(note, 'warn', width - INDENT * 2)).map(indented);
  const trace = (answered.trace === undefined ? [] : formatTrace(answered.trace)).flatMap((line) =>
    wrapRow([span(line)], width - INDENT * 2, look),
  );
  return [...(answered.ok ? answerRows : errorRows)(answered, width, look), ...trace.map(indented), ...notes];
}

function answerRows(answered: Reply, width: number, look: Look): ScreenRow[] {
  const reply = { ...answered, result: displayedResult(answered) };
  const mark = answered.unwell
    ? span(`  ${look.glyphs.flag} `, { tone: 'warn', bold: true })
    : span(`  ${look.glyphs.ok} `, { tone: 'good', bold: true });
  const isLong = isStoredValue(reply) && isLongValue(reply.result, width);
  const sentence = isStoredValue(reply) && reply.found !== false ? '' : summarizeReply(answered);
  const isSaid = isStoredValue(reply) || (sentence !== '' && !hasRows(answered));
  const rest = reply.parsed !== undefined && isOnlyCopy(reply.parsed) ? takenRows : below;
  const more = (isLong ? longValueRows : isSaid ? () => [] : rest)(reply.result, width - INDENT * 2, look);
  const proof: ScreenRow = [dim(proofText(reply))];
  const said = sentence === '' ? headline(reply) : sentenceRow(sentence);
  const first: ScreenRow = [mark, ...(isLong ? [span(sizeOfValue(reply.result))] : said)];
  const top = withProof(first, proof, width, look);
  return [...top, ...more.map(indented)];
}

function indented(row: ScreenRow): ScreenRow {
  return [span(' '.repeat(INDENT * 2)), ...row];
}

/** A sentence. What stands in backquotes can be typed, and has the colour of commands. */
function sentenceRow(sentence: string): ScreenRow {
  return sentence
    .split(/(`[^`]+`)/)
    .filter((piece) => piece !== '')
    .map((piece) => span(piece, piece.startsWith('`') ? { tone: 'command' } : {}));
}

/** The text behind the mark when there is no sentence: the value, or a summary of it. */
function headline(reply: Reply): ScreenRow {
  const { result } = reply;
  if (isStoredValue(reply)) return valueRow(result);
  if (result === null || result === undefined) return [span('done')];
  if (Array.isArray(result) && result.length === 0) return [dim('none')];
  if (isTable(result)) return [span(`${result.length} ${result.length === 1 ? 'row' : 'rows'}`)];
  if (isPage(result)) return [span(result.text.split('\n')[0] ?? '', { bold: true })];
  if (isPlainObject(result)) return recordRow(withoutTables(result));
  return valueRow(result);
}

function withoutTables(result: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  return Object.fromEntries(Object.entries(result).filter(([, value]) => !isTable(value)));
}

/** The rows below the first: a table, the tables in an object, each under its name, or the rest of a text. */
function below(result: unknown, width: number, look: Look): ScreenRow[] {
  if (isTable(result)) return listRows(result, width, look);
  if (isPage(result))
    return result.text
      .split('\n')
      .slice(1)
      .flatMap((line) => plainRows(line, width));
  if (!isPlainObject(result)) return [];
  return Object.entries(result).flatMap(([key, value]): ScreenRow[] =>
    isTable(value) ? [[dim(key)], ...tableRows(value, width, look)] : [],
  );
}

/** A table. A single object that a table would cut, such as a message with a long body, is shown by its fields. */
function listRows(list: readonly Readonly<Record<string, unknown>>[], width: number, look: Look): ScreenRow[] {
  const [first, ...others] = list;
  if (first === undefined || others.length > 0 || isReadable(list, width)) return tableRows(list, width, look);
  return wrapRow(recordRow(first), width, look);
}

/** True for a reply that people read from its beginning, such as that of `help`. */
export function isText(reply: Reply): boolean {
  return reply.ok && isPage(displayedResult(reply));
}

/** Messages that were taken out of their queue for good. Nothing of them is cut: if a table would cut them, each has rows of its own. */
function takenRows(messages: unknown, width: number, look: Look): ScreenRow[] {
  if (!isTable(messages)) return [];
  const isWhole =
    messages.length === 1
      ? !isLongValue(messages[0], width)
      : messages.length <= TABLE_ROWS_MAX &&
        isReadable(messages, width) &&
        messages.every(({ body }) => wholeValueRow(body) !== null);
  if (isWhole) return listRows(messages, width, look);
  return messages.flatMap(({ body, ...rest }) => [
    ...wrapRow(recordRow(rest), width, look),
    ...wholeValueRows(body, width),
  ]);
}

/** True for a result that is a text for people. */
function isPage(result: unknown): result is { readonly text: string } {
  return isPlainObject(result) && typeof result['text'] === 'string';
}

function plainRows(line: string, width: number): ScreenRow[] {
  return wrapText(span(line).text, width, TEXT_ROWS_MAX).map((piece): ScreenRow => [span(piece)]);
}

/** Who answered, and how fast: `n1 2.1ms`. */
function proofText(reply: Reply): string {
  return [reply.node, reply.ms === null ? null : formatLatency(reply.ms)].filter((part) => part !== null).join(' ');
}

function withProof(row: ScreenRow, proof: ScreenRow, width: number, look: Look): ScreenRow[] {
  if (rowWidth(proof) === 0) return wrapRow(row, width, look);
  if (rowWidth(row) + 3 + rowWidth(proof) <= width) return [spread(row, proof, width)];
  const rows = wrapRow(row, width, look);
  const last = rows.at(-1) ?? [];
  const fits = rowWidth(last) + 3 + rowWidth(proof) <= width;
  return fits ? [...rows.slice(0, -1), spread(last, proof, width)] : [...rows, spread([{ text: '' }], proof, width)];
}

/** Breaks a long row between words, and indents what follows. Colours stay. Text beyond the last row is cut, with a mark. */
function wrapRow(row: ScreenRow, width: number, look: Look): ScreenRow[] {
  const rows: ScreenRow[] = [];
  let rest = row;
  while (rowWidth(rest) > width) {
    if (rows.length === TEXT_ROWS_MAX - 1) return [...rows, fitRow(rest, width, look)];
    const text = rest.map((piece) => piece.text).join('');
    const [head = ''] = wrapText(text, width, 2);
    rows.push(piecesOf(rest, 0, head.length));
    const left = text.slice(head.length).trimStart();
    rest = [{ text: ' '.repeat(INDENT * 2) }, ...piecesOf(rest, text.length - left.length, text.length)];
  }
  return [...rows, rest];
}

function errorRows(reply: Reply, width: number, look: Look): ScreenRow[] {
  const { error } = reply;
  if (!error) return [[span(`  ${look.glyphs.fail} `, { tone: 'bad', bold: true }), span('no response')]];
  if (isCleanlyCancelled(reply)) return withProof([dim('    cancelled')], [dim(proofText(reply))], width, look);
  const tone: Tone = error.definite ? 'bad' : 'warn';
  const mark = error.definite ? look.glyphs.fail : look.glyphs.unsure;
  const head: ScreenRow = [
    span(`  ${mark} `, { tone, bold: true }),
    span(error.code, { tone, bold: true }),
    ...(error.definite ? [] : [span(' outcome unknown', { tone })]),
    span(`  ${error.message}`),
  ];
  const hint = error.hint === '' ? [] : wrapText(span(error.hint).text, width - INDENT * 2, TEXT_ROWS_MAX);
  return [
    ...withProof(head, [dim(proofText(reply))], width, look),
    ...hint.map((line): ScreenRow => [dim(`    ${line}`)]),
  ];
}

/** Entries that are printed at the end. */
const FAREWELL_ENTRIES_MAX = 20;
/** Lines that are printed at the end. */
const FAREWELL_LINES_MAX = 200;

/** The last entries as lines without codes, in `width` cells. */
export function outputLines(entries: readonly OutputEntry[], width: number, look: Look, now: number): string[] {
  const begun = entries.filter((entry) => entry.form !== 'queued').slice(-FAREWELL_ENTRIES_MAX);
  return begun
    .flatMap((entry) => outputRows([entry.form === 'running' ? unanswered(entry) : entry], width, look, now))
    .slice(-FAREWELL_LINES_MAX)
    .map((row) => rowText(row, look));
}

function unanswered({ id, line }: Extract<OutputEntry, { form: 'running' }>): OutputEntry {
  return { form: 'note', id, text: `${line}: no response before exit`, tone: 'warn' };
}

/** Rows that a value may take and still be taken in at a glance. */
const SHORT_ROWS_MAX = 10;

/** True for a value that has to be read by scrolling. */
function isLongValue(value: unknown, width: number): boolean {
  const row = wholeValueRow(value);
  return row === null || rowWidth(row) > width * SHORT_ROWS_MAX;
}

/** How much there is of a value. */
function sizeOfValue(value: unknown): string {
  if (value instanceof Uint8Array) return formatSize(value.length);
  return formatSize(Buffer.byteLength(typeof value === 'string' ? value : formatValue(value)));
}

/** The whole value, as it can be typed. It is never truncated: a dequeued message may exist nowhere else. */
function wholeValueRows(value: unknown, width: number): ScreenRow[] {
  // Piece by piece: of a longer text only the beginning is made safe.
  const text = (formatValue(value).match(/.{1,16384}/gsu) ?? []).map(sanitize).join('');
  return wrapAll(text, Math.max(1, width)).map((line): ScreenRow => [span(line)]);
}

/** The same, and behind its end how to get to its beginning. */
function longValueRows(value: unknown, width: number): ScreenRow[] {
  const rows = wholeValueRows(value, width);
  return [...rows, [dim(`${sizeOfValue(value)} in ${rows.length} rows: PgUp scrolls to the start`)]];
}
