/** The lower part of the screen put together: output, what is open above the prompt, the prompt, and where the cursor is. */
import { formatKeys, REWIND_BINDINGS } from '../keys.js';
import type { ScreenState } from '../session/state.js';
import type { CursorPosition } from '../terminal/frame-out.js';
import { type Layout, layoutOf } from './layout.js';
import type { Look } from './look.js';
import { isText, outputRows } from './output-rows.js';
import { PANELS } from './panel-table.js';
import { completionRows, questionRows } from './popup.js';
import { answerRow, type PromptRow, promptRow } from './prompt-row.js';
import { type ScreenRow, span } from './row.js';

/** The rows of the console, before they are framed. */
export interface ConsoleRows {
  readonly output: readonly ScreenRow[];
  readonly popup: readonly ScreenRow[];
  readonly prompt: PromptRow;
  /** Rows of output above and below those shown. */
  readonly above: number;
  readonly below: number;
}

/** All of the console at a layout. `hint` is the signature of the word being typed. */
export function consoleRows(state: ScreenState, layout: Layout, hint: string, look: Look): ConsoleRows {
  const { width } = layout;
  const popup = popupRows(state, layout, look);
  const room = Math.max(0, layout.output - popup.length);
  const all = outputRows(state.output, width, look, state.now);
  // An open panel is what is scrolled then.
  const scroll = state.open === null ? state.scroll : 0;
  const below = Math.min(scroll, Math.max(0, all.length - room));
  const end = all.length - below;
  const start = Math.max(0, end - room);
  const shown = all.length === 0 ? welcome(room, state.past !== null) : all.slice(start, end);
  const blank: ScreenRow[] = Array.from({ length: Math.max(0, room - shown.length) }, () => []);
  const prompt = state.question ? answerRow(width, look) : promptRow(state.editor, state.view.use, hint, width, look);
  return { output: [...shown, ...blank], popup, prompt, above: start, below };
}

function popupRows(state: ScreenState, layout: Layout, look: Look): ScreenRow[] {
  const rows = Math.max(1, layout.output - 1);
  if (state.question) return questionRows(state.question, layout.width, look).slice(0, rows);
  const { completion } = state.editor;
  return completion ? completionRows(completion, rows, look) : [];
}

/** What to try first: each command, and what shows what it did. */
const PAIRS = [
  ['enqueue 5', 'dequeue', 'send and receive a value'],
  ['write city Oslo', 'read city @n2', 'write a key, read it on another node'],
  ['kill n1', 'start n1', 'crash a node, then restart it'],
] as const;

function welcome(room: number, isPast: boolean): ScreenRow[] {
  if (isPast) return room < REWIND_BINDINGS.length ? [] : stepRows();
  if (room < PAIRS.length + 1) return [];
  const typed = (text: string, width: number) => span(text.padEnd(width), { tone: 'command' });
  return [
    [span('Try these commands, or type '), span('help', { tone: 'command' }), span(' to list all:')],
    ...PAIRS.map(([first, then, what]): ScreenRow => [span('  '), typed(first, 17), typed(then, 15), span(what)]),
  ];
}

/** Edges and head. */
const PANEL_FRAME = 3;

/** What leads from one moment to another. */
function stepRows(): ScreenRow[] {
  return REWIND_BINDINGS.map((row) => [span(formatKeys(row).padEnd(24), { tone: 'command' }), span(row.help)]);
}

/** How far what is open, or else the output, can be scrolled, and by how much a page is. */
export function scrollRange(state: ScreenState, look: Look): { readonly page: number; readonly max: number } {
  const layout = layoutOf(state);
  if (state.open !== null) {
    const shown = (layout.bands[0]?.height ?? 0) - PANEL_FRAME;
    return { page: Math.max(1, shown - 1), max: Math.max(0, PANELS[state.open].count(state) - shown) };
  }
  const room = Math.max(1, layout.output - popupRows(state, layout, look).length);
  const all = outputRows(state.output, layout.width, look, state.now).length;
  return { page: Math.max(1, room - 1), max: Math.max(0, all - room) };
}

/** How far to scroll up so that a text that has just come begins at the top; 0 where all of it is in sight. */
export function scrollToText(state: ScreenState, id: number, look: Look): number {
  const layout = layoutOf(state);
  const entry = state.output.find((one) => one.id === id);
  if (entry?.form !== 'done' || !isText(entry.reply)) return 0;
  const from = outputRows(state.output.slice(state.output.indexOf(entry)), layout.width, look, state.now).length;
  return Math.max(0, from - Math.max(1, layout.output - popupRows(state, layout, look).length));
}

/** Where the cursor stands; null where there is no prompt. */
export function cursorPlace(state: ScreenState, hint: string, look: Look): CursorPosition | null {
  const layout = layoutOf(state);
  if (layout.form === 'tiny' || state.help) return null;
  const { cursor } = consoleRows(state, layout, hint, look).prompt;
  return layout.form === 'bare'
    ? { row: layout.rows - 1, column: cursor }
    : { row: layout.rows - 2, column: cursor + 2 };
}
