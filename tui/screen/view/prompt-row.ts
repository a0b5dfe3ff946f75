/** Renders the prompt row: the input line, the cursor, and the command's usage at the right. */

import { AUTO_SELECTION } from '../../connection/selection.js';
import { escapeHidden } from '../../syntax/format-value.js';
import { displayWidth, truncateEnd, truncateStart } from '../../terminal/cells.js';
import { sanitize } from '../../terminal/sanitize.js';
import type { EditorState } from '../editor/editor.js';
import { dim, fitRow, justify, rowWidth, type ScreenRow, span, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

export interface PromptRow {
  readonly row: ScreenRow;
  readonly cursor: number;
}

const CURSOR_MARGIN = 2;
/** Only this many UTF-16 units on each side of the cursor are rendered, so that a frame costs the same for any line. */
const RENDERED_LENGTH_MAX = 4096;

/** Renders the prompt. `use` is the node that the user has selected to receive commands, or 'auto'. */
export function promptRow(editor: EditorState, use: string, hint: string, width: number, theme: Theme): PromptRow {
  const prefix = promptPrefix(editor, use, theme);
  const { text, cursor } = editor.line;
  const before = text.slice(Math.max(0, cursor - RENDERED_LENGTH_MAX), cursor);
  return inputRow(prefix, before, text.slice(cursor, cursor + RENDERED_LENGTH_MAX), hint, width, theme);
}

function promptPrefix(editor: EditorState, use: string, theme: Theme): ScreenRow {
  const { search } = editor;
  if (search) {
    const style = search.failed ? ({ tone: 'bad' } as const) : ({ tone: 'command' } as const);
    return [span(`${search.failed ? 'not found' : 'search'} "${search.query}" `, style)];
  }
  if (editor.line.isIncomplete) return [span(`incomplete ${theme.glyphs.prompt} `, { tone: 'bad', bold: true })];
  const node: readonly TextSpan[] = use === AUTO_SELECTION ? [] : [span(use, { tone: 'command' })];
  return [...node, span(`${theme.glyphs.prompt} `, { tone: 'good', bold: true })];
}

/** Makes the tabs and other control characters of a command visible, because they become part of its arguments. */
export function showControls(text: string, theme: Theme): string {
  return sanitize(text.replaceAll('\t', theme.ascii ? '^I' : '⇥').replace(/\p{Cc}/gu, escapeHidden));
}

/** Renders the input line, scrolled horizontally so that the cursor stays visible. */
function inputRow(
  prefix: ScreenRow,
  before: string,
  after: string,
  hint: string,
  width: number,
  theme: Theme,
): PromptRow {
  const fittedPrefix = rowWidth(prefix) > width / 2 ? fitRow(prefix, Math.floor(width / 2), theme) : prefix;
  const prefixWidth = rowWidth(fittedPrefix);
  const available = Math.max(1, width - prefixWidth - CURSOR_MARGIN);
  const start = truncateStart(showControls(before, theme), available, theme.glyphs.more);
  const cursor = prefixWidth + displayWidth(start);
  const rest = truncateEnd(showControls(after, theme), Math.max(0, width - cursor), theme.glyphs.more);
  const input: ScreenRow = [...fittedPrefix, { text: start }, { text: rest }];
  const hintRow: ScreenRow = hint === '' ? [] : [dim(hint)];
  return { row: justify(input, hintRow, width), cursor: Math.min(cursor, width - 1) };
}
