/** A value that is too long for a few rows. It may be nowhere else any more, as a message that was taken out: all of it is shown. */
import { write } from '../grammar/write.js';
import { size } from '../spelling.js';
import { linesIn } from '../terminal/cells.js';
import { sanitize } from '../terminal/sanitize.js';
import { dim, rowWidth, type ScreenRow, span } from './row.js';
import { wholeValueRow } from './value.js';

/** Rows that a value may take and still be taken in at a glance. */
const SHORT_ROWS_MAX = 10;

/** True for a value that has to be read by scrolling. */
export function isLongValue(value: unknown, width: number): boolean {
  const row = wholeValueRow(value);
  return row === null || rowWidth(row) > width * SHORT_ROWS_MAX;
}

/** How much there is of a value. */
export function sizeOfValue(value: unknown): string {
  if (value instanceof Uint8Array) return size(value.length);
  return size(Buffer.byteLength(typeof value === 'string' ? value : write(value)));
}

/** All of the value, as it can be typed. */
export function wholeValueRows(value: unknown, width: number): ScreenRow[] {
  // Piece by piece: of a longer text only the beginning is made safe.
  const text = (write(value).match(/.{1,16384}/gsu) ?? []).map(sanitize).join('');
  return linesIn(text, Math.max(1, width)).map((line): ScreenRow => [span(line)]);
}

/** The same, and behind its end how to get to its beginning. */
export function longValueRows(value: unknown, width: number): ScreenRow[] {
  const rows = wholeValueRows(value, width);
  return [...rows, [dim(`${sizeOfValue(value)} in ${rows.length} rows: PgUp scrolls to the start`)]];
}
