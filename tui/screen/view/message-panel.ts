/** The messages panel: animates messages between nodes, newest first, and marks the lost ones. */
import type { PeerMessageView, ScreenState } from '../state/screen-state.js';
import type { LivePanel } from './live-panel.js';
import { dim, type ScreenRow, span, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

const ARROW_WIDTH = 9;

export const MESSAGE_PANEL: LivePanel = {
  name: 'messages',
  count: ({ messages }) => messages.length,
  renderTable: (state, { offset, rows }, theme) => [
    [dim(`FROM ${' '.repeat(ARROW_WIDTH - 1)}TO  MESSAGE`)],
    ...state.messages.slice(offset, offset + rows - 1).map((message) => messageRow(state, message, theme)),
  ],
  renderSummary: (state, theme) =>
    state.messages.slice(0, 2).flatMap((message) => [...messageRow(state, message, theme), dim('  ')]),
};

function messageRow({ now }: ScreenState, message: PeerMessageView, theme: Theme): ScreenRow {
  const { from, to, text, due } = message;
  const isInFlight = due !== null && due > now;
  const tone = due === null ? 'bad' : isInFlight ? 'command' : 'plain';
  const arrow = arrowSpans(message, now, theme);
  return [span(`${from} `), ...arrow, span(` ${to}  `), span(text, { tone, dim: !isInFlight })];
}

function arrowSpans({ sent, due }: PeerMessageView, now: number, { glyphs }: Theme): TextSpan[] {
  const half = ARROW_WIDTH >> 1;
  if (due === null) return [dim(glyphs.bar.repeat(half)), span(glyphs.down, { tone: 'bad' }), dim(' '.repeat(half))];
  if (due <= now) return [dim(glyphs.bar.repeat(ARROW_WIDTH - 1) + glyphs.pick)];
  const travelled = Math.min(ARROW_WIDTH - 1, Math.floor((ARROW_WIDTH * (now - sent)) / Math.max(0.001, due - sent)));
  return [
    dim(glyphs.bar.repeat(travelled)),
    span(glyphs.follower, { tone: 'command', bold: true }),
    dim(glyphs.barRest.repeat(ARROW_WIDTH - 1 - travelled)),
  ];
}
