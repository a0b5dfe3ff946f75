/** The prompt as a row: what is typed, the cursor in it, and the signature of the word at the right. */
import type { EditorState } from '../editor/editor.js';
import { AUTO } from '../session/view.js';
import { displayWidth, truncateEnd, truncateStart } from '../terminal/cells.js';
import { sanitize } from '../terminal/sanitize.js';
import type { Look } from './look.js';
import { dim, fitRow, rowWidth, type ScreenRow, type Span, span, spread } from './row.js';

/** The row and the column of the cursor in it. */
export interface PromptRow {
  readonly row: ScreenRow;
  readonly cursor: number;
}

/** Cells kept free behind the cursor. */
const AHEAD = 2;

/** The prompt in `width` cells. `use` is the node that was chosen, or 'auto'. */
export function promptRow(editor: EditorState, use: string, hint: string, width: number, look: Look): PromptRow {
  const head = promptHead(editor, use, look);
  const { line } = editor;
  return typedRow(head, line.text.slice(0, line.cursor), line.text.slice(line.cursor), hint, width, look);
}

/** The prompt while a question waits for its answer. */
export function answerRow(width: number, look: Look): PromptRow {
  const head: ScreenRow = [span(`y for yes, Esc for no ${look.glyphs.prompt} `, { tone: 'warn', bold: true })];
  return typedRow(head, '', '', '', width, look);
}

function promptHead(editor: EditorState, use: string, look: Look): ScreenRow {
  const { search } = editor;
  if (search) {
    const style = search.failed ? ({ tone: 'bad' } as const) : ({ tone: 'command' } as const);
    return [span(`${search.failed ? 'not found' : 'search'} "${search.query}" `, style)];
  }
  const node: readonly Span[] = use === AUTO ? [] : [span(use, { tone: 'command' })];
  return [...node, span(`${look.glyphs.prompt} `, { tone: 'good', bold: true })];
}

/** A window on the line that keeps the cursor in sight. */
function typedRow(head: ScreenRow, before: string, after: string, hint: string, width: number, look: Look): PromptRow {
  const shownHead = rowWidth(head) > width / 2 ? fitRow(head, Math.floor(width / 2), look) : head;
  const left = rowWidth(shownHead);
  const room = Math.max(1, width - left - AHEAD);
  const start = truncateStart(sanitize(before), room, look.glyphs.more);
  const cursor = left + displayWidth(start);
  const rest = truncateEnd(sanitize(after), Math.max(0, width - cursor), look.glyphs.more);
  const typed: ScreenRow = [...shownHead, { text: start }, { text: rest }];
  const ghost: ScreenRow = hint === '' ? [] : [dim(hint)];
  return { row: spread(typed, ghost, width), cursor: Math.min(cursor, width - 1) };
}
