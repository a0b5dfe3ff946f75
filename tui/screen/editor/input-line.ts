/** The input line with its cursor, kill buffer and undo stack. Every edit is a pure function from line to line. */
import { LINE_BYTES_MAX } from '../../syntax/limits.js';
import { keepNewest } from './history.js';
import {
  characterBefore,
  graphemeAfter,
  graphemeBefore,
  tokenStartBefore,
  wordEndAfter,
  wordStartBefore,
} from './text-boundaries.js';

/** The maximum length of the input line, in UTF-16 units. The prompt holds every line that the parser accepts. */
export const LINE_LENGTH_MAX = LINE_BYTES_MAX;
const UNDO_STEPS_MAX = 200;

export interface TextWithCursor {
  readonly text: string;
  /** A UTF-16 index from 0 to `text.length`. It is on a grapheme boundary, unless a deletion has joined two. */
  readonly cursor: number;
  /** True if input for this line was rejected. The line must not run, and stays incomplete until it is emptied. */
  readonly isIncomplete: boolean;
}

export interface InputLine extends TextWithCursor {
  /** The text that ^K, ^U, ^W or Alt-D last cut, and that ^Y pastes. */
  readonly cutText: string;
  readonly undo: readonly TextWithCursor[];
  /** The kind of the last edit. Consecutive cuts are joined, and consecutive typing is one undo step. */
  readonly last: 'typing' | 'kill' | 'other';
}

export const EMPTY_LINE: InputLine = { text: '', cursor: 0, isIncomplete: false, cutText: '', undo: [], last: 'other' };

type LineEditFunction = (line: InputLine) => InputLine;

export const LINE_EDITS = {
  'cursor.left': (line) => moveCursor(line, graphemeBefore(line.text, line.cursor)),
  'cursor.right': (line) => moveCursor(line, graphemeAfter(line.text, line.cursor)),
  'cursor.word-left': (line) => moveCursor(line, wordStartBefore(line.text, line.cursor)),
  'cursor.word-right': (line) => moveCursor(line, wordEndAfter(line.text, line.cursor)),
  'cursor.home': (line) => moveCursor(line, 0),
  'cursor.end': (line) => moveCursor(line, line.text.length),
  'delete.left': (line) => deleteRange(line, characterBefore(line.text, line.cursor), line.cursor),
  'delete.right': (line) => deleteRange(line, line.cursor, graphemeAfter(line.text, line.cursor)),
  'kill.to-end': (line) => killRange(line, line.cursor, line.text.length),
  'kill.to-start': (line) => killRange(line, 0, line.cursor),
  'kill.chunk-left': (line) => killRange(line, tokenStartBefore(line.text, line.cursor), line.cursor),
  'kill.word-left': (line) => killRange(line, wordStartBefore(line.text, line.cursor), line.cursor),
  'kill.word-right': (line) => killRange(line, line.cursor, wordEndAfter(line.text, line.cursor)),
  yank: (line) => insert(line, line.cutText),
  transpose,
  undo,
  clear: (line) => deleteRange(line, 0, line.text.length),
  'input.reject': rejectInput,
} as const satisfies Record<string, LineEditFunction>;

export type LineEditName = keyof typeof LINE_EDITS;

/** Inserts `text` at the cursor. If it does not fit, inserts nothing and marks the line as incomplete. */
export function typeText(line: InputLine, text: string): InputLine {
  const next = insert(line, text);
  if (next === line || line.last !== 'typing' || text === ' ') return { ...next, last: 'typing' };
  // Consecutive characters are undone together, so add no undo step.
  return { ...next, undo: line.undo, last: 'typing' };
}

export function replaceBeforeCursor(line: InputLine, from: number, text: string): InputLine {
  const head = line.text.slice(0, from) + text;
  const newText = head + line.text.slice(line.cursor);
  if (newText.length > LINE_LENGTH_MAX) return line;
  return { ...pushUndo(line), text: newText, cursor: head.length, last: 'other' };
}

/** Replaces the whole text and moves the cursor to the end, without an undo step, as for history browsing. */
export function setText(line: InputLine, text: string): InputLine {
  return { ...line, text, cursor: text.length, last: 'other' };
}

function insert(line: InputLine, text: string): InputLine {
  if (text === '') return line;
  if (line.text.length + text.length > LINE_LENGTH_MAX) return rejectInput(line);
  const { cursor } = line;
  const newText = line.text.slice(0, cursor) + text + line.text.slice(cursor);
  // A combining mark joins the preceding character, so the cursor moves past the whole grapheme.
  const position = cursor + text.length;
  const boundary = position === newText.length ? position : graphemeAfter(newText, position - 1);
  return { ...pushUndo(line), text: newText, cursor: boundary, last: 'other' };
}

function rejectInput(line: InputLine): InputLine {
  return { ...line, isIncomplete: line.text !== '' };
}

function moveCursor(line: InputLine, cursor: number): InputLine {
  return { ...line, cursor, last: 'other' };
}

function deleteRange(line: InputLine, from: number, to: number): InputLine {
  if (from === to) return line;
  const text = line.text.slice(0, from) + line.text.slice(to);
  return { ...pushUndo(line), text, cursor: from, isIncomplete: line.isIncomplete && text !== '', last: 'other' };
}

function killRange(line: InputLine, from: number, to: number): InputLine {
  if (from === to) return line;
  const piece = line.text.slice(from, to);
  const isForward = from === line.cursor;
  const before = line.last === 'kill' ? line.cutText : '';
  return { ...deleteRange(line, from, to), cutText: isForward ? before + piece : piece + before, last: 'kill' };
}

/** Swaps the graphemes around the cursor, or the last two if the cursor is at the end. */
function transpose(line: InputLine): InputLine {
  const { text } = line;
  const middle = line.cursor === text.length ? graphemeBefore(text, line.cursor) : line.cursor;
  const from = graphemeBefore(text, middle);
  const to = graphemeAfter(text, middle);
  if (from === middle || middle === to) return line;
  const swapped = text.slice(0, from) + text.slice(middle, to) + text.slice(from, middle) + text.slice(to);
  return { ...pushUndo(line), text: swapped, cursor: to, last: 'other' };
}

function undo(line: InputLine): InputLine {
  const before = line.undo.at(-1);
  if (!before) return line;
  return { ...line, ...before, undo: line.undo.slice(0, -1), last: 'other' };
}

function pushUndo(line: InputLine): InputLine {
  const { text, cursor, isIncomplete } = line;
  const steps = [...line.undo, { text, cursor, isIncomplete }];
  return { ...line, undo: keepNewest(steps, UNDO_STEPS_MAX, (step) => step.text.length) };
}
