/** Builds the console's rows (output, popup and prompt), and computes scrolling and the cursor position. */

import type { CursorPosition } from '../../terminal/frame-writer.js';
import { confirmationKeys } from '../state/answers.js';
import { formatKeys, REWIND_BINDINGS } from '../state/key-bindings.js';
import type { ScreenState } from '../state/screen-state.js';
import { canSuggestWrites, isStatusForbidden, scrolledState } from '../state/selectors.js';
import { BOX_FRAME_WIDTH } from './box.js';
import { browserCursor } from './browser-rows.js';
import { computeLayout, type ScreenLayout } from './layout.js';
import { nodePaneScrollRange } from './node-panes.js';
import { isTextReply, outputRows } from './output-rows.js';
import { hasWrappedEntries, PANELS } from './panel-registry.js';
import { completionRows, confirmationRows } from './popup.js';
import { type PromptRow, promptRow } from './prompt-row.js';
import { type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

export interface ConsoleRows {
  readonly output: readonly ScreenRow[];
  readonly popup: readonly ScreenRow[];
  readonly prompt: PromptRow;
  readonly hiddenRowsAbove: number;
  readonly hiddenRowsBelow: number;
  /** True if the output has changed since the user began to scroll it. */
  readonly hasNewOutput: boolean;
}

export function consoleRows(state: ScreenState, layout: ScreenLayout, hint: string, theme: Theme): ConsoleRows {
  const { outputWidth } = layout;
  const popup = popupRows(state, layout, theme);
  const height = Math.max(0, layout.outputHeight - popup.length);
  // While a panel is open, the scroll offset applies to the panel rather than the output.
  const { output, scroll } = state.open === null ? scrolledState(state) : { output: state.output, scroll: 0 };
  const all = outputRows(output, outputWidth, theme, state.now);
  const hiddenRowsBelow = Math.min(scroll, Math.max(0, all.length - height));
  const end = all.length - hiddenRowsBelow;
  const start = Math.max(0, end - height);
  const visible = all.length === 0 ? welcomeRows(state, height, state.past !== null) : all.slice(start, end);
  const blank: ScreenRow[] = Array.from({ length: Math.max(0, height - visible.length) }, () => []);
  const prompt = promptRow(state.editor, state.view.use, hint, outputWidth, theme);
  const hasNewOutput =
    output.length !== state.output.length ||
    output.some(({ id, form }, i) => id !== state.output[i]?.id || form !== state.output[i]?.form);
  return { output: [...visible, ...blank], popup, prompt, hiddenRowsAbove: start, hiddenRowsBelow, hasNewOutput };
}

function popupRows(state: ScreenState, layout: ScreenLayout, theme: Theme): ScreenRow[] {
  const rows = Math.max(1, layout.outputHeight - 1);
  const { question, editor } = state;
  if (editor.completion) return completionRows(editor.completion, rows, theme);
  if (question === null) return [];
  const keys = confirmationKeys(state);
  const instruction = keys === null ? 'To answer, first enter or clear your line.' : `${keys} for yes, Esc for no`;
  const text = confirmationRows(question, layout.outputWidth, theme).slice(0, Math.max(1, rows - 1));
  return [...text, [span(`  ${instruction}`, { tone: 'warn' })]];
}

/** Suggestions for an empty console: a command, a follow-up command and a description. */
function welcomeExamples(state: ScreenState): (readonly [string, string, string])[] {
  const { nodes } = state;
  const follow = ['tail', 'panel raft', 'follow each node, compare Raft logs'] as const;
  if (isStatusForbidden(state))
    return [
      ['queues', 'locks', 'list your queues and locks'],
      ['keys', 'ls', 'list your keys and files'],
    ];
  if (!canSuggestWrites(state)) return [['queues', 'health', 'list the queues, check the cluster'], follow];
  return [
    ['enqueue 5', 'dequeue', 'send and receive a value'],
    // Only a `memory` write shows state M, and it needs a second node.
    ...(nodes['n2'] === undefined
      ? [['write city Oslo', 'read city', 'write a key, then read it'] as const]
      : ([
          ['write city Oslo --durability memory', '', 'cache a key in state M (modified)'],
          ['read city @n2', 'write city Rome', 'share it (S), then invalidate it (I)'],
        ] as const)),
    // Only the supervisor of a local cluster can restart a node.
    ...(nodes['n1']?.process ? [['kill leader', 'start leader', 'watch an election, restart the node'] as const] : []),
    follow,
  ];
}

function welcomeRows(state: ScreenState, height: number, isRewound: boolean): ScreenRow[] {
  if (isRewound) return height < REWIND_BINDINGS.length ? [] : rewindHelpRows();
  const examples = welcomeExamples(state).slice(0, Math.max(0, height - 1));
  if (examples.length === 0) return [];
  return [
    [span('Try these commands, or type '), span('help', { tone: 'command' }), span(' for more:')],
    ...examples.map(
      ([first, second, description]): ScreenRow => [
        span('  '),
        span(`${first.padEnd(20)}${second}`.padEnd(37), { tone: 'command' }),
        span(description),
      ],
    ),
  ];
}

const PANEL_FRAME_ROWS = 3;

function rewindHelpRows(): ScreenRow[] {
  return REWIND_BINDINGS.map((binding) => [
    span(formatKeys(binding).padEnd(24), { tone: 'command' }),
    span(binding.help),
  ]);
}

/** Returns the page size and maximum scroll offset of the open panel, or else of the output. */
export function scrollRange(current: ScreenState, theme: Theme): { readonly page: number; readonly max: number } {
  const layout = computeLayout(current);
  const state = scrolledState(current);
  if (state.open === 'logs') return nodePaneScrollRange(state, layout);
  if (state.open !== null) {
    const visible = (layout.bands[0]?.height ?? 0) - PANEL_FRAME_ROWS;
    const panel = PANELS[state.open];
    if (!hasWrappedEntries(state.open))
      return { page: Math.max(1, visible - 1), max: Math.max(0, panel.count(state) - visible) };
    const viewport = { width: layout.columns - BOX_FRAME_WIDTH, offset: state.scroll, rows: visible + 1 };
    const shown = panel.renderTable(state, viewport, theme).filter(([time]) => time?.text.trim()).length;
    // A page is the entries that are displayed, so that paging skips none.
    return { page: Math.max(1, shown - 1), max: Math.max(0, panel.count(state) - shown) };
  }
  const height = Math.max(1, layout.outputHeight - popupRows(current, layout, theme).length);
  const all = outputRows(state.output, layout.outputWidth, theme, state.now).length;
  return { page: Math.max(1, height - 1), max: Math.max(0, all - height) };
}

/** Returns the scroll offset that shows a text reply, such as help, from its start; 0 if none is needed. */
export function textScrollOffset(state: ScreenState, id: number, theme: Theme): number {
  const layout = computeLayout(state);
  const entry = state.output.find((other) => other.id === id);
  if (entry?.form !== 'done' || !isTextReply(entry.reply)) return 0;
  const entries = state.output.slice(state.output.indexOf(entry));
  const rowCount = outputRows(entries, layout.outputWidth, theme, state.now).length;
  return Math.max(0, rowCount - Math.max(1, layout.outputHeight - popupRows(state, layout, theme).length));
}

/** Returns the terminal cursor's position in the prompt, or null if no prompt is displayed. */
export function cursorPosition(state: ScreenState, hint: string, theme: Theme): CursorPosition | null {
  const layout = computeLayout(state);
  if (layout.mode === 'tiny' || state.help) return null;
  if (state.browser.isOpen) return browserCursor(state, theme);
  const { cursor } = consoleRows(state, layout, hint, theme).prompt;
  return layout.mode === 'bare'
    ? { row: layout.rows - 1, column: cursor }
    : { row: layout.rows - 2, column: cursor + 2 };
}
