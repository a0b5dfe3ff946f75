/** Messages between nodes as they travel, newest first: how far each has come, or that it got lost. */
import type { PeerMessageView, ScreenState } from '../session/state.js';
import type { LivePanel } from './live-panel.js';
import type { Look } from './look.js';
import { dim, type ScreenRow, type Span, span } from './row.js';

/** Cells between two nodes. */
const WAY = 9;

export const MESSAGES: LivePanel = {
  name: 'messages',
  count: ({ messages }) => messages.length,
  table: (state, { from, rows }, look) => [
    [dim(`FROM ${' '.repeat(WAY - 1)}TO  MESSAGE`)],
    ...state.messages.slice(from, from + rows - 1).map((message) => messageRow(state, message, look)),
  ],
  line: (state, look) =>
    state.messages.slice(0, 2).flatMap((message) => [...messageRow(state, message, look), dim('  ')]),
};

function messageRow({ now }: ScreenState, message: PeerMessageView, look: Look): ScreenRow {
  const { from, to, text, due } = message;
  const isUnderWay = due !== null && due > now;
  const tone = due === null ? 'bad' : isUnderWay ? 'command' : 'plain';
  return [span(`${from} `), ...wayOf(message, now, look), span(` ${to}  `), span(text, { tone, dim: !isUnderWay })];
}

function wayOf({ sent, due }: PeerMessageView, now: number, { glyphs }: Look): Span[] {
  if (due === null)
    return [dim(glyphs.bar.repeat(WAY >> 1)), span(glyphs.down, { tone: 'bad' }), dim(' '.repeat(WAY >> 1))];
  if (due <= now) return [dim(glyphs.bar.repeat(WAY - 1) + glyphs.pick)];
  const gone = Math.min(WAY - 1, Math.floor((WAY * (now - sent)) / Math.max(0.001, due - sent)));
  return [
    dim(glyphs.bar.repeat(gone)),
    span(glyphs.follower, { tone: 'command', bold: true }),
    dim(glyphs.barRest.repeat(WAY - 1 - gone)),
  ];
}
